package api

import (
	"context"
	"crypto/x509"
	"net/url"
	"slices"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// callerChain returns the certificates that the caller presented, its own first.
func callerChain(ctx context.Context) []*x509.Certificate {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.VerifiedChains) > 0 {
			return info.State.VerifiedChains[0]
		}
	}
	return nil
}

// callerCertificate returns the caller's certificate, nil if it presented none. It is also nil for one of an old CA,
// whose serial number and URI mean nothing to the inventory.
func (i authenticator) callerCertificate(ctx context.Context) *x509.Certificate {
	if chain := callerChain(ctx); len(chain) > 0 && i.oldClients.IsBuiltIn(chain[0]) {
		return chain[0]
	}
	return nil
}

// callerSerial returns the serial number of callerCertificate, or nil.
func (i authenticator) callerSerial(ctx context.Context) []byte {
	if cert := i.callerCertificate(ctx); cert != nil && cert.SerialNumber != nil {
		return cert.SerialNumber.Bytes()
	}
	return nil
}

// callerOf returns who requests a certificate, with the quotas that limit that user.
func (c *certificates) callerOf(ctx context.Context, r *conclavepb.IssueRequest) (caller ledger.Caller, err error) {
	caller = ledger.Caller{Name: c.callerName(ctx), Serial: c.authn.callerSerial(ctx)}
	view := c.backend.AuthView()
	user := view.User(caller.Name)
	caller.Limited = view.Enabled() && user != nil && !slices.Contains(user.Roles(), auth.Root)
	caller.Within, err = view.Quotas(caller.Name, r)
	if err != nil || len(caller.Within) == 0 || r.GetProfile() != "server" {
		return caller, err
	}

	// A server certificate that is issued under a quota must not name the host of a member.
	list, err := c.backend.MemberList(ctx, false)
	for _, m := range list.GetMembers() {
		for _, text := range append(m.GetClientURLs(), m.GetPeerURLs()...) {
			if u, err := url.Parse(text); err == nil && u.Hostname() != "" {
				caller.Reserved = append(caller.Reserved, u.Hostname())
			}
		}
	}
	return caller, err
}

// callerName returns the authenticated user, or else the name in the caller's certificate.
func (c *certificates) callerName(ctx context.Context) string {
	if id := auth.FromContext(ctx); id != nil {
		return id.User
	}
	return c.authn.certificateName(ctx)
}
