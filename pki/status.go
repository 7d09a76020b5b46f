package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/localcert"
)

// status returns the status of a certificate of the cluster's CAs, according to this member's ledger. The
// temporary certificate of a command that is running on this host is always valid.
func (r *Renewer) status(cert *x509.Certificate) ledger.Status {
	if r.checkLogin(cert) != nil {
		return ledger.Revoked
	}
	if r.cluster.Load() == nil || localcert.Marked(r.o.DataDir, cert) {
		return ledger.Valid
	}

	view := r.view()
	n, _ := certificate.NameOf(cert) // the zero Name matches no member or user
	if r.checkGeneration(view, cert, n) != nil {
		return ledger.Revoked
	}
	return view.Status(cert.SerialNumber.Bytes(), n.User)
}

// checkGeneration rejects the certificates of evicted members, and those of replaced CAs that are no
// longer trusted. A replaced CA is trusted until it is retired, and after that for a member that has
// been down since. If its keys may be compromised, the certificate must also be in the inventory.
func (r *Renewer) checkGeneration(view *ledger.View, cert *x509.Certificate, n certificate.Name) error {
	latest, _ := view.Certified(n.Member)
	if latest.GetEvicted() {
		return wording.Refuse(errEvicted, "%s was evicted (conclave member evict): add it as a new member, on a host with no data or keys of the old one", n)
	}

	g := r.current().signerOf(cert)
	switch {
	case g == nil:
		return nil
	case g.distrusted && !view.InInventory(cert.SerialNumber.Bytes(), cert.Raw):
		return wording.Refuse(certificate.ErrRevoked, "certificate of %s was signed by a CA from before an eviction, and was not in the inventory then: issue a new one for a user (conclave cert issue), or run conclave member readmit for a member", certificate.Holder(cert))
	case g.retired && (g.clientCASigned(cert) || latest.GetGeneration() > g.generation):
		return wording.Refuse(certificate.ErrRevoked, "certificate of %s was signed by a retired CA (conclave cert ca status): issue a new one", certificate.Holder(cert))
	}
	return nil
}

// signerOf returns the generation whose CA signed a verified certificate, nil if this member
// knows none. It compares key ids, which the verification has checked.
func (k *keyring) signerOf(cert *x509.Certificate) *roots {
	for _, g := range k.known {
		if bytes.Equal(cert.AuthorityKeyId, g.peer.SubjectKeyId) || g.clientCASigned(cert) {
			return g
		}
	}
	return nil
}

// clientCASigned reports whether the generation's client CA signed a certificate.
func (g *roots) clientCASigned(cert *x509.Certificate) bool {
	return bytes.Equal(cert.AuthorityKeyId, g.clientCA.SubjectKeyId)
}

// checkRevoked returns an error if a certificate is no longer valid.
func (r *Renewer) checkRevoked(cert *x509.Certificate) error {
	if r.status(cert) != ledger.Revoked {
		return nil
	}

	n, _ := certificate.NameOf(cert) // the zero Name matches no member
	view := r.view()
	if err := cmp.Or(r.checkLogin(cert), r.checkGeneration(view, cert, n)); err != nil {
		return err
	}

	if view.Revoked()[string(cert.SerialNumber.Bytes())] == nil {
		return wording.Refuse(certificate.ErrRevoked, "certificate of %s is not in the inventory, and the user's certificates were revoked: if it was issued offline after that, start the member of that --data-dir; otherwise issue a new one on the host of a running member", certificate.Holder(cert))
	}
	return wording.Refuse(certificate.ErrRevoked, "certificate of %s with serial %x was revoked (conclave cert revoke): issue a new one", certificate.Holder(cert), cert.SerialNumber)
}

// PeerRevoked implements Settings.
func (r *Renewer) PeerRevoked(presented []*x509.Certificate) error { return r.checkOpen(presented[0]) }

// ClientRevoked implements Settings.
func (r *Renewer) ClientRevoked(presented []*x509.Certificate) error {
	return r.checkOpen(presented[0])
}

// checkOpen checks the certificate of an open connection as checkRevoked does, and records that it is in use.
func (r *Renewer) checkOpen(cert *x509.Certificate) error {
	err := r.checkRevoked(cert)
	if err == nil {
		r.seen.record(cert, r.o.Now())
	}
	return err
}

// ownRevoked reports whether one of this member's certificates was revoked.
func (r *Renewer) ownRevoked(ring *keyring) bool {
	if ring.admission || ring.peer == nil || ring.server == nil {
		return false
	}
	last := r.refused.Load()
	refusedByPeer := last != nil && ring.peer.leaf().Equal(last.cert)
	return refusedByPeer || r.checkRevoked(ring.peer.leaf()) != nil || r.checkRevoked(ring.server.leaf()) != nil
}

// reissueInterval is the shortest pause between two new certificates after refusals by peers. It
// keeps a member from issuing certificates without end.
const reissueInterval = time.Minute

// errEvicted means that the member was evicted. A new certificate does not help.
var errEvicted = fmt.Errorf("%w, along with all other certificates of the member", certificate.ErrRevoked)

var errPeersRefuse = errors.New("other members reject this member's certificate as revoked")

// rejectedCert is a certificate of this member that a peer says was revoked.
type rejectedCert struct {
	cert *x509.Certificate
	at   time.Time
}

// Refused must be called when a peer refuses this member's certificate because it was revoked.
// This member may not have applied the revocation yet, and can do so only after it has a new
// certificate.
func (r *Renewer) Refused() {
	ring := r.ring.Load()
	last := r.refused.Load()
	now := r.o.Now()
	refusedRecently := last != nil && now.Sub(last.at) < reissueInterval
	if ring.admission || refusedRecently {
		return
	}

	r.refused.Store(&rejectedCert{ring.peer.leaf(), now})
	if err := r.renew(); err != nil {
		r.o.Log.Warn().Err(err).Msg("cannot replace this member's certificate, which peers reject as revoked")
	}
}

// Names reports whether a client's certificate still identifies the user that it names. It does not if that
// user was deleted after the certificate was issued.
func (r *Renewer) Names(cert *x509.Certificate) bool { return r.status(cert) == ledger.Valid }
