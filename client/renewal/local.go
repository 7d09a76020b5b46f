package renewal

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// MemberTimeout bounds each wait for the member of a data directory, which may have no quorum.
const MemberTimeout = 5 * time.Second

// An Authority is a CA whose key is on this host.
type Authority struct {
	Certificate *x509.Certificate
	Issue       func(certificate.Request) (Issued, error)
}

// Standalone is the Signer for a CA outside any cluster. It opens that CA.
type Standalone func(Plan) (Authority, error)

// Check implements Signer. A standalone CA is not rotated.
func (open Standalone) Check(_ context.Context, p Plan) (rotated bool, err error) {
	_, err = open(p)
	return false, err
}

// Sign implements Signer.
func (open Standalone) Sign(_ context.Context, p Plan) (Issued, error) {
	ca, err := open(p)
	if err != nil {
		return Issued{}, err
	}
	return ca.Issue(p.Request)
}

// DataDir is the Signer that uses the CA in a member's data directory. That member must have a quorum, to confirm
// that the certificate is not revoked.
type DataDir struct {
	Path string
	// Open opens the CA with the key that KeyFlag names.
	Open    func(Plan) (Authority, error)
	KeyFlag string
	// AsRoot runs a call on the member with a temporary certificate of root, and As with other credentials.
	AsRoot func(Call) error
	As     func(client.Options, Call) error

	Passphrases   certificate.Passphrases
	AcceptForeign bool // see Cluster
}

// Check implements Signer.
func (d DataDir) Check(ctx context.Context, p Plan) (rotated bool, err error) {
	ca, err := d.Open(p)
	if err != nil {
		return false, err
	}

	leaf := p.Holding.Leaf
	knowsCA := pki.CheckRenewable(d.Path, leaf) == nil // otherwise the directory may be older than the certificate
	rotated = knowsCA && leaf.CheckSignatureFrom(ca.Certificate) != nil
	return rotated, refusal(leaf, d.confirm(ctx, p.Holding, leaf), false)
}

// Sign implements Signer.
func (d DataDir) Sign(ctx context.Context, p Plan) (Issued, error) {
	ca, err := d.Open(p)
	if err != nil {
		return Issued{}, err
	}

	leaf := p.Holding.Leaf
	confirmErr := d.confirm(ctx, p.Holding, leaf)
	if err := refusal(leaf, confirmErr, d.AcceptForeign); err != nil {
		return Issued{}, err
	}

	issued, err := ca.Issue(p.Request)
	if err == nil && issued.Unrecorded {
		err = d.confirmUnrecorded(ctx, p.Holding, issued)
	}
	if err != nil {
		return Issued{}, err
	}
	issued.Foreign = confirmErr != nil
	if issued.Retired, err = pki.RetiredCAs(d.Path); err != nil {
		return Issued{}, err
	}

	// A revocation may have come in between; the new key is then discarded.
	return issued, refusal(leaf, d.confirm(ctx, p.Holding, leaf), true)
}

// confirm returns the error of verify for a certificate. It fails unless the member has a quorum.
//
// It prefers the client port, because the revocations in the directory can be outdated.
func (d DataDir) confirm(ctx context.Context, h *Holding, cert *x509.Certificate) error {
	rootErr := d.AsRoot(verifyCall(cert))
	if isDefinitive(rootErr) {
		return rootErr
	}

	canUseDirectory := pki.KnowsRevocations(d.Path) && pki.MemberRuns(d.Path)
	if !canUseDirectory {
		return d.confirmAsHolder(h, cert, rootErr)
	}
	if catchUpErr := d.catchUp(ctx); catchUpErr != nil {
		return d.confirmAsHolder(h, cert, catchUpErr)
	}
	return pki.CheckRenewable(d.Path, cert)
}

// confirmAsHolder is the last resort of confirm: it connects with the holder's own certificate. The member rejects a
// temporary one if root's were ever revoked, and CatchUp needs a writable directory. cause is the error of the
// previous attempt, which it reports if the cluster does not decide.
func (d DataDir) confirmAsHolder(h *Holding, cert *x509.Certificate, cause error) error {
	canConnect := h.CACert() != "" && isForClients(h.Leaf)
	if !canConnect || errors.Is(cause, context.DeadlineExceeded) {
		return d.unconfirmedError(cert, cause)
	}

	files := clientv3.SecureConfig{Cert: h.CertFile.Path, Key: h.KeyFile.Path, Cacert: h.CACert()}
	holderErr := d.As(client.Options{TLS: files, Passphrases: d.Passphrases}, verifyCall(cert))
	if !isDefinitive(holderErr) {
		return d.unconfirmedError(cert, cause)
	}
	return holderErr
}

func (d DataDir) unconfirmedError(cert *x509.Certificate, cause error) error {
	return fmt.Errorf("cannot renew the certificate of %s: no member with a quorum confirmed that it is not revoked: %w\n"+
		"Retry when the member in --data-dir runs and has a quorum. To create a new one without a quorum, "+
		"run conclave cert issue with the same --data-dir and --%s",
		certificate.Holder(cert), cause, d.KeyFlag)
}

// verifyCall returns a Call that fails with the error of verify.
func verifyCall(cert *x509.Certificate) Call {
	return func(ctx context.Context, cl *clientv3.Client) error {
		_, err := verify(ctx, cl, cert)
		return err
	}
}

// isDefinitive reports whether an error of verify is the cluster's decision.
func isDefinitive(err error) bool {
	return err == nil || errors.Is(err, certificate.ErrRevoked) || errors.Is(err, certificate.ErrForeign)
}

func (d DataDir) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, MemberTimeout)
	defer cancel()
	return pki.CatchUp(ctx, d.Path)
}

// confirmUnrecorded fails unless the cluster accepts a new certificate that is not in its inventory.
func (d DataDir) confirmUnrecorded(ctx context.Context, h *Holding, issued Issued) error {
	cert, err := certificate.FirstCertificate(issued.CertPEM)
	if err != nil {
		return err
	}

	err = d.confirm(ctx, h, cert)
	if errors.Is(err, certificate.ErrRevoked) {
		return fmt.Errorf("cannot renew the certificate of %s: the cluster would reject the new one, because it cannot be recorded in --data-dir\n"+
			"The files are unchanged. Renew as a user who can write to that directory, or with --endpoints instead of --data-dir and --%s",
			certificate.Holder(cert), d.KeyFlag)
	}
	return err
}
