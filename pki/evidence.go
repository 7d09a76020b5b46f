package pki

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/renewals"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Verify returns what the cluster knows about a certificate, as evidence for verdict.Verify. For a
// certificate that the cluster's CAs did not sign, that is only the list of these CAs. Errors wrap
// ErrRequest or ErrNoIssuer.
func (i *Issuer) Verify(_ context.Context, req *pb.VerifyRequest) (*pb.VerifyResponse, error) {
	cert, err := x509.ParseCertificate(req.GetCertificate())
	if err != nil {
		return nil, fmt.Errorf("%w: not a certificate: %w", certificate.ErrRequest, err)
	}
	cluster := i.r.cluster.Load()
	if cluster == nil {
		return nil, errJustFormed
	}

	view := (*cluster).Ledger()
	resp := &pb.VerifyResponse{Now: i.r.o.Now().Unix(), TrustDomain: i.r.trustDomain}
	if generations, err := parseTrust(view.Trust()); err == nil {
		for _, root := range trustedByClients(generations) {
			if !slices.ContainsFunc(clientCAs(generations), root.Equal) {
				resp.ClientRoots = append(resp.ClientRoots, root.Raw)
			}
		}
	}

	signedByCluster := false
	for _, g := range view.Generations() {
		for _, ca := range []*pb.RunningCA{{Certificate: g.GetPeerCa(), Peers: true}, {Certificate: g.GetClientCa()}} {
			ca.Generation = g.GetNumber()
			ca.Retired = g.GetRetired() != 0
			resp.Authorities = append(resp.Authorities, ca)
			if parsed, err := x509.ParseCertificate(ca.GetCertificate()); err == nil {
				signedByCluster = signedByCluster || cert.CheckSignatureFrom(parsed) == nil
			}
		}
	}
	if !signedByCluster {
		return resp, nil
	}

	if err := i.r.checkRevoked(cert); err != nil {
		resp.Refusal = err.Error()
		resp.Revoked = view.Revoked()[string(cert.SerialNumber.Bytes())].GetAt()
	}
	if g := i.r.current().signerOf(cert); g != nil && g.retired {
		resp.OnlyRetired = renewals.Of(view).Allows(cert, g.distrusted)
	}
	resp.Nameless = i.r.status(cert) == ledger.UserDeleted
	return resp, nil
}
