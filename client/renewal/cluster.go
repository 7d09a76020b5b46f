package renewal

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// ErrLockedOut means that the caller and the cluster no longer trust each other's CAs, so waiting does not help.
var ErrLockedOut = errors.New("no renewal can succeed with these credentials, because their CA is retired, or unknown to these members")

// A Call is some requests to a cluster.
type Call = func(context.Context, *clientv3.Client) error

// Cluster is the Signer that asks a running cluster over its client port.
type Cluster struct {
	// Connect runs a call with the credentials of the plan's Asker.
	Connect func(Plan, Call) error
	// AcceptForeign renews a certificate although the cluster cannot tell whether it was revoked.
	AcceptForeign bool
}

// Check implements Signer.
func (c Cluster) Check(_ context.Context, p Plan) (rotated bool, err error) {
	leaf := p.Holding.Leaf
	err = c.Connect(p, func(ctx context.Context, cl *clientv3.Client) error {
		v, verifyErr := verify(ctx, cl, leaf)
		if rotated = v.rotated; rotated {
			return nil // a denial is now an error of the renewal, and not a warning
		}
		return cmp.Or(checkRights(ctx, cl, allowedRequest(ctx, cl, p)), refusal(leaf, verifyErr, false))
	})

	if unreachable, ok := errors.AsType[*client.UnreachableError](err); ok && unreachable.LockedOutByCA() {
		return false, fmt.Errorf("%w: %w", ErrLockedOut, err)
	}
	return rotated, err
}

// Sign implements Signer.
func (c Cluster) Sign(_ context.Context, p Plan) (issued Issued, err error) {
	leaf := p.Holding.Leaf
	err = c.Connect(p, func(ctx context.Context, cl *clientv3.Client) error {
		_, verifyErr := verify(ctx, cl, leaf)
		if err := refusal(leaf, verifyErr, c.AcceptForeign); err != nil {
			return err
		}
		issued.Foreign = verifyErr != nil

		allowed := allowedRequest(ctx, cl, p)
		request := client.IssueRequest(allowed)
		request.Replaces = leaf.SerialNumber.Bytes()
		resp, err := pb.NewPKIClient(cl.ActiveConnection()).Issue(ctx, request, client.WaitForReady)
		if err != nil {
			return client.IssueError(allowed, err)
		}

		v, verifyErr := verify(ctx, cl, leaf) // a revocation may have come in between; the new key is then discarded
		issued.CertPEM = resp.GetCertificatePem()
		issued.CAPEM = resp.GetCaPem()
		issued.Active = v.active
		issued.Retired = v.retired
		issued.Bounded = allowed.Lifetime < p.Request.Lifetime
		return refusal(leaf, verifyErr, true)
	})
	return issued, err
}

// allowedRequest returns the plan's request. If only root may ask for its lifetime, but a CA's expiry had shortened
// the certificate to what others may renew, it returns the longest that these may ask for.
func allowedRequest(ctx context.Context, cl *clientv3.Client, p Plan) certificate.Request {
	r := p.Request
	exceedsRights := actualLifetime(p.Holding.Leaf) <= certificate.ClientLifetime && certificate.ClientLifetime < r.Lifetime
	if exceedsRights && errors.Is(checkRights(ctx, cl, r), ErrDenied) {
		r.Lifetime = certificate.ClientLifetime
	}
	return r
}

// A refusedError explains certificate.ErrRevoked or certificate.ErrForeign.
type refusedError struct {
	cause          error
	holder, reason string
}

func (e refusedError) Unwrap() error { return e.cause }

func (e refusedError) Error() string {
	return fmt.Sprintf("cannot renew the certificate of %s: %s\nIf its holder should have access, create a new one with conclave cert issue", e.holder, e.reason)
}

// refusal explains the error of verify. It returns nil if the renewal can proceed.
func refusal(cert *x509.Certificate, err error, acceptForeign bool) error {
	holder := certificate.Holder(cert)
	switch {
	case errors.Is(err, certificate.ErrRevoked):
		return refusedError{err, holder, "the cluster rejects it, for example because it was revoked or its user was deleted"}
	case !errors.Is(err, certificate.ErrForeign):
		return err
	case acceptForeign:
		return nil
	}
	return refusedError{err, holder, "it is from another CA, so this cluster cannot tell whether it was revoked"}
}
