package daemon

import (
	"context"
	"slices"
	"strings"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certuse"
)

// trackCertificates creates the tracker, if the member uses the built-in CA.
func (sec *security) trackCertificates() {
	if sec.renewer != nil {
		sec.uses = certuse.New(certuse.Options{Cluster: pkiCluster{sec.attempt}, Peers: sec.mesh, Now: sec.host.Now, Log: sec.log})
	}
}

func (c pkiCluster) OtherMembers() map[uint64]string {
	names := map[uint64]string{}
	for _, m := range c.member.View().Members.All() {
		if m.ID != c.host.ID.MemberID && len(m.ClientURLs) > 0 {
			names[m.ID] = m.Name
		}
	}
	return names
}

// trackedIssuer adds their use to the certificates in the responses of an issuer.
type trackedIssuer struct {
	issuer
	uses *certuse.Tracker
}

func (i trackedIssuer) List(ctx context.Context, req *pb.ListRequest) (*pb.ListResponse, error) {
	resp, err := i.issuer.List(ctx, req)
	if err != nil {
		return nil, err
	}

	i.uses.Annotate(ctx, resp.GetCertificates())
	if req.GetNeedsAttention() {
		resp.Certificates = slices.DeleteFunc(resp.Certificates, func(r *pb.CertificateRecord) bool { return !r.GetNeedsAttention() })
	}
	return resp, nil
}

func (i trackedIssuer) Trust(ctx context.Context, req *pb.TrustRequest) (*pb.TrustResponse, error) {
	resp, err := i.issuer.Trust(ctx, req)
	if err != nil {
		return nil, err
	}

	i.annotate(ctx, resp.GetOldCertificates(), resp)
	return resp, nil
}

func (i trackedIssuer) RetireCA(ctx context.Context, req *pb.RetireCARequest) (*pb.RetireCAResponse, error) {
	resp, err := i.issuer.RetireCA(ctx, req)
	if err != nil {
		return nil, err
	}

	// After a retirement, the caller's own connection may be about to close, so the response must not wait for peers.
	if !req.GetConfirmed() {
		i.annotate(ctx, resp.GetCertificates(), resp.GetTrust())
	}
	return resp, nil
}

// annotate adds a warning to trust if the use is incomplete.
func (i trackedIssuer) annotate(ctx context.Context, records []*pb.CertificateRecord, trust *pb.TrustResponse) {
	if silent := i.uses.Annotate(ctx, records); len(silent) > 0 {
		trust.Warnings = append(trust.Warnings, "cannot tell which certificates are connected to "+strings.Join(silent, ", ")+" (unreachable)")
	}
}
