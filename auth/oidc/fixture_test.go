package oidc

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"
	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/prototext"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

const (
	discoveryPath = "/.well-known/openid-configuration"
	noKey         = "no key of the issuer verifies the signature"
)

var start = time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC)

// object is a JSON object.
type object = map[string]any

var rsaKey = sync.OnceValue(func() *rsa.PrivateKey {
	key, _ := rsa.GenerateKey(rand.Reader, 2048)
	return key
})

// signer is a key of an issuer.
type signer struct {
	id     string
	method jwt.SigningMethod
	key    crypto.Signer
}

func newSigner(t testing.TB, id string) signer {
	return signer{id, jwt.SigningMethodES256, pkitest.NewKey(t)}
}

func (s signer) public() jose.JSONWebKey { return jose.JSONWebKey{Key: s.key.Public(), KeyID: s.id} }

func (s signer) sign(t testing.TB, claims object) string {
	return sign(t, s.method, s.key, object{"kid": s.id}, claims)
}

func sign(t testing.TB, method jwt.SigningMethod, key any, header, claims object) string {
	t.Helper()
	token := jwt.NewWithClaims(method, jwt.MapClaims(claims))
	maps.Copy(token.Header, header)
	text, err := token.SignedString(key)
	testkit.Must(t, err)
	return text
}

// issuer is a server whose responses a test sets.
type issuer struct {
	signer
	url, ca string

	mu       sync.Mutex
	routes   map[string]http.HandlerFunc
	requests []string // the path of each, with its Authorization header
}

func newIssuer(t testing.TB) *issuer {
	i := &issuer{signer: newSigner(t, "first"), routes: map[string]http.HandlerFunc{}}
	server := httptest.NewUnstartedServer(i)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)

	i.url = server.URL
	i.ca = string(certificate.EncodeCertificates(server.Certificate()))
	i.serve(discoveryPath, object{"issuer": i.url, "jwks_uri": i.url + "/keys"})
	i.publish(i.public())
	return i
}

func (i *issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	i.requests = append(i.requests, strings.TrimSpace(r.URL.RequestURI()+" "+r.Header.Get("Authorization")))
	route := i.routes[r.URL.Path]
	i.mu.Unlock()
	if route == nil {
		route = http.NotFound
	}
	route(w, r)
}

func (i *issuer) handle(path string, route http.HandlerFunc) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.routes[path] = route
}

func (i *issuer) serve(path string, document any) {
	i.handle(path, func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(document) })
}

func (i *issuer) publish(keys ...any) { i.serve("/keys", object{"keys": keys}) }

func (i *issuer) fail(status int) {
	i.handle("/keys", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
}

// wantRequests checks the requests since its last call.
func (i *issuer) wantRequests(t *testing.T, want ...string) {
	t.Helper()
	i.mu.Lock()
	defer i.mu.Unlock()
	if !slices.Equal(i.requests, want) {
		t.Errorf("the server got the requests %q, want %q", i.requests, want)
	}
	i.requests = nil
}

// fixture is a Service with its cluster, its clock and an issuer. It starts with the rule "app".
type fixture struct {
	*Service
	t       *testing.T
	issuer  *issuer
	ledger  *ledger.Ledger
	elapsed atomic.Int64 // nanoseconds since start

	userErrors map[string]error // the results of CheckLoginRule, by user
	issueError error
	callers    []ledger.Caller // of the issued certificates
	lastIssued *pb.IssueRequest
}

func newFixture(t *testing.T) *fixture {
	b := &fixture{t: t, issuer: newIssuer(t)}
	view(t, func(tx *bbolt.Tx) (err error) { b.ledger, err = ledger.Open(tx); return err })
	placeholder := []byte("x")
	testkit.Must(t, b.apply(ledger.Create(&pb.Generation{Number: 1, TrustDomain: "td", PeerCa: placeholder, PeerCaCross: placeholder, ClientCa: placeholder, SealedPeerKey: placeholder, SealedClientKey: placeholder})))

	b.Service = New(Options{Cluster: b, Issue: b.issue, Now: b.now})
	b.setRule("app", func(*pb.LoginRule) {})
	return b
}

// view calls read with an empty state file.
func view(t *testing.T, read func(*bbolt.Tx) error) {
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true})
	testkit.Must(t, err)
	defer db.Close()
	testkit.Must(t, db.View(read))
}

func (b *fixture) now() time.Time          { return start.Add(time.Duration(b.elapsed.Load())) }
func (b *fixture) advance(d time.Duration) { b.elapsed.Add(int64(d)) }

func (b *fixture) Ledger() *ledger.View                 { return b.ledger.View() }
func (b *fixture) CheckLoginRule(r *pb.LoginRule) error { return b.userErrors[r.GetUser()] }

func (b *fixture) ChangeLoginRule(_ context.Context, c *pb.LoginRuleChange) error {
	defer b.ledger.Freeze()
	return b.ledger.ChangeLoginRule(c)
}

func (b *fixture) apply(cmd []byte, err error) error {
	testkit.Must(b.t, err)
	defer b.ledger.Freeze()
	_, err = b.ledger.Apply(cmd)
	return err
}

func (b *fixture) issue(_ context.Context, caller ledger.Caller, req *pb.IssueRequest) (*pb.IssueResponse, error) {
	if b.issueError != nil {
		return nil, b.issueError
	}
	b.callers = append(b.callers, caller)
	b.lastIssued = req
	return new(pb.IssueResponse), b.apply(ledger.RecordLogin(&pb.Issued{
		Serial: []byte{byte(len(b.callers))}, Profile: req.GetProfile(), Subject: req.GetCn(), Generation: 1,
		NotAfter: b.now().Unix() + req.GetLifetimeSeconds(), Login: caller.Login,
	}, caller.Rule, b.now().Unix()))
}

// setRule sets a rule for the user of the same name, and returns how many certificates that has revoked. Unless
// it is changed, the rule accepts the tokens of b.token(nil).
func (b *fixture) setRule(name string, change func(*pb.LoginRule)) uint32 {
	b.t.Helper()
	rule := &pb.LoginRule{
		Name: name, User: name, Issuer: b.issuer.url, KeyUrl: b.issuer.url + "/keys", Ca: b.issuer.ca,
		Audience: "conclave", Claims: map[string]string{"sub": "web"},
	}
	change(rule)
	resp, err := b.SetLoginRule(b.t.Context(), &pb.SetLoginRuleRequest{Rule: rule})
	testkit.Must(b.t, err)
	return resp.GetRevokedCertificates()
}

// claims returns valid claims with changes. A nil value removes a claim.
func (b *fixture) claims(changes object) object {
	all := object{"iss": b.issuer.url, "aud": "conclave", "sub": "web", "exp": start.Add(time.Hour).Unix()}
	maps.Copy(all, changes)
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
	return all
}

func (b *fixture) token(changes object) string { return b.issuer.sign(b.t, b.claims(changes)) }

// login logs in with a token, and checks that the response contains no part of it.
func (b *fixture) login(token string) *pb.JoinResponse {
	b.t.Helper()
	resp := b.Login(b.t.Context(), &pb.JoinRequest{IdToken: token, Csr: []byte("csr")})
	text := prototext.Format(resp)
	for part := range strings.SplitSeq(token, ".") {
		if len(part) > 16 && strings.Contains(text, part[:16]) {
			b.t.Errorf("the response contains the token: %s", text)
		}
	}
	return resp
}

func (b *fixture) wantUser(token, user string) {
	b.t.Helper()
	resp := b.login(token)
	if login := resp.GetLogin(); resp.GetIssued() == nil || resp.GetRefusal() != "" || login.GetUser() != user || len(login.GetReasons()) > 0 {
		b.t.Errorf("want a certificate of %q, got %v", user, resp)
	}
}

// wantRefused checks the first reason. pki.Joins hides a refusal from the caller only if it has one.
func (b *fixture) wantRefused(token, reason string) *pb.JoinResponse {
	b.t.Helper()
	before := len(b.callers)
	resp := b.login(token)
	reasons := resp.GetLogin().GetReasons()
	if len(b.callers) != before || len(reasons) == 0 || !strings.Contains(reasons[0], reason) || !strings.Contains(resp.GetRefusal(), reason) {
		b.t.Errorf("want a refusal with %q, got %v", reason, resp)
	}
	return resp
}
