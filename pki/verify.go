package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// trustSource says which CA signed a member's certificate.
type trustSource int

const (
	// byRunning: signed by the running peer CA, which is known here.
	byRunning trustSource = iota + 1
	// byAdmission: signed by the admission CA of the cluster secret.
	byAdmission
	// byCross: signed by a peer CA that the admission CA vouches for; only
	// while no running peer CA is known here.
	byCross
)

// verifyAccepted checks the certificate of a member that dialed this one. Refusal checks the member itself,
// because only its error text reaches the other side.
func (r *Renewer) verifyAccepted(cs tls.ConnectionState) error {
	_, _, err := r.verifyMember(cs, x509.ExtKeyUsageClientAuth)
	return err
}

// verifyDialled checks the certificate of the member that answers a dial to the member want, 0
// for any.
func (r *Renewer) verifyDialled(cs tls.ConnectionState, want uint64) error {
	n, by, err := r.verifyMember(cs, x509.ExtKeyUsageServerAuth)
	switch {
	case err != nil:
		return err
	case want != 0 && n.Member != want:
		return wording.Refuse(certificate.ErrOtherMember, "dialed member %x, but %s responded: --initial-advertise-peer-urls of one of them has the other's address", want, n)
	case !r.o.Known(n.Member):
		return r.notMemberError(n)
	case by == byRunning:
		return r.checkRevoked(cs.PeerCertificates[0])
	case by == byAdmission:
		return r.checkAdmission(n.Member)
	}
	return nil
}

// Refusal implements Settings.
//
// A peer with a certificate of the current CA is accepted even if this member does not know it yet, because
// it may be the leader from which this member has to learn of it. Whether the peer was removed since is
// checked elsewhere. A peer whose certificate was revoked is rejected, and then issues itself a new one.
//
// Any other peer must be in the member table, and must not have a certificate of the current CA already.
// If it rejoins without that certificate, it has lost its data.
func (r *Renewer) Refusal(cs tls.ConnectionState) error {
	n, by, err := r.verifyMember(cs, x509.ExtKeyUsageClientAuth)
	switch {
	case err != nil:
		return err
	case by == byRunning:
		return r.checkRevoked(cs.PeerCertificates[0])
	case !r.o.Known(n.Member):
		return r.notMemberError(n)
	case by == byAdmission:
		return r.checkAdmission(n.Member)
	}
	return nil
}

// PeerID implements Settings.
func (r *Renewer) PeerID(cs tls.ConnectionState) (uint64, error) {
	if len(cs.PeerCertificates) == 0 {
		return 0, certificate.ErrNotPresented
	}
	n, err := certificate.NameOf(cs.PeerCertificates[0])
	switch {
	case err != nil:
		return 0, err
	case n.Member == 0:
		return 0, wording.Refuse(certificate.ErrWrongHolder, "certificate of %s is not a member certificate", n)
	}
	return n.Member, nil
}

func (r *Renewer) notMemberError(n certificate.Name) error {
	return wording.Refuse(certificate.ErrNotMember, "%s is not a member of this cluster: add it first (member add), or start every member with the same --initial-cluster or discovery source", n)
}

// checkAdmission rejects the admission certificate of a member that already has a certificate of the
// cluster's CAs. If this member knows the CAs but has no ledger yet, it cannot tell, and rejects it too.
func (r *Renewer) checkAdmission(id uint64) error {
	view := r.view()
	if _, ok := view.Certified(id); ok {
		return wording.Refuse(certificate.ErrCertified, "member %x is already certified but rejoined without its certificate: start it with its own --data-dir or, if its data was lost, run \"conclave member readmit NAME\" with its name on the cluster, run \"conclave reset\" on its host, and start it with --initial-cluster-state existing. If you have restored all voters, do neither: stop the members that were not restored", id)
	}
	if view == nil && r.ring.Load().roots != nil {
		return startingError{wording.Refuse(certificate.ErrNotMember, "member %x presented an admission certificate while this member is still starting; the connection will be retried", id)}
	}
	return nil
}

// A startingError is normal while members start together. Package mesh recognizes it by its method Starting.
type startingError struct{ error }

func (e startingError) Unwrap() error { return e.error }
func (startingError) Starting()       {}

// verifyMember verifies that the other side shows a valid certificate of a member of this trust domain,
// for the given use. It returns the name, and by which CA the certificate is trusted. It does not
// check the member table.
func (r *Renewer) verifyMember(cs tls.ConnectionState, use x509.ExtKeyUsage) (certificate.Name, trustSource, error) {
	if len(cs.PeerCertificates) == 0 {
		return certificate.Name{}, 0, certificate.ErrNotPresented
	}

	leaf := cs.PeerCertificates[0]
	n, err := certificate.NameOf(leaf)
	switch {
	case err != nil || n.TrustDomain != r.trustDomain:
		return certificate.Name{}, 0, certificate.ForeignError(leaf, r.trustDomain)
	case n.Member == 0:
		return certificate.Name{}, 0, wording.Refuse(certificate.ErrWrongHolder, "certificate of %s is not accepted on the peer port: clients use the client port (--listen-client-urls)", n)
	}

	by, err := r.trusted(leaf, cs.PeerCertificates[1:], use)
	if err == nil && by == byAdmission {
		err = r.checkAdopting(leaf)
	}
	if err != nil {
		return certificate.Name{}, 0, err
	}
	return n, by, nil
}

// trusted returns by which CA a member's certificate is trusted.
func (r *Renewer) trusted(leaf *x509.Certificate, intermediates []*x509.Certificate, use x509.ExtKeyUsage) (trustSource, error) {
	ring := r.current()
	if by, err := r.trustedByRunning(ring, leaf, intermediates, use); by != 0 || err != nil {
		return by, err
	}

	admission, err := r.admissionCA(ring, leaf, use)
	if admission == nil {
		return 0, err
	}
	err = r.verifyChain(leaf, admission, nil, use)
	if !certificate.IsUnknownAuthority(err) {
		return byAdmission, err
	}

	// A member that knows the running CA trusts no other one, even if the admission CA has
	// certified it.
	if ring.roots != nil {
		return 0, certificate.ForeignError(leaf, r.trustDomain)
	}

	// If the admission CA has certified none of the presented CAs, the search for a path runs into
	// their length constraint.
	err = r.verifyChain(leaf, admission, intermediates, use)
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	chainTooLong := ok && invalid.Reason == x509.TooManyIntermediates
	if certificate.IsUnknownAuthority(err) || chainTooLong {
		err = certificate.ForeignError(leaf, r.trustDomain)
	}
	return byCross, err
}

// trustedByRunning checks whether the running CA, or an earlier one, signed a member's
// certificate. It returns 0 without an error if none did.
func (r *Renewer) trustedByRunning(ring *keyring, leaf *x509.Certificate, intermediates []*x509.Certificate, use x509.ExtKeyUsage) (trustSource, error) {
	for _, g := range slices.Backward(ring.known) {
		err := r.verifyChain(leaf, g.peer, nil, use)
		if certificate.IsUnknownAuthority(err) {
			continue
		}
		if err == nil && !bytes.Equal(leaf.AuthorityKeyId, g.peer.SubjectKeyId) {
			err = certificate.ForeignError(leaf, r.trustDomain) // the authority key ID is forged
		}
		return byRunning, err
	}

	if ring.roots == nil {
		return 0, nil
	}
	// The CAs may have been replaced while this member was down. The presented chain then proves the successor.
	latest := latestSuccessor(ring.roots.peer, intermediates)
	if latest == nil {
		return 0, nil
	}
	if err := r.verifyChain(leaf, latest, nil, use); !certificate.IsUnknownAuthority(err) {
		return byRunning, err
	}
	return 0, nil
}

// admissionCA returns the admission CA, for a peer without a certificate of the running CAs. If
// there is none, the error says why.
func (r *Renewer) admissionCA(ring *keyring, leaf *x509.Certificate, use x509.ExtKeyUsage) (*x509.Certificate, error) {
	current := ring.trust.GetAdmission()
	if current == nil {
		if r.o.Secret == nil {
			return nil, certificate.ForeignError(leaf, r.trustDomain)
		}
		return r.o.Secret.Admission().Certificate(), nil
	}

	if s := r.o.Secret; s != nil && !bytes.Equal(s.Admission().Certificate().Raw, current.GetCa()) && r.verifyChain(leaf, s.Admission().Certificate(), nil, use) == nil {
		return nil, wording.Refuse(certificate.ErrForeign, "the cluster secret of %s is no longer accepted, because it was rotated or forgotten: start it with the current file, or with a join token (conclave join-token create)", certificate.Holder(leaf))
	}
	ca, err := x509.ParseCertificate(current.GetCa())
	if err != nil { // the cluster has no admission CA
		return nil, certificate.ForeignError(leaf, r.trustDomain)
	}
	return ca, nil
}

// verifyChain verifies leaf up to root at the present time.
func (r *Renewer) verifyChain(leaf, root *x509.Certificate, intermediates []*x509.Certificate, use x509.ExtKeyUsage) error {
	now := r.o.Now()
	o := x509.VerifyOptions{
		Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
		CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{use},
	}
	o.Roots.AddCert(root)
	for _, c := range intermediates {
		o.Intermediates.AddCert(c)
	}

	_, err := leaf.Verify(o)
	if err == nil || certificate.IsUnknownAuthority(err) {
		return err
	}
	if explained := certificate.Explain(err, r.trustDomain, now); certificate.IsExplained(explained) {
		return explained
	}
	return fmt.Errorf("certificate of %s is not accepted: %w", certificate.Holder(leaf), err)
}
