package api

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"testing"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// revokingIssuer records its calls, so that a test can revoke the caller's certificate during Issue.
type revokingIssuer struct {
	fakeIssuer
	issued  int
	revoked string
}

func (i *revokingIssuer) Issue(context.Context, ledger.Caller, *conclavepb.IssueRequest) (*conclavepb.IssueResponse, error) {
	i.issued++
	return &conclavepb.IssueResponse{Serial: "2"}, nil
}

func (i *revokingIssuer) Revoke(_ context.Context, r *conclavepb.RevokeRequest) (*conclavepb.RevokeResponse, error) {
	i.revoked = r.GetSerial()
	return new(conclavepb.RevokeResponse), nil
}

// A connection stays open briefly after its certificate is revoked. It cannot be used to obtain a new one.
func TestCertificates_revokedCallerGetsNoCertificate(t *testing.T) {
	issuer := new(revokingIssuer)
	service := &certificates{issuer: issuer, backend: newFakeBackend(), revoked: func([]*x509.Certificate) error {
		if issuer.issued > 0 {
			return errors.New("revoked")
		}
		return nil
	}}
	state := tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{SerialNumber: big.NewInt(1)}}}}
	ctx := peer.NewContext(t.Context(), &peer.Peer{AuthInfo: credentials.TLSInfo{State: state}})

	// The first request revokes the caller as it runs, so the second one starts with a revoked certificate.
	for _, when := range []string{"during", "before"} {
		resp, err := service.Issue(ctx, &conclavepb.IssueRequest{Profile: "client", Cn: "alice"})
		if resp != nil || !errors.Is(err, errCallerRevoked) || issuer.issued != 1 || issuer.revoked != "2" {
			t.Errorf("revoked %s the request: %v, %v; issued %d, revoked %q", when, resp, err, issuer.issued, issuer.revoked)
		}
	}
}
