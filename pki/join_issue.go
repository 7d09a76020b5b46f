package pki

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// issueFunc signs the certificates for a token, and records them in the ledger.
type issueFunc func(context.Context, Cluster) (*pb.JoinResponse, error)

// byToken returns the caller that the inventory records for a certificate issued with a token.
func byToken(t *pb.JoinToken) string {
	text := "join token " + hex.EncodeToString(t.GetId())
	if t.GetBy() != "" {
		text = t.GetBy() + ", " + text
	}
	return text
}

// authorize refuses a request that cannot be fulfilled, before the token is used for it.
func (j *Joins) authorize(ring *keyring, t *pb.JoinToken, req *pb.JoinRequest, now time.Time) (issueFunc, error) {
	if t.GetMember() != 0 {
		return j.authorizeMember(ring, t, req, now)
	}

	r := certificate.Request{Profile: certificate.ProfileClient, CN: t.GetUser(), CSR: req.GetCsr(), Now: now}
	if err := ring.cas.signing(now).Check(r); err != nil {
		return nil, err
	}

	return func(ctx context.Context, c Cluster) (*pb.JoinResponse, error) {
		issued, err := j.r.Issuer().signAndRecord(ctx, r, ledger.Caller{Name: byToken(t), Serial: t.GetBySerial()})
		if err == nil && c.Ledger().Token(t.GetId()).GetRevoked() != 0 {
			// A revocation was committed after the token's use, and may have missed the certificate.
			_, _ = j.r.Issuer().Revoke(ctx, &pb.RevokeRequest{Serial: issued.GetSerial()}) // it is not returned either way
			return nil, ledger.ErrTokenRevoked
		}
		return &pb.JoinResponse{Issued: issued}, err
	}, nil
}

// authorizeMember is authorize for a member's token, which yields a peer and a server certificate.
func (j *Joins) authorizeMember(ring *keyring, t *pb.JoinToken, req *pb.JoinRequest, now time.Time) (issueFunc, error) {
	cluster := j.r.clusterMembers()
	memberIndex := slices.IndexFunc(cluster.GetMembers(), func(m *pb.ClusterMember) bool { return m.GetId() == t.GetMember() })
	if memberIndex < 0 {
		return nil, fmt.Errorf("member %s (%x) is no longer in the cluster: add it again with conclave member add", t.GetName(), t.GetMember())
	}
	if m := cluster.GetMembers()[memberIndex]; m.GetName() != "" {
		return nil, alreadyStartedError(m)
	}

	peerRequest := certificate.Request{Profile: certificate.ProfilePeer, Member: t.GetMember(), Hosts: certificate.HostsOf(t.GetPeerUrls()...), CSR: req.GetCsr(), Now: now, Lifetime: j.r.o.Lifetime}
	serverRequest := peerRequest
	serverRequest.Profile = certificate.ProfileServer
	serverRequest.Hosts = append(slices.Clone(peerRequest.Hosts), localHosts...)
	if err := ring.cas.peer.Check(peerRequest); err != nil {
		return nil, err
	}
	if err := ring.cas.serving(now).Check(serverRequest); err != nil {
		return nil, err
	}

	return func(ctx context.Context, c Cluster) (*pb.JoinResponse, error) {
		peerCert, err := ring.cas.peer.Issue(peerRequest)
		if err != nil {
			return nil, err
		}
		serverCert, err := ring.cas.serving(now).Issue(serverRequest)
		if err != nil {
			return nil, err
		}

		cmd, err := ledger.Record([]*pb.Issued{
			j.r.signedRecord(c, peerCert, certificate.ProfilePeer, ring.roots.generation, ledger.Caller{Name: byToken(t)}),
			j.r.signedRecord(c, serverCert, certificate.ProfileServer, ring.signerOf(serverCert).generation, ledger.Caller{Name: byToken(t)}),
		}, now.Unix())
		if err != nil {
			return nil, err
		}
		if err := c.Propose(ctx, cmd); err != nil {
			return nil, fmt.Errorf("record the certificates in the inventory: %w", err)
		}

		return &pb.JoinResponse{
			PeerCertificate: peerCert.Raw, ServerCertificate: serverCert.Raw, Trust: ring.trust,
			Id: t.GetMember(), Name: t.GetName(), PeerUrls: t.GetPeerUrls(), Cluster: cluster, Token: t.GetId(),
		}, nil
	}, nil
}
