package api

import (
	"context"
	"crypto/x509"
	"errors"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-kv/conclave/api/jsongateway"
	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/loglimit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/oldclients"
)

// authenticator authenticates the caller of a call: by its token, or else by the certificate of
// its connection.
type authenticator struct {
	backend             Authorizer
	certificateUser     func(*x509.Certificate) string  // see Options.CertificateUser
	revoked             func([]*x509.Certificate) error // see Options.Revoked
	externalCertificate func(*x509.Certificate) bool    // see Options.ExternalCertificate
	certificateOptional bool                            // see Options.CertificateOptional
	oldClients          *oldclients.Port                // may be nil
	unknownUsers        *unknownUsers
}

// unknownUsers limits the warnings of logDenial: one per name in ten minutes, and a bounded rate.
type unknownUsers struct {
	warned loglimit.Keys
	log    *loglimit.Burst
}

// logDenial is called for each rejected request. It logs callers whose certificate names no
// existing user. Otherwise an operator would not learn why all their requests are denied.
func (i authenticator) logDenial(id *auth.Identity) {
	if !isCertified(id) {
		return
	}
	if v := i.backend.AuthView(); v.Enabled() && v.User(id.User) == nil && i.unknownUsers.warned.Due(truncateName(id.User), 10*time.Minute, time.Now()) {
		i.unknownUsers.log.Line().Str("user", truncateName(id.User)).
			Msg(`denied a client whose certificate names an unknown user; create the user with "conclave user add NAME --no-password" ` +
				"and grant it a role, or issue the client a certificate for an existing user")
	}
}

// authorizeUnary authenticates the caller of a unary call, and authorizes the request. Some requests are
// authorized later, on the state that serves them (auth.OnState). While authentication is disabled, every
// call is allowed that requireUser allows.
func (i authenticator) authorizeUnary(ctx context.Context, method *methods.Method, req any) (context.Context, error) {
	if !i.backend.AuthView().Enabled() {
		if method.Blocking {
			return i.authenticateCall(ctx, method.Name)
		}
		return ctx, i.requireUser(ctx, method.Name)
	}

	ctx, err := i.authenticateCall(ctx, method.Name)
	switch {
	case err != nil:
		return ctx, err
	case readsHealth(req) && i.mayCheckHealth(ctx):
		return ctx, nil
	case readsHealthKey(req) && auth.FromContext(ctx) == nil && i.mayCheckHealth(ctx):
		return ctx, i.denyHealthKey(ctx, req)
	case auth.OnState(method.Name):
		return ctx, nil
	}
	return ctx, i.authorize(ctx, method.Name, req)
}

// repeatIfEnabledMeanwhile calls serve, which authenticates and serves a unary call. A call that arrives while this
// member has authentication disabled gets no identity. If the member then learns that it is enabled, as a
// follower does when it catches up for the call, the call is refused without effect. It is then served once more,
// with its caller's identity.
func (i authenticator) repeatIfEnabledMeanwhile(ctx context.Context, serve func(context.Context) (context.Context, any, error)) (context.Context, any, error) {
	wasEnabled := i.backend.AuthView().Enabled()
	authCtx, resp, err := serve(ctx)
	if !wasEnabled && errors.Is(err, auth.ErrUserEmpty) && i.backend.AuthView().Enabled() {
		return serve(ctx)
	}
	return authCtx, resp, err
}

// authenticateCall authenticates the caller of a call. For a method that is open to all, it
// accepts an invalid token.
func (i authenticator) authenticateCall(ctx context.Context, method string) (context.Context, error) {
	authCtx, err := i.authenticateLongLived(ctx)
	if err != nil && auth.OpenToAll(method) {
		return ctx, nil
	}
	if err == nil {
		err = i.requireUser(authCtx, method)
	}
	return authCtx, err
}

// needsLogin reports whether authentication is the only access control for a caller: it has connected to a
// console port, without a certificate where that is optional, or with a certificate for an OIDC token.
func (i authenticator) needsLogin(ctx context.Context) bool {
	if c := jsongateway.CallerOf(ctx); c != nil && c.UserRequired {
		return true
	}
	if chain := callerChain(ctx); len(chain) > 0 {
		return certificate.IsLogin(chain[0]) && i.oldClients.IsBuiltIn(chain[0])
	}
	return i.certificateOptional
}

// requireUser rejects a caller for whom needsLogin is true, unless authentication is on and has identified it.
func (i authenticator) requireUser(ctx context.Context, method string) error {
	if !i.needsLogin(ctx) || auth.OpenToAll(method) {
		return nil
	}
	if auth.FromContext(ctx) == nil || !i.backend.AuthView().Enabled() {
		return auth.ErrUserEmpty
	}
	return nil
}

// authorize checks that the user in ctx may make a request, or send a message of a stream.
func (i authenticator) authorize(ctx context.Context, method string, req any) error {
	if err := i.requireUser(ctx, method); err != nil {
		return err
	}
	if v := i.backend.AuthView(); !v.Enabled() && !auth.LacksUser(ctx, v) {
		return nil
	}
	return i.backend.Authorize(ctx, method, req)
}

// authenticate returns ctx with the identity of the caller, if a token or a certificate establishes
// one. Errors: auth.ErrInvalidToken, those of a read.
func (i authenticator) authenticate(ctx context.Context) (context.Context, error) {
	if !i.backend.AuthView().Enabled() {
		return ctx, nil
	}
	id, err := i.identity(ctx)
	if err != nil || id == nil {
		return ctx, err
	}

	authCtx := auth.NewContext(ctx, id)
	if i.needsLogin(ctx) { // checked again later: a login rule is suspended if its user gains the role root
		authCtx = auth.WithUserRequired(authCtx, func() bool { return hasToken(ctx) || i.certificateName(ctx) != "" })
	}
	return authCtx, nil
}

func (i authenticator) identity(ctx context.Context) (*auth.Identity, error) {
	if token := tokenOf(ctx); len(token) > 0 {
		return i.backend.Identify(ctx, strings.TrimPrefix(token[0], "Bearer "))
	}
	return i.certificateIdentity(ctx), nil
}

// tokenOf returns the tokens in the metadata of a call. Only the first one counts.
func tokenOf(ctx context.Context) []string {
	if token := metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameGRPC); len(token) > 0 {
		return token
	}
	return metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameSwagger)
}

// certificateIdentity returns the user that the certificate of a call names, nil if there is
// none.
func (i authenticator) certificateIdentity(ctx context.Context) *auth.Identity {
	chain := callerChain(ctx)
	v := i.backend.AuthView()
	if len(chain) == 0 || i.certificateUser == nil {
		return nil
	}

	userOf := i.certificateUser
	cert := chain[0]
	if name := userOf(cert); name != "" {
		return v.Certify(name, func() string { return userOf(cert) })
	}
	return nil
}

// authenticateLongLived is authenticate for calls that may last until authentication is enabled.
// While it is off, ctx gets the user that the certificate names, and the call is authorized as
// that user once authentication is on. A token cannot be verified while it is off, and would
// take precedence over the certificate.
func (i authenticator) authenticateLongLived(ctx context.Context) (context.Context, error) {
	if i.backend.AuthView().Enabled() {
		return i.authenticate(ctx)
	}
	if id := i.certificateIdentity(ctx); id != nil && !hasToken(ctx) {
		return auth.NewContext(ctx, id), nil
	}
	return ctx, nil
}

// certificateName returns the user that the verified certificate of the call's connection
// names. For a JSON call that is the certificate of the HTTP client.
func (i authenticator) certificateName(ctx context.Context) string {
	if i.certificateUser == nil {
		return ""
	}
	if chain := callerChain(ctx); len(chain) > 0 {
		return i.certificateUser(chain[0])
	}
	return ""
}

// certificatesNameUsers reports whether any certificate can identify a user at present.
func (i authenticator) certificatesNameUsers() bool {
	if i.oldClients.Pending() {
		return i.oldClients.OldCANamesUsers()
	}
	return i.certificateUser != nil
}
