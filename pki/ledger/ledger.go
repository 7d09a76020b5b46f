package ledger

import (
	"maps"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/problem"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// grace is how long an expired certificate stays in the inventory, in seconds. It is more than
// the clocks of proposing members can differ. See trim for the exception.
const grace = 24 * 60 * 60

// Ledger applies commands. It is not safe for concurrent use. Readers use Views.
type Ledger struct {
	view    *View    // the last frozen state
	draft   *View    // a copy of view with this batch's changes; nil: none yet
	owned   owned    // which maps of draft are copies already
	changes *Changes // what this batch changed; nil: nothing
	rules   rules    // see SetLevel
}

// owned says which maps of a draft are copies already, and may be changed.
type owned struct{ members, revoked, inventoryOnly, tokens, rules bool }

// View returns the state as of the last Freeze.
func (l *Ledger) View() *View { return l.view }

// Apply executes one command. changed reports whether the state has changed. An error that wraps
// ErrRejected is the result of the command, and the same on every member: the command had no effect,
// though records that had expired by its time may have been dropped. Any other error must stop the
// process.
func (l *Ledger) Apply(cmd []byte) (changed bool, err error) {
	c, err := decode(cmd)
	if err != nil {
		return false, err
	}

	switch k := c.GetKind().(type) {
	case *pb.LedgerCommand_CreateGeneration:
		return l.create(k.CreateGeneration.GetGeneration())
	case *pb.LedgerCommand_CertifyMember:
		return l.certify(k.CertifyMember, c.GetNow())
	case *pb.LedgerCommand_RecordIssued:
		return l.record(k.RecordIssued, c.GetNow())
	case *pb.LedgerCommand_Revoke:
		return l.revoke(k.Revoke, c.GetNow())
	case *pb.LedgerCommand_JoinToken:
		return l.joinToken(k.JoinToken, c.GetNow())
	case *pb.LedgerCommand_Seen:
		return l.recordSightings(k.Seen.GetSightings())
	case *pb.LedgerCommand_ChangeTrust:
		return l.changeTrust(k.ChangeTrust, c.GetNow())
	}
	return false, errUnknownCommand
}

// Freeze ends the batch. The returned View never changes again. The Changes, nil if nothing changed,
// bring the state file from the previous View to this one.
func (l *Ledger) Freeze() (*View, *Changes) {
	if l.draft == nil {
		return l.view, nil
	}
	if l.changesRevocations() {
		l.draft.revocations = new(version)
	}

	changes := l.changes
	l.view = l.draft
	l.draft = nil
	l.changes = nil
	l.owned = owned{}
	return l.view, changes
}

// Current returns the state including the changes of this batch so far.
func (l *Ledger) Current() *View {
	if l.draft != nil {
		return l.draft
	}
	return l.view
}

// openDraft returns the draft of this batch, and creates it if there is none.
func (l *Ledger) openDraft() *View {
	if l.draft == nil {
		v := *l.view
		l.draft = &v
		l.changes = newChanges()
	}
	return l.draft
}

// create stores the first generation. If two leaders propose one, the second changes nothing.
func (l *Ledger) create(g *pb.Generation) (bool, error) {
	if err := checkGeneration(g); err != nil {
		return false, err
	}

	generations := uint64(len(l.Current().trust.GetGenerations()))
	switch {
	case g.GetNumber() != 1:
		return false, reject("CA generation %d, only 1 can be created", g.GetNumber())
	case generations >= g.GetNumber():
		return false, nil
	}

	l.openDraft().trust = &pb.Trust{Generations: []*pb.Generation{g}}
	l.changes.generations[g.GetNumber()] = g
	return true, nil
}

// certify replaces the certificate of a member. The order of the log decides which of two is the
// latest.
func (l *Ledger) certify(c *pb.CertifyMember, now int64) (bool, error) {
	cur := l.Current()
	if err := checkMember(c.GetMember(), len(cur.trust.GetGenerations())); err != nil {
		return false, err
	}
	if err := checkIssued(c.GetIssued(), len(cur.trust.GetGenerations())); err != nil {
		return false, err
	}

	if cur.members[c.GetMember().GetId()].GetEvicted() {
		err := reject("member %x was thrown out", c.GetMember().GetId())
		return false, problem.Evicted.Explain(err, "member %x was evicted", c.GetMember().GetId())
	}
	if !l.rules.ignoreHostKeys && cur.KeyEvicted(c.GetMember().GetHostKey()) {
		return false, reject("member %x has the host key of an evicted host", c.GetMember().GetId())
	}

	if old := cur.members[c.GetMember().GetId()]; !l.rules.ignoreHostKeys && old.GetHostKey() != c.GetMember().GetHostKey() {
		if i := cur.withHostKey(old); i != nil { // so that an eviction finds the replaced key
			l.putIssued(i)
		}
	}

	changed := false
	if m := c.GetMember(); !proto.Equal(cur.members[m.GetId()], m) {
		l.mutableMembers()[m.GetId()] = m
		l.changes.members[m.GetId()] = m
		changed = true
	}

	dropped := l.dropExpired(now)
	added := l.addIssued(c.GetIssued())
	return changed || dropped || added, nil
}

// record adds all certificates of a command to the inventory, or none.
func (l *Ledger) record(r *pb.RecordIssued, now int64) (bool, error) {
	list := r.GetIssued()
	if err := checkIssued(list, len(l.Current().trust.GetGenerations())); err != nil {
		return false, err
	}

	dropped := l.dropExpired(now)
	if r.GetLoginRule() != nil {
		added, err := l.recordLogin(r, now)
		return dropped || added, err
	}

	if hasLimits(r) && len(r.GetWithin()) <= maxQuotas {
		dropped = l.trim(now) || dropped
	}
	if count := l.Current().issued.len(); count+len(list) > maxIssued {
		// Dropped records stay dropped: every member has dropped the same.
		return dropped, reject("inventory is full with %d certificates; wait until some have expired", count)
	}
	if err := l.Current().checkQuotas(r, now, l.rules); err != nil {
		return dropped, err
	}

	l.revokeLate(list, now)
	added := l.addIssued(list)
	return dropped || added, nil
}

// addIssued adds records to the inventory. It replaces an existing record only if that lacks the hash
// of the certificate.
func (l *Ledger) addIssued(list []*pb.Issued) bool {
	added := false
	for _, cert := range list {
		existing := l.Current().Record(cert.GetSerial())
		addsHash := len(existing.GetSha256()) == 0 && len(cert.GetSha256()) > 0
		if existing != nil && !addsHash {
			continue
		}

		l.putIssued(cert)
		draft := l.openDraft()
		draft.earliestExpiry = min(draft.earliestExpiry, cert.GetNotAfter())
		if draft.tally != nil {
			draft.tally = draft.tally.with(cert)
		}
		added = true
	}
	return added
}

// dropExpired removes records that expired more than grace before now.
func (l *Ledger) dropExpired(now int64) bool {
	droppedTokens := l.dropTokens(now)
	noneExpired := l.Current().earliestExpiry >= now-grace
	if now <= grace || (noneExpired && !l.hasSurplus(now)) {
		return droppedTokens
	}

	draft := l.openDraft()
	var dropped bool
	draft.earliestExpiry, dropped = l.dropRevoked(now)
	dropped = dropped || droppedTokens

	// Records are ordered by expiry, so stop at the first one that must be kept.
	for cert := range draft.issued.of(allRecords).Values() {
		if cert.GetNotAfter() >= now-grace {
			draft.earliestExpiry = min(draft.earliestExpiry, cert.GetNotAfter())
			break
		}
		l.dropIssued(cert)
		draft.tally = nil
		dropped = true
	}
	return dropped
}

// mutableMembers makes the members of the draft writable.
func (l *Ledger) mutableMembers() map[uint64]*pb.CertifiedMember {
	d := l.openDraft()
	copyOnce(&d.members, &l.owned.members)
	return d.members
}

func (l *Ledger) putIssued(i *pb.Issued) {
	l.openDraft().issued.put(i)
	l.changes.issued[string(i.GetSerial())] = i
}

func (l *Ledger) dropIssued(i *pb.Issued) {
	l.openDraft().issued.delete(i)
	l.changes.issued[string(i.GetSerial())] = nil
}

// copyOnce replaces a map of the draft by a copy, unless owned says that it is one already.
func copyOnce[K comparable, V any](m *map[K]V, owned *bool) {
	if *owned {
		return
	}
	*m = maps.Clone(*m)
	*owned = true
	if *m == nil {
		*m = make(map[K]V)
	}
}
