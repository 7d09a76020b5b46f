package api

import (
	"context"
	"crypto/x509"

	"google.golang.org/grpc/peer"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/fair"
	"github.com/conclave-kv/conclave/member/shares"
)

// Caller returns the function that identifies the client of a request. certificateUser is
// Options.CertificateUser.
func Caller(certificateUser func(*x509.Certificate) string) func(context.Context) shares.Caller {
	return authenticator{certificateUser: certificateUser}.caller
}

// caller returns the user who makes a request. Without one it is the name in the certificate, and
// without that the address. It does not allocate, because each request may need it.
func (i authenticator) caller(ctx context.Context) shares.Caller {
	if auth.IsMember(ctx) {
		return shares.Caller{}
	}
	if id := auth.FromContext(ctx); id != nil {
		return shares.Caller{Name: id.User}
	}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return shares.Caller{}
	}
	if name := i.certificateName(ctx); name != "" {
		return shares.Caller{Name: name}
	}
	if chain := callerChain(ctx); len(chain) > 0 && chain[0].Subject.CommonName != "" {
		return shares.Caller{Name: chain[0].Subject.CommonName}
	}
	return fair.Remote(p.Addr)
}
