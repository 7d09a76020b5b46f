package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/conclave-kv/conclave/api"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/server/listener"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/raftstore/mesh"
)

// clusterMembers returns the members for the service of join tokens.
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

// newJoins returns the service of join tokens. It requires the built-in CA.
func (sec *security) newJoins() *pki.Joins {
	return sec.renewer.Joins(pki.JoinsOptions{
		Leader: sec.leader,
		Ask: func(ctx context.Context, member uint64, request []byte) ([]byte, error) {
			return sec.mesh.Call(ctx, member, kindJoin, request)
		},
		Record:  sec.recordJoin,
		Login:   sec.logins.Login,
		Crowded: listener.Crowded,
	})
}

// guests serves the hosts that connect to the peer port with a member's join token.
func (sec *security) guests() *mesh.Guests {
	joins := sec.joins
	if joins == nil {
		return nil
	}
	return &mesh.Guests{Protocol: pki.JoinProtocol, TLS: joins.TLS, Serve: func(ctx context.Context, conn net.Conn) { joins.Serve(ctx, conn, true) }}
}

// clientGuests serves the hosts that connect to the client port with a client's join token.
func (sec *security) clientGuests() *api.Guests {
	joins := sec.joins
	if joins == nil {
		return nil
	}
	return &api.Guests{Protocol: pki.JoinProtocol, TLS: joins.TLS, Serve: func(conn net.Conn) { joins.Serve(sec.ctx, conn, false) }}
}

// answerJoins answers requests of other members about holders of join tokens.
func (sec *security) answerJoins() {
	if joins := sec.joins; joins != nil {
		sec.mesh.Handle(kindJoin, func(ctx context.Context, _ uint64, request []byte) ([]byte, error) { return joins.Answer(ctx, request) })
	}
}

// checkCandidate returns an error unless a host has proved that it may become a member: with the
// current cluster secret, or with a trusted peer certificate that is not revoked.
func (sec *security) checkCandidate(state *tls.ConnectionState, hostKey string) error {
	switch {
	case sec.member.View().Ledger.KeyEvicted(hostKey):
		return errors.New("its host key belongs to an evicted host; reinstall the host, without that key")
	case state == nil || sec.settings == nil:
	case sec.renewer != nil && errors.Is(sec.renewer.Refusal(*state), certificate.ErrNotMember): // an admission certificate
		return nil
	case sec.renewer == nil && len(state.VerifiedChains) > 0:
		return sec.settings.PeerRevoked(state.PeerCertificates)
	}
	return errors.New("it has presented neither the cluster secret nor a trusted peer certificate")
}

// recordJoin records the use of a join token or an OIDC token in the audit log, like a client's request. It refuses all tokens
// until this member serves clients, because the log may not be open before that.
func (sec *security) recordJoin(ctx context.Context, remote net.Addr, req *conclavepb.JoinRequest, answer func() *conclavepb.JoinResponse) *conclavepb.JoinResponse {
	if !sec.isReady() {
		return &conclavepb.JoinResponse{Refusal: "this member is starting", Elsewhere: true}
	}
	r := audit.Record{
		Time: time.Now(), Proof: audit.NoProof, AuthOff: !sec.member.View().Auth.Enabled(), Remote: remote, Method: pki.JoinProtocol,
		Target: audit.Target{Facts: []audit.Fact{{Name: "id", Value: fmt.Sprintf("%x", req.GetToken())}}},
	}
	if req.GetIdToken() != "" {
		r.Facts = nil
	}
	if sec.audit.Records(audit.Writes) {
		if err := sec.audit.Admit(ctx, &r); err != nil {
			return &conclavepb.JoinResponse{Refusal: err.Error(), Elsewhere: true}
		}
	}
	resp := answer()
	level := audit.Writes
	login := resp.GetLogin()
	if login != nil {
		r.Facts = []audit.Fact{{Name: "claims", Value: login.GetClaims()}, {Name: "verified", Value: login.GetVerified()}}
	}
	switch {
	case resp.GetRefusal() == "" && login != nil:
		r.User = login.GetUser()
		r.Proof = audit.IDToken
		r.Decision = audit.Allowed
		r.Code = "OK"
		r.Facts = append(r.Facts, audit.Fact{Name: "rule", Value: login.GetRule()}, audit.Fact{Name: "serial", Value: resp.GetIssued().GetSerial()})
	case resp.GetRefusal() == "":
		r.Proof = audit.JoinToken
		r.Decision = audit.Allowed
		r.Code = "OK"
		t := sec.member.View().Ledger.Token(req.GetToken())
		r.Facts = append(r.Facts, audit.Fact{Name: "cn", Value: t.GetUser()}, audit.Fact{Name: "name", Value: t.GetName()})
	case resp.GetElsewhere():
		r.Decision = audit.Failed
		r.Code = "Unavailable"
	default:
		level = audit.Denied
		r.Decision = audit.RefusedRight
		r.Code = "PermissionDenied"
	}
	if sec.audit.Records(level) {
		r.Error = resp.GetRefusal()
		r.Latency = time.Since(r.Time)
		sec.audit.Add(&r)
	}
	return resp
}
