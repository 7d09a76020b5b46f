package pki

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// secretID returns the key ID of the cluster secret that the CAs accept, nil if there is none.
func (k *keyring) secretID() []byte {
	// Before the first change of trust there is no admission record. The secret is then the one that cross-signed the peer CA.
	a := k.trust.GetAdmission()
	if a == nil && k.roots != nil && k.roots.peerCross != nil {
		return k.roots.peerCross.AuthorityKeyId
	}
	ca, err := x509.ParseCertificate(a.GetCa())
	if err != nil {
		return nil
	}
	return ca.SubjectKeyId
}

// rememberDistrust records in the host key file which CAs and secrets must not come back from a
// backup. previous is the keyring that ring replaces, or ring itself.
func (r *Renewer) rememberDistrust(previous, ring *keyring) {
	if err := r.recordDistrust(previous, ring); err != nil {
		r.o.Log.Warn().Err(err).Msg("cannot record replaced CAs and secrets in the host key file; this host will not reject them after a restore")
	}
}

func (r *Renewer) recordDistrust(previous, ring *keyring) error {
	host := r.host.Load()
	if host == nil || r.o.ReadOnly {
		return nil
	}

	// A member that replays its log sees earlier states again, so only a higher vault number
	// proves a replacement.
	oldSecretID := previous.secretID()
	newerVault := ring.trust.GetVault().GetNumber() > previous.trust.GetVault().GetNumber()
	if oldSecretID != nil && newerVault && !bytes.Equal(oldSecretID, ring.secretID()) {
		if err := host.MarkReplaced(r.trustDomain, oldSecretID); err != nil {
			return err
		}
	}

	var ids [][]byte
	var generation uint64
	for _, g := range ring.known {
		if !g.distrusted {
			continue
		}
		ids = append(ids, g.peer.SubjectKeyId)
		generation = g.generation
		if g.peerCross != nil {
			ids = append(ids, g.peerCross.AuthorityKeyId) // the secret of that time
		}
	}
	return host.DistrustKeys(r.trustDomain, generation, ids...)
}

// adviceNewSecret creates a new trust domain, to which no record of an eviction applies.
const adviceNewSecret = "generate a secret with `conclave cluster-secret new`, copy it to every member, and restore again with new CAs"

// checkStolenCAs returns an error that wraps errStolenCAs if an evicted host may have the keys of
// the newest CAs, or the secret that they accept.
func (r *Renewer) checkStolenCAs(ring *keyring) error {
	host := r.host.Load()
	if host == nil {
		return nil
	}

	_, casStolen := host.Marked(r.trustDomain, ring.roots.peer.SubjectKeyId)
	_, secretStolen := host.Marked(r.trustDomain, ring.secretID())
	// An eviction that was recorded without key IDs may affect these CAs, unless the keyring already reflects it.
	unidentified := host.Unidentified(r.trustDomain) >= ring.roots.generation &&
		!slices.ContainsFunc(ring.known, func(g *roots) bool { return g.distrusted && g.generation >= host.Unidentified(r.trustDomain) })

	switch {
	case casStolen:
		return wording.Refuse(errStolenCAs, "the CAs in --data-dir %s are from before an eviction that %s records, so the evicted host has their keys: "+
			"restore the backup without --keep-cas and start with a secret from after the eviction, or restore with --keep-cas and --revocations-from a newer data directory or snapshot", r.o.DataDir, host.Path())
	case secretStolen:
		return wording.Refuse(errStolenCAs, "this cluster accepts a cluster secret that an evicted host has, as %s records: %s", host.Path(), adviceNewSecret)
	case unidentified:
		return wording.Refuse(errStolenCAs, "an evicted host may have these CAs or this cluster secret: %s records an eviction in their trust domain, but not the affected keys; %s (no --keep-cas)", host.Path(), adviceNewSecret)
	}
	return nil
}

// checkHostKey returns an error that wraps errStolenCAs if the host key of this member was evicted.
func (r *Renewer) checkHostKey(t *pb.Trust) error {
	remedy := ""
	// Several evicted members may share this key. The remedy for this member's own eviction takes precedence.
	for _, h := range evictedHosts(t) {
		if h.GetKey() == r.recipient() && h.GetMember() == r.o.Member {
			remedy = "run `conclave reset`, delete that key, and add it as a new member"
			break
		} else if h.GetKey() == r.recipient() {
			remedy = "delete that file and start the member again, which creates a new key"
		}
	}

	if remedy == "" {
		return nil
	}
	return wording.Refuse(errStolenCAs, "--host-key-file %s is the key of an evicted host, which the cluster never accepts again. "+
		"Reinstall this host if it may still be compromised; otherwise %s", r.o.HostKeyFile, remedy)
}

// checkSecret checks the secret of a member that has no CAs yet. Such a member may create them,
// and the cluster then accepts its secret.
func (r *Renewer) checkSecret() error {
	host := r.host.Load()
	if host == nil {
		return nil
	}
	switch replaced, stolen := host.Marked(r.trustDomain, r.o.Secret.KeyID()); {
	case stolen:
		return fmt.Errorf("--cluster-secret-file %s: %w", r.o.SecretFile, wording.Refuse(errStolenCAs,
			"an evicted host has this secret, as %s records. If this is the evicted host, reinstall it without that host key file. "+
				"Otherwise use the file that `conclave cluster-secret rotate` wrote after the eviction. "+
				"If there is none, join a running cluster with a join token; for a restored cluster, generate a secret with `conclave cluster-secret new` and copy it to every member", host.Path()))
	case replaced && !r.o.ReadOnly:
		r.o.Log.Warn().Str("cluster-secret-file", r.o.SecretFile).
			Msg("this cluster secret was replaced earlier: a running cluster rejects it, and a new or restored cluster accepts it again until you run `conclave cluster-secret rotate`")
	}
	return nil
}

// warnRevivedSecret logs if a restore brought back a secret that this host saw replaced.
func (r *Renewer) warnRevivedSecret(ring *keyring) {
	if host := r.host.Load(); host != nil && !r.o.ReadOnly {
		if replaced, _ := host.Marked(r.trustDomain, ring.secretID()); replaced {
			r.o.Log.Warn().Msg("after a restore or recovery the cluster accepts a cluster secret that had been replaced: run `conclave cluster-secret rotate`")
		}
	}
}
