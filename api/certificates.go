package api

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Errors that Options.Certificates may wrap.
var (
	// errCertificateRequest: the request can never be granted in this form.
	errCertificateRequest = errors.New("certificate request refused")
	// errCertificateUnavailable: this member cannot issue certificates at present.
	errCertificateUnavailable = errors.New("certificates are not available here")
)

// certificates is the certificate service for clients. It responds only over TLS, even if the
// port also serves plaintext.
type certificates struct {
	conclavepb.UnimplementedPKIServer
	issuer  Issuer
	backend interface {
		Authorizer
		ClusterBackend
	}
	authn   authenticator
	revoked func(chain []*x509.Certificate) error // nil: certificates are never revoked
}

func (c *certificates) Issue(ctx context.Context, r *conclavepb.IssueRequest) (*conclavepb.IssueResponse, error) {
	name := c.authn.certificateName(ctx)
	return callIssuer(ctx, c, conclavepb.PKI_Issue_FullMethodName, r, func(ctx context.Context, r *conclavepb.IssueRequest) (*conclavepb.IssueResponse, error) {
		caller, err := c.callerOf(ctx, r)
		if err != nil {
			return nil, err
		}

		resp, err := c.issuer.Issue(ctx, caller, r)
		if err == nil && (c.callerRevoked(ctx) || c.authn.certificateName(ctx) != name) {
			// The caller was revoked or deleted during the request, perhaps before the new certificate
			// was in the inventory. The certificate is withheld even if this revocation fails.
			_, _ = c.issuer.Revoke(context.WithoutCancel(ctx), &conclavepb.RevokeRequest{Serial: resp.GetSerial()})
			return nil, errCallerRevoked
		}
		return resp, err
	})
}

var errLoginCannotIssue = fmt.Errorf("%w: a certificate that was issued for an OIDC token cannot request certificates or create join tokens", errCertificateRequest)

// callerRevoked reports whether the caller's certificate was revoked. Its connection stays open for up
// to a second after that, which must not be enough to obtain another credential.
func (c *certificates) callerRevoked(ctx context.Context) bool {
	chain := callerChain(ctx)
	return c.revoked != nil && len(chain) > 0 && c.revoked(chain) != nil
}

func (c *certificates) Revoke(ctx context.Context, r *conclavepb.RevokeRequest) (*conclavepb.RevokeResponse, error) {
	resp, err := callIssuer(ctx, c, conclavepb.PKI_Revoke_FullMethodName, r, c.issuer.Revoke)
	// The name of an existing user is not a typing error, even if no certificate matched it.
	if resp.GetUnmatched() && c.backend.AuthView().User(r.GetUser()) != nil {
		resp.Unmatched = false
	}
	return resp, err
}

func (c *certificates) List(ctx context.Context, r *conclavepb.ListRequest) (*conclavepb.ListResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_List_FullMethodName, r, c.issuer.List)
}

func (c *certificates) RevocationList(ctx context.Context, r *conclavepb.RevocationListRequest) (*conclavepb.RevocationListResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_RevocationList_FullMethodName, r, c.issuer.RevocationList)
}

// Verify returns the cluster's status of a certificate.
func (c *certificates) Verify(ctx context.Context, r *conclavepb.VerifyRequest) (*conclavepb.VerifyResponse, error) {
	resp, err := callIssuer(ctx, c, conclavepb.PKI_Verify_FullMethodName, r, c.issuer.Verify)
	if err != nil {
		return nil, err
	}

	view := c.backend.AuthView()
	resp.Authentication = view.Enabled()
	if cert, err := x509.ParseCertificate(r.GetCertificate()); err == nil && c.authn.certificateUser != nil {
		resp.User = view.User(c.authn.certificateUser(cert)) != nil
	}
	return resp, nil
}

func (c *certificates) Trust(ctx context.Context, r *conclavepb.TrustRequest) (*conclavepb.TrustResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_Trust_FullMethodName, r, c.issuer.Trust)
}

func (c *certificates) RotateCA(ctx context.Context, r *conclavepb.RotateCARequest) (*conclavepb.TrustResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_RotateCA_FullMethodName, r, c.issuer.RotateCA)
}

func (c *certificates) RetireCA(ctx context.Context, r *conclavepb.RetireCARequest) (*conclavepb.RetireCAResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_RetireCA_FullMethodName, r, c.issuer.RetireCA)
}

func (c *certificates) RotateSecret(ctx context.Context, r *conclavepb.RotateSecretRequest) (*conclavepb.RotateSecretResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_RotateSecret_FullMethodName, r, c.issuer.RotateSecret)
}

func (c *certificates) ForgetSecret(ctx context.Context, r *conclavepb.ForgetSecretRequest) (*conclavepb.TrustResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_ForgetSecret_FullMethodName, r, c.issuer.ForgetSecret)
}

// SetRecoveryKey allows a recovery key to decrypt the keys of the CAs.
func (c *certificates) SetRecoveryKey(ctx context.Context, r *conclavepb.SetRecoveryKeyRequest) (*conclavepb.TrustResponse, error) {
	return callIssuer(ctx, c, conclavepb.PKI_SetRecoveryKey_FullMethodName, r, c.issuer.SetRecoveryKey)
}

// Evict invalidates everything that the host of a member could have issued.
func (c *certificates) Evict(ctx context.Context, r *conclavepb.EvictRequest) (*conclavepb.EvictResponse, error) {
	r.Caller = nil
	if cert := c.authn.callerCertificate(ctx); cert != nil {
		r.Caller = cert.Raw
	}
	return callIssuer(ctx, c, conclavepb.PKI_Evict_FullMethodName, r, c.issuer.Evict)
}

// callIssuer authorizes a request, and passes it to the issuer.
func callIssuer[Req, Resp any](ctx context.Context, c *certificates, method string, r *Req, call func(context.Context, *Req) (*Resp, error)) (*Resp, error) {
	if !c.available() {
		return nil, errNoCAs
	}
	if err := cmp.Or(c.refuseAnonymous(ctx, method), c.requireTLS(ctx)); err != nil {
		return nil, err
	}

	// Authorize against the latest committed state: a certificate outlives the request.
	if err := c.backend.Confirm(ctx, method, r); err != nil {
		return nil, err
	}
	if c.callerRevoked(ctx) {
		return nil, errCallerRevoked
	}

	issues := method == conclavepb.PKI_Issue_FullMethodName || method == conclavepb.PKI_CreateJoinToken_FullMethodName
	if cert := c.authn.callerCertificate(ctx); issues && cert != nil && certificate.IsLogin(cert) {
		return nil, issuerError(errLoginCannotIssue)
	}

	resp, err := call(ctx, r)
	if _, isLoginRule := any(resp).(*conclavepb.LoginRuleResponse); isLoginRule && errors.Is(err, ledger.ErrRejected) { // no certificate was requested
		return nil, status.Error(codes.InvalidArgument, strings.TrimPrefix(err.Error(), ledger.ErrRejected.Error()+": "))
	}
	if err != nil {
		return nil, issuerError(err)
	}
	return resp, nil
}

// issuerError maps an error of the issuer to a gRPC status.
func issuerError(err error) error {
	switch {
	case errors.Is(err, certificate.ErrRequest), errors.Is(err, pki.ErrPeerProfile), errors.Is(err, ledger.ErrRejected):
		return errcode.Status(codes.InvalidArgument, fmt.Errorf("%w: %w", errCertificateRequest, err))
	case errors.Is(err, pki.ErrNoIssuer):
		return errcode.Status(codes.Unavailable, fmt.Errorf("%w: %w", errCertificateUnavailable, err))
	case errors.Is(err, errCertificateRequest):
		return status.Error(codes.InvalidArgument, err.Error())
	case errors.Is(err, errCertificateUnavailable):
		return status.Error(codes.Unavailable, err.Error())
	}
	return toGRPC(err)
}

// requireTLS refuses a call without TLS, or from a client without an identity. The client must have a
// verified certificate, or be a user while authentication is on.
func (c *certificates) requireTLS(ctx context.Context) error {
	if p, ok := peer.FromContext(ctx); ok {
		info, secure := p.AuthInfo.(credentials.TLSInfo)
		certified := len(info.State.VerifiedChains) > 0
		loggedIn := c.backend.AuthView().Enabled() && auth.FromContext(ctx) != nil
		if secure && (certified || loggedIn) {
			return nil
		}
	}
	return status.Error(codes.PermissionDenied, "certificates are issued and revoked only over TLS, for clients that show one or have signed in")
}
