package ledger

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// ErrConflict is wrapped, with ErrRejected, by the result of a Change that was based on an outdated
// vault. The caller should retry with the current one.
var ErrConflict = errors.New("another change of the CAs or their keys came first")

// The keys of bucketTrust.
const (
	trustVault     = "vault"
	trustAdmission = "admission"
)

// Trust returns the CAs with their sealed keys, nil before the cluster has any. It returns the same
// pointer as long as they have not changed.
func (v *View) Trust() *pb.Trust {
	if v == nil || len(v.trust.GetGenerations()) == 0 {
		return nil
	}
	return v.trust
}

// KeyEvicted reports whether a public host key belongs to a host that was evicted at hostKeyLevel or later.
func (v *View) KeyEvicted(recipient string) bool {
	return recipient != "" && slices.ContainsFunc(v.Trust().GetGenerations(), func(g *pb.Generation) bool {
		return slices.ContainsFunc(g.GetEvicted(), func(h *pb.Host) bool { return h.GetKey() == recipient })
	})
}

// changeTrust makes all changes of the command, or none.
func (l *Ledger) changeTrust(c *pb.ChangeTrust, now int64) (bool, error) {
	current := l.Current().trust
	if err := checkTrust(c, current, now); err != nil {
		return false, err
	}

	next := &pb.Trust{Vault: c.GetVault(), Admission: current.GetAdmission()}
	if c.GetAdmission() != nil {
		next.Admission = c.GetAdmission()
	}
	for _, g := range current.GetGenerations() {
		next.Generations = append(next.Generations, updatedGeneration(g, c, now))
	}
	if g := c.GetGeneration(); g != nil {
		next.Generations = append(next.Generations, g)
	} else if c.GetPeerCaCross() != nil {
		next.Generations[len(next.Generations)-1].PeerCaCross = c.GetPeerCaCross()
	}

	draft := l.openDraft()
	draft.trust = next
	for _, g := range next.GetGenerations() {
		l.changes.generations[g.GetNumber()] = g
	}
	l.changes.trust[trustVault] = next.GetVault()
	l.changes.trust[trustAdmission] = next.GetAdmission()

	if c.GetDistrust() {
		l.revokeTokens(func(*pb.JoinToken) bool { return true }, now) // the evicted host may have created some
	}

	m := l.Current().members[c.GetEvict()]
	if m == nil && c.GetEviction() != nil { // it never started; only from originLevel on
		m = &pb.CertifiedMember{Id: c.GetEvict()}
	}
	if m != nil {
		l.markEvicted(m)
	}
	for _, m := range draft.Members() { // earlier IDs, and any that the host got since the eviction was planned
		if !l.rules.ignoreHostKeys && draft.KeyEvicted(m.GetHostKey()) {
			l.markEvicted(m)
		}
	}

	// Revoke the certificates that the eviction marks as exposed.
	if e := c.GetEviction(); e != nil {
		for serial := range l.Current().Exposed(e) {
			l.markRevoked([]byte(serial), l.Current().Record([]byte(serial)).GetNotAfter(), now, false)
		}
	}
	return true, nil
}

func (l *Ledger) markEvicted(m *pb.CertifiedMember) {
	m = proto.CloneOf(m)
	m.Evicted = true
	m.HostKey = ""
	l.mutableMembers()[m.GetId()] = m
	l.changes.members[m.GetId()] = m
}

// updatedGeneration returns a generation as it is after the change. From the first change on, its keys are in
// the vault.
func updatedGeneration(g *pb.Generation, c *pb.ChangeTrust, now int64) *pb.Generation {
	g = proto.CloneOf(g)
	g.SealedPeerKey = nil
	g.SealedClientKey = nil
	if g.GetNumber() <= c.GetRetire() && g.GetRetired() == 0 {
		g.Retired = now
	}
	if c.GetDistrust() && g.GetDistrusted() == 0 {
		g.Distrusted = now
	}
	return g
}

// checkTrust validates a change against the current trust. The vault number acts as a compare-and-swap version.
func checkTrust(c *pb.ChangeTrust, current *pb.Trust, now int64) error {
	vault := c.GetVault()
	latest := uint64(len(current.GetGenerations()))
	switch {
	case latest == 0:
		return reject("there are no CAs yet")
	case now <= 0:
		return reject("change of trust without a time")
	case vault.GetNumber() != current.GetVault().GetNumber()+1:
		return fmt.Errorf("%w: %w", ErrRejected, ErrConflict)
	case len(vault.GetSealed()) == 0 || len(vault.GetSealed()) > maxVault:
		return reject("vault of %d bytes, 1 to %d are possible", len(vault.GetSealed()), maxVault)
	case len(vault.GetOpeners()) == 0 || len(vault.GetOpeners()) > maxOpeners:
		return reject("vault that %d keys open, 1 to %d are possible", len(vault.GetOpeners()), maxOpeners)
	case slices.ContainsFunc(vault.GetOpeners(), func(o *pb.Opener) bool { return len(o.GetRecipient()) == 0 || len(o.GetRecipient()) > maxName }):
		return reject("public key of a length that none has")
	case c.GetAdmission() == nil && current.GetAdmission() == nil:
		return reject("the first vault comes with the admission CA")
	case len(c.GetAdmission().GetCa()) > maxBlob:
		return reject("admission CA of %d bytes, up to %d are possible", len(c.GetAdmission().GetCa()), maxBlob)
	case c.GetEviction() != nil && (c.GetEvict() == 0 || c.GetEviction().GetHost().GetMember() != c.GetEvict()):
		return reject("an eviction must name the host of the evicted member")
	case len(c.GetPeerCaCross()) > maxBlob:
		return reject("cross-signed peer CA of %d bytes, up to %d are possible", len(c.GetPeerCaCross()), maxBlob)
	}

	if g := c.GetGeneration(); g != nil {
		latest++
		if g.GetNumber() != latest || latest > maxGenerations {
			return reject("CA generation %d, the next is %d of at most %d", g.GetNumber(), latest, maxGenerations)
		}
		if g.GetTrustDomain() != current.GetGenerations()[0].GetTrustDomain() {
			return reject("CA generation of another trust domain")
		}
		if err := checkSizes(g, false); err != nil {
			return err
		}
	} else if c.GetDistrust() || c.GetEvict() != 0 {
		return reject("CAs can be distrusted only when there are new ones")
	}

	if c.GetRetire() >= latest {
		return reject("CA generation %d cannot be retired, the latest is %d", c.GetRetire(), latest)
	}
	return nil
}
