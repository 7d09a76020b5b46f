package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// A guest is a host that connects without a certificate in order to obtain one, with a join token or an
// OIDC token. pki.Joins decides on its request. This file connects that service to the ports, to the other
// members and to the audit log.

// clusterMembers returns the cluster's ID and members for package pki, or nil until this member runs.
func (sec *security) clusterMembers() *conclavepb.ClusterMembers {
	list := sec.reporter.listMembers()
	if sec.running.Load() == nil || len(list) == 0 {
		return nil
	}

	out := &conclavepb.ClusterMembers{ClusterId: sec.host.ID.ClusterID}
	if r := sec.host.ID.Recovered; r != nil {
		out.RecoveredFrom = r.Clusters
		out.RecoveredAt = r.At
	}
	for _, m := range list {
		out.Members = append(out.Members, &conclavepb.ClusterMember{Id: m.ID, Name: m.Name, PeerUrls: m.PeerURLs, ClientUrls: m.ClientURLs})
	}
	return out
}

// newJoins returns the service that responds to guests. It requires the built-in CA.
func (sec *security) newJoins() *pki.Joins {
	return sec.renewer.Joins(pki.JoinsOptions{
		Leader: sec.leader,
		Ask: func(ctx context.Context, member uint64, request []byte) ([]byte, error) {
			return sec.mesh.Call(ctx, member, kindJoin, request)
		},
		Record:  sec.recordJoin,
		Login:   sec.logins.Login,
		Crowded: listener.Congested,
	})
}

// guests serves the hosts that connect to the peer port with a member's join token.
// It returns nil without the built-in CA.
func (sec *security) guests() *mesh.Guests {
	joins := sec.joins
	if joins == nil {
		return nil
	}

	const onPeerPort = true
	return &mesh.Guests{
		Protocol: pki.JoinProtocol,
		TLS:      joins.TLS,
		Serve:    func(ctx context.Context, conn net.Conn) { joins.Serve(ctx, conn, onPeerPort) },
	}
}

// clientGuests serves the hosts that connect to the client port with a client's join token.
// It returns nil without the built-in CA.
func (sec *security) clientGuests() *listener.ExtraProtocol {
	joins := sec.joins
	if joins == nil {
		return nil
	}

	const onPeerPort = false
	return &listener.ExtraProtocol{
		Protocol: pki.JoinProtocol,
		TLS:      joins.TLS,
		Serve:    func(conn net.Conn) { joins.Serve(sec.ctx, conn, onPeerPort) },
	}
}

// registerJoinHandler registers the handler for guests' requests that other members forward to this one.
func (sec *security) registerJoinHandler() {
	if joins := sec.joins; joins != nil {
		sec.mesh.Handle(kindJoin, func(ctx context.Context, _ uint64, request []byte) ([]byte, error) {
			return joins.Answer(ctx, request)
		})
	}
}

// checkCandidate returns an error unless a host has proved that it may become a member: with the
// current cluster secret, or with a trusted peer certificate that is not revoked.
func (sec *security) checkCandidate(state *tls.ConnectionState, hostKey string) error {
	if sec.member.View().Ledger.KeyEvicted(hostKey) {
		return errors.New("its host key belongs to an evicted host; reinstall the host, without that key")
	}

	if state != nil && sec.settings != nil {
		builtInCA := sec.renewer != nil

		// A host proves that it has the cluster secret with an admission certificate. ErrNotMember means
		// that this certificate is valid, and that its holder is not in the member list yet.
		if builtInCA && errors.Is(sec.renewer.Refusal(*state), certificate.ErrNotMember) {
			return nil
		}

		// With certificate files, the handshake has verified the chain, so only revocation remains to check.
		if !builtInCA && len(state.VerifiedChains) > 0 {
			return sec.settings.PeerRevoked(state.PeerCertificates)
		}
	}

	return errors.New("it has presented neither the cluster secret nor a trusted peer certificate")
}

// recordJoin calls respond to handle a guest's request, and records the result in the audit log. It refuses
// all tokens until this member serves clients, because the log may not be open before that.
// Elsewhere in a refusal tells the guest to try another member.
func (sec *security) recordJoin(ctx context.Context, remote net.Addr, req *conclavepb.JoinRequest, respond func() *conclavepb.JoinResponse) *conclavepb.JoinResponse {
	if !sec.isReady() {
		return &conclavepb.JoinResponse{Refusal: "this member is starting", Elsewhere: true}
	}

	// A log that fails closed must reserve space for the record before a certificate is issued.
	record := sec.newJoinRecord(remote, req)
	if sec.audit.Records(audit.Writes) {
		if err := sec.audit.Admit(ctx, record); err != nil {
			return &conclavepb.JoinResponse{Refusal: err.Error(), Elsewhere: true}
		}
	}

	resp := respond()

	level := sec.setJoinOutcome(record, req, resp)
	if sec.audit.Records(level) {
		record.Error = resp.GetRefusal()
		record.Latency = time.Since(record.Time)
		sec.audit.Add(record)
	}
	return resp
}

// newJoinRecord returns the audit record of a request whose token has not been verified yet.
func (sec *security) newJoinRecord(remote net.Addr, req *conclavepb.JoinRequest) *audit.Record {
	record := &audit.Record{
		Time:    time.Now(),
		Proof:   audit.NoProof,
		AuthOff: !sec.member.View().Auth.Enabled(),
		Remote:  remote,
		Method:  pki.JoinProtocol,
	}

	if req.GetIdToken() == "" { // not an OIDC login; Token is the ID of the join token, not its secret
		record.Facts = []audit.Fact{{Name: "id", Value: fmt.Sprintf("%x", req.GetToken())}}
	}
	return record
}

// setJoinOutcome adds the decision to an audit record, and returns the level at which to log it.
func (sec *security) setJoinOutcome(record *audit.Record, req *conclavepb.JoinRequest, resp *conclavepb.JoinResponse) audit.Level {
	if login := resp.GetLogin(); login != nil {
		record.Facts = []audit.Fact{
			{Name: "claims", Value: login.GetClaims()},
			{Name: "verified", Value: login.GetVerified()},
		}
	}

	switch {
	case resp.GetRefusal() == "":
		record.Decision = audit.Allowed
		record.Code = "OK"
		sec.setGuestIdentity(record, req, resp)
		return audit.Writes
	case resp.GetElsewhere():
		record.Decision = audit.Failed
		record.Code = "Unavailable"
		return audit.Writes
	default:
		record.Decision = audit.RefusedRight
		record.Code = "PermissionDenied"
		return audit.Denied
	}
}

// setGuestIdentity adds to an audit record who an accepted guest is, and how it authenticated.
func (sec *security) setGuestIdentity(record *audit.Record, req *conclavepb.JoinRequest, resp *conclavepb.JoinResponse) {
	if login := resp.GetLogin(); login != nil {
		record.User = login.GetUser()
		record.Proof = audit.IDToken
		record.Facts = append(record.Facts,
			audit.Fact{Name: "rule", Value: login.GetRule()},
			audit.Fact{Name: "serial", Value: resp.GetIssued().GetSerial()})
		return
	}

	token := sec.member.View().Ledger.Token(req.GetToken())
	record.Proof = audit.JoinToken
	record.Facts = append(record.Facts,
		audit.Fact{Name: "cn", Value: token.GetUser()},
		audit.Fact{Name: "name", Value: token.GetName()})
}
