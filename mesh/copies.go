package mesh

import (
	"crypto/tls"
	"errors"
	"slices"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func (h handshake) hello() Hello {
	return Hello{From: h.from, Instance: h.instance, Incarnation: h.incarnation, Starts: h.starts}
}

// checkRejected refuses a process that the cluster has recorded as a copy.
func (m *Mesh) checkRejected(h Hello) error {
	if m.cfg.Rejected == nil {
		return nil
	}
	if err := m.cfg.Rejected(h); err != nil {
		return refuse(conclavepb.PeerRefusal_DUPLICATE, "%v", err)
	}
	return nil
}

// reportOwnCopy reports a hello under this member's ID, if it is authentic and from another process.
// A member reaches itself when a peer's address leads to it.
func (m *Mesh) reportOwnCopy(h handshake, state *tls.ConnectionState) {
	if m.cfg.Copy == nil || h.nonce == m.nonce {
		return
	}
	sameCluster := m.checkIncarnation(h.from, h.incarnation) == nil
	if sameCluster && (state == nil || m.verifyCertificate(*state, h.from) == nil) {
		m.cfg.Copy(h.hello())
	}
}

// isConfiguredAddr reports whether SetPeers named the address of target for a peer. The scheme may differ,
// as it does while a cluster changes to TLS.
func (m *Mesh) isConfiguredAddr(peer uint64, target string) bool {
	_, addr, _, _ := parsePeerURL(target)
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.peerURLs[peer], func(url string) bool {
		_, named, _, _ := parsePeerURL(url)
		return named == addr
	})
}

// makeRemovalTransient turns a refusal with ErrRemoved into a transient one.
func makeRemovalTransient(err error) error {
	if refused, ok := errors.AsType[*RefusedError](err); ok && errors.Is(err, ErrRemoved) {
		transient := *refused
		transient.code = conclavepb.PeerRefusal_CLOSING
		transient.Text = "it reports that this member was removed; ignored, because the address is not in the member list"
		return handshakeError{&transient}
	}
	return err
}
