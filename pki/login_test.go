package pki

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/fair"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// loginFixture is a cluster with the rule "app". A token is the name of its caller.
type loginFixture struct {
	*joinCluster
	userError error // the result of CheckLoginRule
}

// memberWithUsers is a seat that accepts the certificates of logins.
type memberWithUsers struct {
	fakeMember
	fixture *loginFixture
}

func (s memberWithUsers) CheckLoginRule(*pb.LoginRule) error { return s.fixture.userError }

func newLoginFixture(t *testing.T, n uint64) *loginFixture {
	b := &loginFixture{joinCluster: newJoinCluster(t, n)}
	for i, r := range b.members {
		var c Cluster = memberWithUsers{b.member(r.o.Member), b}
		r.cluster.Store(&c)
		b.joins[i].o.Login = func(ctx context.Context, req *pb.JoinRequest) *pb.JoinResponse {
			by := ledger.Caller{Rule: c.Ledger().LoginRule("app"), Login: &pb.Login{Rule: "app", Caller: []byte(req.GetIdToken())}}
			issued, err := r.Issuer().Issue(ctx, by, &pb.IssueRequest{Profile: "client", Cn: "alice", Csr: req.GetCsr()})
			must(t, err)
			return &pb.JoinResponse{Issued: issued, Login: &pb.LoginResult{Rule: "app", User: "alice"}}
		}
	}
	b.setRule()
	return b
}

func (b *loginFixture) changeRule(c *pb.LoginRuleChange) {
	c.Now = b.clock.now().Unix()
	must(b.t, b.log.l.ChangeLoginRule(c))
	b.log.view, _ = b.log.l.Freeze()
}

func (b *loginFixture) setRule() {
	b.changeRule(&pb.LoginRuleChange{Set: &pb.LoginRule{Name: "app", User: "alice", MaxCertificates: 1}})
}

// exchange returns the bytes with which a member responds, and their message.
func exchange(t testing.TB, j *Joins, req *pb.JoinRequest, peerPort bool) ([]byte, *pb.JoinResponse) {
	t.Helper()
	client, server := net.Pipe()
	defer client.Close()
	go j.Serve(context.Background(), server, peerPort)
	must(t, joinwire.Write(client, req))
	raw, err := io.ReadAll(client)
	must(t, err)
	resp := new(pb.JoinResponse)
	must(t, joinwire.Read(bytes.NewReader(raw), uint32(len(raw)), resp))
	return raw, resp
}

// login obtains a certificate from the last member.
func (b *loginFixture) login() tls.Certificate {
	b.t.Helper()
	key := pkitest.NewKey(b.t)
	_, resp := exchange(b.t, b.joins[len(b.joins)-1], &pb.JoinRequest{IdToken: "pod", Csr: pkitest.NewRequest(b.t, key)}, false)
	cert, err := certificate.FirstCertificate(resp.GetIssued().GetCertificatePem())
	if err != nil || !proto.Equal(resp.GetLogin(), new(pb.LoginResult)) {
		b.t.Fatalf("response %v, error %v", resp, err)
	}
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}
}

func (b *loginFixture) isCurrent(der []byte) bool {
	_, resp := exchange(b.t, b.joins[0], &pb.JoinRequest{Check: der}, false)
	if !resp.GetElsewhere() && !proto.Equal(resp, &pb.JoinResponse{Current: resp.GetCurrent(), Issued: &pb.IssueResponse{CaPem: resp.GetIssued().GetCaPem()}}) {
		b.t.Errorf("a check reveals %v", resp)
	}
	return resp.GetCurrent()
}

// wantAccepted runs every check that accepts or rejects a client certificate.
func (b *loginFixture) wantAccepted(cert tls.Certificate, want bool) {
	b.t.Helper()
	r := b.members[0]
	handshakeErr := pkitest.Shake(b.t, pkitest.Outsider(cert), r.ClientServer()).ServerErr
	connErr := r.ClientRevoked([]*x509.Certificate{cert.Leaf})
	for _, err := range []error{handshakeErr, connErr} {
		if (want && err != nil) || (!want && !errors.Is(err, certificate.ErrRevoked)) {
			b.t.Errorf("handshake: %v; open connection: %v; want accepted: %t", handshakeErr, connErr, want)
		}
	}
	if names, current := r.Names(cert.Leaf), b.isCurrent(cert.Leaf.Raw); names != want || current != want {
		b.t.Errorf("identifies its user: %t; current: %t; want %t", names, current, want)
	}
}

func TestLogin_certificate(t *testing.T) {
	b := newLoginFixture(t, 2)
	cert := b.login()
	b.wantAccepted(cert, true)
	if h := pkitest.Shake(t, pkitest.Outsider(cert), b.members[0].PeerServer()); h.ServerErr == nil {
		t.Error("the peer port accepts it")
	}

	list, err := b.members[0].Issuer().List(t.Context(), nil)
	must(t, err)
	listed := slices.ContainsFunc(list.GetCertificates(), func(c *pb.CertificateRecord) bool { return c.GetLoginRule() == "app" })
	if !certificate.IsLogin(cert.Leaf) || !listed || list.GetLoginRules()[0].GetCertificates() != 1 {
		t.Errorf("name %v, list %v", cert.Leaf.URIs, list)
	}

	manual := issueTo(t, b.members[0], "alice").SerialNumber.Text(16)
	for req, want := range map[*pb.RevokeRequest][]string{
		{User: "alice"}: {"app"}, {Certificate: cert.Leaf.Raw}: {"app"}, {User: "bob"}: nil, {Serial: manual}: nil,
	} {
		if resp, err := b.members[0].Issuer().Revoke(t.Context(), req); err != nil || !slices.Equal(resp.GetLoginRules(), want) {
			t.Errorf("revoking %.40v warns of the rules %q, error %v; want %q", req, resp.GetLoginRules(), err, want)
		}
	}
}

func TestCheckLogin_rejections(t *testing.T) {
	b := newLoginFixture(t, 1)
	r := b.members[0]
	for name, withdraw := range map[string]func(){
		"rule removed":     func() { b.changeRule(&pb.LoginRuleChange{Remove: "app"}) },
		"rule added again": func() { b.changeRule(&pb.LoginRuleChange{Remove: "app"}); b.setRule() },
		"user added again": func() { b.deleteUser("alice"); b.setRule() },
		"user revoked":     func() { revoke(t, r, &pb.RevokeRequest{User: "alice"}) },
		"replaced":         func() { b.login() },
		"rule suspended":   func() { b.userError = errors.New("authentication is disabled") },
	} {
		t.Log(name)
		b.userError = nil
		b.setRule()
		cert := b.login()
		b.wantAccepted(cert, true)
		withdraw()
		b.clock.advance(certificate.Backdate) // so that the handshake does not wait for a missing record
		b.wantAccepted(cert, false)
	}
	must(t, r.checkRevoked(issueTo(t, r, "alice"))) // a suspended rule does not affect other certificates

	b.userError = nil
	b.setRule()
	cert := b.login()
	b.wantAccepted(pkitest.Issue(t, r.ring.Load().cas.client, certificate.Request{
		Profile: certificate.ProfileClient, CN: "root", Login: true, Serial: cert.Leaf.SerialNumber,
	}), false)

	r.cluster.Store(nil) // as while the member starts, or repairs its data
	b.wantAccepted(cert, false)
}

// A member that lags accepts a certificate that the leader has just issued.
func TestCheckLogin_waitsForRecord(t *testing.T) {
	b := newLoginFixture(t, 1)
	before := b.log.view
	cert := b.login().Leaf
	after := b.log.view
	r := b.members[0]
	state := tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{cert, r.current().roots.clientCA}}}

	synctest.Test(t, func(t *testing.T) {
		b.log.view = before
		b.log.changed = make(chan struct{})
		pkitest.WantError(t, r.verifyClient(state), certificate.ErrRevoked)

		result := make(chan error)
		go func() { result <- r.verifyClient(state) }()
		synctest.Wait()

		b.log.mu.Lock()
		b.log.view = after
		close(b.log.changed)
		b.log.mu.Unlock()
		must(t, <-result)
	})
}

func TestLogin_check(t *testing.T) {
	b := newLoginFixture(t, 1)
	cert := b.login().Leaf
	if b.isCurrent([]byte("not a certificate")) || b.isCurrent(issueTo(t, b.members[0], "alice").Raw) {
		t.Error("the check answers for more than the certificates of logins")
	}

	_, err := b.members[0].Issuer().RotateCA(t.Context(), nil)
	must(t, err)
	if b.isCurrent(cert.Raw) || b.members[0].checkRevoked(cert) != nil || !b.isCurrent(b.login().Leaf.Raw) {
		t.Error("after a rotation, the certificate must stay valid, and only a new one may be current")
	}
}

func TestLogin_refusalsLookAlike(t *testing.T) {
	b := newLoginFixture(t, 3)
	var recorded string
	b.joins[1].o.Record = func(_ context.Context, _ net.Addr, _ *pb.JoinRequest, answer func() *pb.JoinResponse) *pb.JoinResponse {
		resp := answer()
		recorded = resp.GetRefusal()
		return resp
	}

	refuseAll := func() {
		t.Helper()
		want := &pb.JoinResponse{Refusal: "the cluster refused the token", Login: new(pb.LoginResult)}
		var expected bytes.Buffer
		must(t, joinwire.Write(&expected, want))
		for _, reason := range []string{"no such issuer", "rule app: another audience", "rule app: unreachable issuer"} {
			if raw, resp := exchange(t, b.joins[1], &pb.JoinRequest{IdToken: reason}, false); !bytes.Equal(raw, expected.Bytes()) || recorded != reason {
				t.Errorf("%s: the caller gets %v, and the audit log %q", reason, resp, recorded)
			}
		}
	}

	for _, j := range b.joins {
		j.o.Login = func(_ context.Context, req *pb.JoinRequest) *pb.JoinResponse {
			reason := req.GetIdToken()
			return &pb.JoinResponse{
				Refusal: reason, Elsewhere: strings.Contains(reason, "unreachable"),
				Login: &pb.LoginResult{Rule: "app", Reasons: []string{reason}, Claims: []string{"sub=web"}, Verified: true},
			}
		}
	}
	refuseAll()

	for _, i := range []int{1, 0} { // the member that is asked cannot sign, and then neither can the leader
		ring := *b.members[i].ring.Load()
		ring.cas = nil
		b.members[i].ring.Store(&ring)
		refuseAll()
	}
}

// If the leader cannot reach the issuer, another member issues the certificate.
func TestLogin_forwarded(t *testing.T) {
	b := newLoginFixture(t, 2)
	b.joins[0].o.Login = func(context.Context, *pb.JoinRequest) *pb.JoinResponse {
		return &pb.JoinResponse{Refusal: "no keys", Elsewhere: true, Login: &pb.LoginResult{Reasons: []string{"no keys"}}}
	}
	b.wantAccepted(b.login(), true)
}

func TestLogin_notServed(t *testing.T) {
	b := newLoginFixture(t, 1)
	b.joins[0].o.Login = func(context.Context, *pb.JoinRequest) *pb.JoinResponse {
		t.Error("the token is examined")
		return new(pb.JoinResponse)
	}
	refused := func(req *pb.JoinRequest, peerPort bool, want string) {
		t.Helper()
		if _, resp := exchange(t, b.joins[0], req, peerPort); !strings.Contains(resp.GetRefusal(), want) {
			t.Errorf("got %v, want %q", resp, want)
		}
	}

	refused(&pb.JoinRequest{IdToken: "pod", Member: true}, true, "peer port")
	refused(&pb.JoinRequest{IdToken: "pod", Member: true}, false, "client port")
}

// Logins and join tokens cannot use up each other's slots.
func TestLogin_separateSlots(t *testing.T) {
	b := newLoginFixture(t, 1)
	j := b.joins[0]
	for range maxJoins {
		j.slots <- struct{}{}
	}
	cert := b.login()

	join, err := b.clientToken().request(pkitest.NewKey(t))
	must(t, err)

	synctest.Test(t, func(t *testing.T) {
		j := b.members[0].Joins(j.o) // its channels belong to the fake clock
		for range j.logins.Seats {
			if err := j.logins.Begin(t.Context(), fair.Flow{}); err != nil {
				t.Fatal(err)
			}
		}
		if _, resp := exchange(t, j, &pb.JoinRequest{IdToken: "pod"}, false); !resp.GetElsewhere() || !strings.Contains(resp.GetRefusal(), "busy") {
			t.Errorf("a login without a slot: %v", resp)
		}
		if _, resp := exchange(t, j, &pb.JoinRequest{Check: cert.Leaf.Raw}, false); !resp.GetCurrent() {
			t.Errorf("a check without a slot: %v", resp)
		}
	})

	j = b.members[0].Joins(j.o)
	for range j.logins.Seats {
		if err := j.logins.Begin(t.Context(), fair.Flow{}); err != nil {
			t.Fatal(err)
		}
	}
	if _, resp := exchange(t, j, join, false); resp.GetRefusal() != "" {
		t.Errorf("a join token during a flood of logins: %v", resp)
	}
}
