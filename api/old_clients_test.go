package api

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"testing"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/oldclients"
)

// adoptingIssuer is a CA that has signed none of its callers' certificates.
type adoptingIssuer struct {
	fakeIssuer
	oldclients.BuiltIn
	pending   bool
	remaining []string
}

func (i *adoptingIssuer) HasCAs() bool                                        { return !i.pending }
func (i *adoptingIssuer) ClientIssuers() (valid, retired []*x509.Certificate) { return nil, nil }
func (i *adoptingIssuer) RemainingAccess() ([]string, bool)                   { return i.remaining, len(i.remaining) > 0 }

func (i *adoptingIssuer) CreateJoinToken(
	_ context.Context, r *conclavepb.CreateJoinTokenRequest,
) (*conclavepb.CreateJoinTokenResponse, error) {
	if r.GetBySerial() != nil {
		return nil, errors.New("the serial number of another CA has reached the inventory")
	}
	return new(conclavepb.CreateJoinTokenResponse), nil
}

func TestCertificates_oldClients(t *testing.T) {
	issuer := &adoptingIssuer{pending: true, remaining: []string{"plaintext"}}
	port := oldclients.New(oldclients.Options{})
	port.Use(issuer, nil)
	service := &certificates{issuer: issuer, backend: newFakeBackend(), authn: authenticator{oldClients: port}}
	state := tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{SerialNumber: big.NewInt(1)}}}}
	certified := peer.NewContext(t.Context(), &peer.Peer{AuthInfo: credentials.TLSInfo{State: state}})
	proxied := metadata.NewIncomingContext(certified, metadata.Pairs(listener.AnonymousKey, "true"))

	wantJoinTokenError := func(ctx context.Context, want error) {
		t.Helper()
		if _, err := service.CreateJoinToken(ctx, new(conclavepb.CreateJoinTokenRequest)); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}

	wantJoinTokenError(certified, errNoCAs)
	issuer.pending = false
	wantJoinTokenError(certified, nil)
	wantJoinTokenError(t.Context(), errCertificateRequired)
	wantJoinTokenError(proxied, errCertificateRequired)

	access := &accessService{authn: service.authn, certificates: service}
	prune := &conclavepb.AccessApplyRequest{File: []byte("version: 1\nauthentication: off\nlogin-rules: []\n"), Prune: true}
	if _, err := access.Apply(t.Context(), prune); !errors.Is(err, errCertificateRequired) {
		t.Errorf("removing login rules over plaintext: %v", err)
	}

	issuer.remaining = nil
	wantJoinTokenError(proxied, nil)
}
