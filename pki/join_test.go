package pki

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

// joinCluster is a cluster whose members serve join requests.
type joinCluster struct {
	*testEnv
	members []*Renewer
	joins   []*Joins
	cluster *pb.ClusterMembers // read by the members
}

const (
	newMemberID  = 4 // a member that was added
	newMemberURL = "https://m4.example.com:2380"
)

func newJoinCluster(t *testing.T, n uint64) *joinCluster {
	t.Helper()
	p := &joinCluster{testEnv: newTestEnv(t), cluster: &pb.ClusterMembers{ClusterId: 9}}
	p.members = p.startHosts(n)
	p.testEnv.members[newMemberID] = true

	for _, r := range p.members {
		r.o.Members = func() *pb.ClusterMembers { return p.cluster }
		p.joins = append(p.joins, r.Joins(JoinsOptions{
			Leader: func() uint64 { return 1 },
			Ask: func(ctx context.Context, member uint64, request []byte) ([]byte, error) {
				return p.joins[member-1].Answer(ctx, request)
			},
			Record: func(_ context.Context, _ net.Addr, _ *pb.JoinRequest, answer func() *pb.JoinResponse) *pb.JoinResponse {
				return answer()
			},
		}))
	}

	for i, r := range p.members {
		p.cluster.Members = append(p.cluster.Members, &pb.ClusterMember{
			Id: r.o.Member, Name: "m" + strconv.Itoa(i+1), PeerUrls: []string{p.serve(i, true)}, ClientUrls: []string{p.serve(i, false)},
		})
	}
	p.cluster.Members = append(p.cluster.Members, &pb.ClusterMember{Id: newMemberID, PeerUrls: []string{newMemberURL}})
	return p
}

// serve opens a port on which member i serves only join requests.
func (p *joinCluster) serve(i int, members bool) string {
	p.t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(p.t, err)
	p.t.Cleanup(func() { ln.Close() })

	go func() {
		for {
			raw, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				config, err := p.joins[i].TLS()
				conn := tls.Server(raw, config)
				if err != nil || conn.Handshake() != nil {
					raw.Close()
					return
				}
				p.joins[i].Serve(context.Background(), conn, members)
			}()
		}
	}()
	return "https://" + ln.Addr().String()
}

// token creates a token as root on the first member, writes it to a file, and loads it again.
func (p *joinCluster) token(req *pb.CreateJoinTokenRequest) JoinRequest {
	p.t.Helper()
	key, err := NewJoinKey()
	must(p.t, err)
	req.Key = key.Public().(ed25519.PublicKey)
	req.By = "root"
	resp, err := p.members[0].Issuer().CreateJoinToken(context.Background(), req)
	must(p.t, err)

	created := NewJoinToken(key, resp)
	path := filepath.Join(p.t.TempDir(), "token")
	must(p.t, created.Write(path, p.clock.now()))
	loaded, err := LoadJoinToken(path)
	must(p.t, err)
	return JoinRequest{Token: loaded, Now: p.clock.now}
}

func (p *joinCluster) clientToken() JoinRequest {
	return p.token(&pb.CreateJoinTokenRequest{User: "alice"})
}

func (p *joinCluster) memberToken() JoinRequest {
	return p.token(&pb.CreateJoinTokenRequest{Member: "m4", PeerUrls: []string{newMemberURL}})
}

// issuedBy returns the records of the certificates that a caller requested.
func (p *joinCluster) issuedBy(by string) (out []*pb.Issued) {
	for _, i := range p.member(1).Ledger().Issued() {
		if i.GetBy() == by {
			out = append(out, i)
		}
	}
	return out
}

func TestJoin_client(t *testing.T) {
	p := newJoinCluster(t, 1)
	joinReq := p.clientToken()
	out := certificate.OutputPaths(filepath.Join(t.TempDir(), "alice"), "alice")
	if _, err := joinReq.JoinAsClient(t.Context(), out, false); err != nil {
		t.Fatal(err)
	}

	pair, err := tls.LoadX509KeyPair(out.Cert, out.Key)
	must(t, err)
	roots := x509.NewCertPool()
	if ca, err := os.ReadFile(out.CA); err != nil || !roots.AppendCertsFromPEM(ca) {
		t.Fatalf("ca.pem: %v", err)
	}

	h := pkitest.Shake(t, &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: "localhost", Time: p.clock.now}, p.members[0].ClientServer())
	if h.ClientErr != nil || h.ServerErr != nil {
		t.Errorf("client %v, server %v", h.ClientErr, h.ServerErr)
	}

	if got := p.issuedBy("root, join token " + joinReq.Token.ID()); len(got) != 1 || got[0].GetSubject() != "alice" || got[0].GetProfile() != "client" || len(got[0].GetSha256()) == 0 {
		t.Errorf("the inventory has %v", got)
	}
	files, err := filepath.Glob(filepath.Join(filepath.Dir(out.Cert), "*"))
	if err != nil || len(files) != 3 {
		t.Errorf("files: %v, %v", files, err)
	}
}

// If the response is lost, a retry with the saved key obtains the certificate.
func TestJoin_responseLost(t *testing.T) {
	p := newJoinCluster(t, 1)
	joinReq := p.clientToken()
	answered := make(chan struct{})
	broken := joinReq
	broken.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		return &failingConn{Conn: conn, until: func() bool { return p.member(1).Ledger().Token(joinReq.Token.id()).GetUsed() != 0 }, done: answered}, err
	}

	out := certificate.OutputPaths(t.TempDir(), "alice")
	if _, err := broken.JoinAsClient(t.Context(), out, false); err == nil || errors.Is(err, ErrJoin) {
		t.Fatalf("after a lost response: %v", err)
	}
	if _, err := os.Stat(out.Key + pendingSuffix); err != nil {
		t.Fatalf("the key was not kept: %v", err)
	}

	if _, err := joinReq.JoinAsClient(t.Context(), out, false); err != nil {
		t.Fatal(err)
	}

	_, err := joinReq.JoinAsClient(t.Context(), certificate.OutputPaths(t.TempDir(), "alice"), false)
	if !errors.Is(err, ErrJoin) || !strings.Contains(err.Error(), "was already used at 2030-05-01T12:00:00Z for another key") {
		t.Errorf("another host: %v", err)
	}
}

// failingConn is a connection whose reads fail once until returns true.
type failingConn struct {
	net.Conn
	until func() bool
	done  chan struct{}
}

func (d *failingConn) Read(b []byte) (int, error) {
	n, err := d.Conn.Read(b)
	if d.until() {
		return 0, errors.New("the connection is lost")
	}
	return n, err
}

// A refusal changes nothing: the token can be used afterwards.
func TestJoin_refusals(t *testing.T) {
	t.Parallel()
	p := newJoinCluster(t, 1)
	key := pkitest.NewKey(t)
	joinReq := p.clientToken()

	request := func(change func(*pb.JoinRequest)) *pb.JoinRequest {
		req, err := joinReq.request(key)
		must(t, err)
		change(req)
		return req
	}
	sign := func(req *pb.JoinRequest) {
		req.Signature, _ = joinReq.Token.key.Sign(nil, joinSignedData(req), crypto.Hash(0))
	}

	rootCSR, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "root"}}, key)
	must(t, err)
	before := p.member(1).Ledger().Digest()

	for name, c := range map[string]struct {
		change func(*pb.JoinRequest)
		want   string
	}{
		"another name":         {func(r *pb.JoinRequest) { r.Csr = rootCSR; sign(r) }, `CSR asks for the subject "CN=root"`},
		"another key's":        {func(r *pb.JoinRequest) { r.Csr = rootCSR }, "not signed by the token's key"},
		"no request":           {func(r *pb.JoinRequest) { r.Csr = []byte("x"); sign(r) }, "not a PKCS#10"},
		"another trust domain": {func(r *pb.JoinRequest) { r.TrustDomain = "other.internal"; sign(r) }, `belongs to trust domain "other.internal", but this cluster is`},
		"a clock that is off":  {func(r *pb.JoinRequest) { r.Now -= 3600 }, "the clock of your host is off by 1h0m0s"},
		"for the other port":   {func(r *pb.JoinRequest) { r.Member = true }, "specify a peer URL"},
		"unknown":              {func(r *pb.JoinRequest) { r.Token = []byte("12345678"); sign(r) }, "unknown join token"},
	} {
		resp := p.joins[0].forward(t.Context(), request(c.change), false)
		if !strings.Contains(resp.GetRefusal(), c.want) || resp.GetElsewhere() || strings.Contains(resp.GetRefusal(), "\n") {
			t.Errorf("%s: %v", name, resp)
		}
	}

	if p.member(1).Ledger().Digest() != before {
		t.Error("the ledger has changed")
	}
	if resp := p.joins[0].forward(t.Context(), request(func(*pb.JoinRequest) {}), false); resp.GetRefusal() != "" {
		t.Errorf("afterwards: %v", resp.GetRefusal())
	}
}

func TestJoin_expired(t *testing.T) {
	p := newJoinCluster(t, 1)
	out := certificate.OutputPaths(t.TempDir(), "alice")
	wantRefused := func(name, want string, joinReq JoinRequest) {
		t.Helper()
		_, err := joinReq.JoinAsClient(t.Context(), out, false)
		if !errors.Is(err, ErrJoin) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := os.Stat(out.Key + pendingSuffix); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: a key is left: %v", name, err)
		}
	}

	expired := p.clientToken()
	revoked := p.clientToken()
	ofRevokedUser := p.token(&pb.CreateJoinTokenRequest{User: "bob"})
	if _, err := p.members[0].Issuer().RevokeJoinToken(t.Context(), &pb.RevokeJoinTokenRequest{Id: revoked.Token.id()}); err != nil {
		t.Fatal(err)
	}
	wantRefused("revoked", "was revoked: create a new one", revoked)

	forged, err := revoked.request(pkitest.NewKey(t))
	must(t, err)
	forged.Signature[0]++
	if resp := p.joins[0].handle(t.Context(), forged); !strings.Contains(resp.GetRefusal(), "not signed by the token's key") {
		t.Errorf("a caller without the key got the response %v", resp)
	}

	if _, err := p.members[0].Issuer().Revoke(t.Context(), &pb.RevokeRequest{User: "bob"}); err != nil {
		t.Fatal(err)
	}
	wantRefused("of a user whose certificates were revoked", "was revoked", ofRevokedUser)

	p.clock.advance(JoinTokenLifetime)
	wantRefused("ended", "expired at 2030-05-01T12:30:00Z (the current time is 2030-05-01T12:30:00Z)", expired)

	otherCluster := newJoinCluster(t, 1)
	foreign := otherCluster.clientToken()
	foreign.Token.urls = p.cluster.GetMembers()[0].GetClientUrls()
	wantRefused("foreign", "the token was created by another cluster", foreign)
}

// A server that is not a member of the token's cluster is rejected during the handshake.
func TestJoin_impostors(t *testing.T) {
	p := newJoinCluster(t, 1)
	joinReq := p.clientToken()
	domain := p.secret.TrustDomain()
	clientCA, err := ClientAuthority(p.members[0].o.DataDir, vault.Keychain{Secret: p.secret})
	must(t, err)
	foreignCA := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: domain})

	for name, presented := range map[string]tls.Certificate{
		"a CA of its own":          pkitest.Issue(t, foreignCA, certificate.Request{Profile: certificate.ProfileServer, Member: 1, Hosts: []string{"localhost"}}),
		"a server beside":          pkitest.Issue(t, clientCA, certificate.Request{Profile: certificate.ProfileServer, CN: "web", Hosts: []string{"localhost"}}),
		"a client's certificate":   pkitest.Issue(t, clientCA, certificate.Request{Profile: certificate.ProfileClient, CN: "bob"}),
		"the right CA beside":      pkitest.Issue(t, foreignCA, certificate.Request{Profile: certificate.ProfileServer, Member: 1, Hosts: []string{"localhost"}}),
		"the CA's own certificate": {Certificate: [][]byte{clientCA.Certificate().Raw}, PrivateKey: pkitest.KeyOf(t, clientCA)},
	} {
		ca := clientCA.Certificate().Raw
		if name == "a CA of its own" {
			ca = foreignCA.Certificate().Raw
		}
		presented.Certificate = append(presented.Certificate, ca)
		h := pkitest.Shake(t, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{JoinProtocol}, VerifyConnection: joinReq.verify}, &tls.Config{NextProtos: []string{JoinProtocol}, Certificates: []tls.Certificate{presented}})
		if h.ClientErr == nil {
			t.Errorf("%s was accepted", name)
		}
	}

	member, err := p.joins[0].TLS()
	must(t, err)
	h := pkitest.Shake(t, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{JoinProtocol}, VerifyConnection: joinReq.verify}, member)
	if h.ClientErr != nil {
		t.Errorf("a member was rejected: %v", h.ClientErr)
	}
}

// A member that cannot sign forwards the request. If no member can sign, the error says so.
func TestJoin_forwarded(t *testing.T) {
	t.Parallel()
	p := newJoinCluster(t, 3)
	dropCAKeys := func(i int) {
		ring := *p.members[i].ring.Load()
		ring.cas = nil
		p.members[i].ring.Store(&ring)
	}

	dropCAKeys(0) // the leader
	dropCAKeys(1)
	joinReq := p.clientToken()
	joinReq.Token.urls = p.cluster.GetMembers()[1].GetClientUrls()
	if _, err := joinReq.JoinAsClient(t.Context(), certificate.OutputPaths(t.TempDir(), "alice"), false); err != nil {
		t.Fatal(err)
	}

	dropCAKeys(2)
	joinReq = p.clientToken()
	_, err := joinReq.JoinAsClient(t.Context(), certificate.OutputPaths(t.TempDir(), "alice"), false)
	if err == nil || errors.Is(err, ErrJoin) || !strings.Contains(err.Error(), "cannot sign certificates yet") {
		t.Errorf("got %v", err)
	}
}

func TestJoin_bounds(t *testing.T) {
	p := newJoinCluster(t, 1)
	joinReq := p.clientToken()
	for range maxJoins {
		p.joins[0].slots <- struct{}{}
	}
	_, err := joinReq.JoinAsClient(t.Context(), certificate.OutputPaths(t.TempDir(), "alice"), false)
	if err == nil || errors.Is(err, ErrJoin) || !strings.Contains(err.Error(), "other join requests") {
		t.Errorf("got %v", err)
	}
	for range maxJoins {
		<-p.joins[0].slots
	}

	// A message whose length prefix is too large is not awaited.
	client, server := net.Pipe()
	go func() { _, _ = client.Write([]byte{0, 255, 255, 255}) }()
	p.joins[0].Serve(t.Context(), server, false) // returns although no message follows
}

func TestJoinToken_file(t *testing.T) {
	p := newJoinCluster(t, 1)
	token := p.clientToken().Token
	text, err := token.Encode(pkitest.Start)
	must(t, err)
	if s := token.String() + token.GoString(); strings.Contains(s, hex.EncodeToString(token.key.Seed())) {
		t.Error("the token prints its key")
	}

	for name, c := range map[string]struct {
		text, want string
		mode       fs.FileMode
	}{
		"cut off":  {string(text[:len(text)-30]), "truncated", 0o600},
		"a secret": {"-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n", "not a join token", 0o600},
		"changed":  {strings.Replace(string(text), "User: alice", "User: root", 1), "checksum mismatch", 0o600},
		"two":      {string(slices.Concat(text, text)), "more than one", 0o600},
		"open":     {string(text), "accessible by all users", 0o644},
		"later":    {strings.Replace(string(text), "Version: 1", "Version: 2", 1), "format", 0o600},
	} {
		path := pkitest.WriteFile(t, "token", []byte(c.text))
		must(t, os.Chmod(path, c.mode))
		if _, err := LoadJoinToken(path); !errors.Is(err, errJoinTokenFile) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}

	if err := token.Write(pkitest.WriteFile(t, "there", nil), pkitest.Start); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a file that exists: %v", err)
	}
}

// A token stays valid after a CA rotation, until the previous CAs are retired.
func TestJoin_afterRotation(t *testing.T) {
	t.Parallel()
	p := newJoinCluster(t, 1)
	joinReq := p.clientToken()
	late := p.clientToken()

	if _, err := p.members[0].Issuer().RotateCA(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	p.settle(p.members[0])

	dir := t.TempDir()
	if _, err := joinReq.JoinAsClient(t.Context(), certificate.OutputPaths(dir, "alice"), false); err != nil {
		t.Fatal(err)
	}

	between := p.clientToken()
	if _, err := p.members[0].Issuer().RetireCA(t.Context(), &pb.RetireCARequest{Confirmed: true}); err != nil {
		t.Fatal(err)
	}
	p.settle(p.members[0])

	if _, err := between.JoinAsClient(t.Context(), certificate.OutputPaths(t.TempDir(), "alice"), false); err != nil {
		t.Errorf("a token created between rotation and retirement: %v", err)
	}
	if _, err := late.JoinAsClient(t.Context(), certificate.OutputPaths(t.TempDir(), "alice"), false); !errors.Is(err, ErrJoin) || !strings.Contains(err.Error(), "or the CAs were replaced since") {
		t.Errorf("a token from before the CAs changed: %v", err)
	}
}

// An evicted host has the previous CA keys. A new token therefore trusts only the newest CA, although
// members still present certificates of the previous one to clients.
func TestJoin_afterEviction(t *testing.T) {
	t.Parallel()
	p := newJoinCluster(t, 3)
	oldReq := p.clientToken()

	if _, err := p.members[0].Issuer().Evict(t.Context(), &pb.EvictRequest{Member: 3, Confirmed: true}); err != nil {
		t.Fatal(err)
	}
	p.settle(p.members[:2]...)

	if _, err := p.joins[2].TLS(); err == nil {
		t.Error("the evicted member accepts join requests")
	}

	oldReq.Token.urls = oldReq.Token.urls[:2]
	if _, err := oldReq.JoinAsClient(t.Context(), certificate.OutputPaths(t.TempDir(), "alice"), false); !errors.Is(err, ErrJoin) {
		t.Errorf("a token from before the CAs changed: %v", err)
	}

	joinReq := p.clientToken()
	if ring := p.members[0].ring.Load(); slices.Contains(joinReq.Token.caKeys, string(caKeyOf(ring.signerOf(ring.server.leaf()).clientCA))) || len(joinReq.Token.caKeys) != 1 {
		t.Errorf("the token trusts %d CAs, including one that the evicted host had", len(joinReq.Token.caKeys))
	}

	joinReq.Token.urls = p.cluster.GetMembers()[1].GetClientUrls()
	if _, err := joinReq.JoinAsClient(t.Context(), certificate.OutputPaths(t.TempDir(), "alice"), false); err != nil {
		t.Error(err)
	}
}

// The deletion of a user has no time. It must not look like a revocation before the token's use.
func TestJoin_userDeleted(t *testing.T) {
	p := newJoinCluster(t, 1)
	used := p.clientToken()
	p.clientToken()
	if _, err := used.JoinAsClient(t.Context(), certificate.OutputPaths(t.TempDir(), "alice"), false); err != nil {
		t.Fatal(err)
	}
	p.deleteUser("alice")

	issuer := p.members[0].Issuer()
	list, err := issuer.ListJoinTokens(t.Context(), nil)
	must(t, err)
	if len(list.GetTokens()) != 2 {
		t.Fatalf("the tokens are %v", list)
	}
	for _, token := range list.GetTokens() {
		if (token.GetUsed() != 0) == (token.GetRevoked() != 0) || token.RevocationTime() != 0 {
			t.Errorf("want a token that is either used, or revoked without a time: %v", token)
		}
		if p.log.view.Token(token.GetId()).GetRevoked() == 0 {
			t.Errorf("the ledger still accepts %v", token)
		}
	}

	trust, err := issuer.Trust(t.Context(), nil)
	must(t, err)
	if n := trust.GetCas()[0].GetCertificates(); n != 0 {
		t.Errorf("the CA has %d valid certificates, want none", n)
	}
}
