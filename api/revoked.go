package api

import (
	"context"
	"crypto/x509"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/callercert"
)

// A connection stays open for up to a second after this member has applied the revocation of its certificate, and a
// paused member applies that late. So the certificate of a call is checked up to three times:
//
//   - on arrival;
//   - by the member, before it proposes a write, and again if the leader knows a newer revocation;
//   - before data is sent. If that was written after a revocation, this member has applied the revocation.
var (
	// errCallerRevoked refuses a request, which has no effect.
	errCallerRevoked = status.Error(codes.Unauthenticated, "the client certificate of this request was revoked")
	// errRevokedDuringCall ends a stream, or replaces a response. A write may have been stored. The code is that of
	// a closed connection, after which a client with a new certificate resumes its watches.
	errRevokedDuringCall = status.Error(codes.Unavailable, "the client certificate was revoked while this request was running")
)

// checkOnArrival refuses a unary call with a revoked certificate. ctx has the caller's identity, if there is one.
// It returns the context for the handler, from which the member gets the same check.
func (i authenticator) checkOnArrival(ctx context.Context, method *methods.Method) (context.Context, error) {
	if !isCertified(auth.FromContext(ctx)) { // otherwise the certificate has just named its user
		if err := i.checkCertificate(callerChain(ctx), nil); err != nil {
			return ctx, err
		}
	}

	if method.Effect == methods.Read {
		return ctx, nil
	}
	return i.withCertificateCheck(ctx), nil
}

// withCertificateCheck returns a context from which the member gets the check of the caller's certificate.
func (i authenticator) withCertificateCheck(ctx context.Context) context.Context {
	chain := callerChain(ctx)
	if len(chain) == 0 {
		return ctx
	}

	id := auth.FromContext(ctx)
	return callercert.NewContext(ctx, func() error { return i.checkCertificate(chain, id) })
}

// withHTTPCertificateCheck is withCertificateCheck for a request that does not become a gRPC call.
func (i authenticator) withHTTPCertificateCheck(r *http.Request) *http.Request {
	ctx := peer.NewContext(r.Context(), admission.PeerOf(r))
	return r.WithContext(i.withCertificateCheck(ctx))
}

// A runningCall has the credentials of a call, so that a stream need not look them up for each message.
type runningCall struct {
	authn *authenticator
	chain []*x509.Certificate
	id    *auth.Identity
}

func newRunningCall(ctx context.Context, authn *authenticator) runningCall {
	return runningCall{authn: authn, chain: callerChain(ctx), id: auth.FromContext(ctx)}
}

// checkStillValid returns errRevokedDuringCall if the certificate of the call is no longer valid.
func (c runningCall) checkStillValid() error {
	if c.authn.checkCertificate(c.chain, c.id) != nil {
		return errRevokedDuringCall
	}
	return nil
}

// returnsData reports whether the response to a unary call needs checkStillValid. The other calls include those
// with which administrators revoke their own certificates, and they must learn the result.
func returnsData(method *methods.Method) bool {
	switch method.Effect {
	case methods.Access, methods.Cluster, methods.Lease, methods.Session:
		return false
	default:
		return true
	}
}

// checkCertificate returns errCallerRevoked if a certificate is revoked in this member's newest state, and
// auth.ErrPermissionDenied if id came from it and its user was deleted since. It does not check the certificates of
// the operator's own CA, because that would read a CRL file for each request.
func (i authenticator) checkCertificate(chain []*x509.Certificate, id *auth.Identity) error {
	if len(chain) == 0 || i.revoked == nil || i.certificateUser == nil {
		return nil
	}
	cert := chain[0]

	name := i.certificateUser(cert)
	if name == "" { // a revoked certificate names no user
		external := i.externalCertificate != nil && i.externalCertificate(cert)
		if !external && i.revoked(chain) != nil {
			return errCallerRevoked
		}
	}

	if isCertified(id) && name != id.User && i.backend.AuthView().Enabled() {
		return auth.ErrPermissionDenied
	}
	return nil
}

// isCertified reports whether an identity is from a certificate. id may be nil.
func isCertified(id *auth.Identity) bool { return id != nil && id.Revision == auth.Certified }
