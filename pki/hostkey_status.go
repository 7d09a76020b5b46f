package pki

import (
	"bytes"
	"errors"
	"slices"

	"github.com/conclave-kv/conclave/pki/vault"
)

// KeyStatus compares the keys of a host with the CAs in its member's data directory.
type KeyStatus struct {
	// ClusterHasSecret: the CAs accept a cluster secret. It is false after an eviction, until the
	// next rotation.
	ClusterHasSecret bool
	// SecretCurrent: the host's secret is that one. SecretReplaced: it is known to be an earlier
	// one. If both are false, it may be newer than the data directory.
	SecretCurrent, SecretReplaced bool
	// Revived: the CAs accept a secret that this host saw replaced, as after a restore.
	Revived bool
	// Opens: one of the keys decrypts the keys of the CAs. HostKeyOpens: the host key does.
	Opens, HostKeyOpens bool
}

// InspectKeys compares keys with the CAs in a data directory, and changes nothing. If the
// directory has no CAs, the error wraps ErrNoMirror.
func InspectKeys(dataDir string, k vault.Keychain) (s KeyStatus, err error) {
	m, known, err := loadGenerations(dataDir)
	if err != nil {
		return s, err
	}

	ring := &keyring{trust: m.GetTrust(), known: known, roots: known[len(known)-1]}
	current := ring.secretID()
	replaced := func(id []byte) (marked bool) {
		if k.Host != nil {
			marked, _ = k.Host.Marked(ring.roots.trustDomain, id)
		}
		return marked
	}

	s.ClusterHasSecret = current != nil
	s.Revived = replaced(current)
	if k.Secret != nil {
		id := k.Secret.KeyID()
		s.SecretCurrent = bytes.Equal(id, current)
		crossSigned := func(g *roots) bool { return g.peerCross != nil && bytes.Equal(g.peerCross.AuthorityKeyId, id) }
		s.SecretReplaced = !s.SecretCurrent && (replaced(id) || slices.ContainsFunc(known, crossSigned))
	}

	if _, err = k.Open(ring.trust); errors.Is(err, vault.ErrLocked) {
		return s, nil
	} else if err != nil {
		return s, err
	}

	_, err = vault.Keychain{Host: k.Host}.Open(ring.trust)
	s.Opens = true
	s.HostKeyOpens = err == nil
	return s, nil
}
