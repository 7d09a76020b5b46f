package oidc

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestLogin_ruleDecidesCertificate(t *testing.T) {
	b := newFixture(t)
	b.setRule("app", func(r *pb.LoginRule) { r.User, r.Claims["ref"] = "alice", "main" })
	token := b.token(object{"ref": "main", "private": "not recorded"})

	explained, err := b.ExplainLogin(t.Context(), &pb.ExplainLoginRequest{IdToken: token})
	if err != nil || len(b.callers) > 0 {
		t.Fatalf("an explanation has issued %d certificates, error %v", len(b.callers), err)
	}

	want := &pb.LoginResult{Rule: "app", User: "alice", Verified: true, Claims: []string{`iss="` + b.issuer.url + `"`, `sub="web"`, `aud="conclave"`, `ref="main"`}}
	if got := b.login(token).GetLogin(); !proto.Equal(got, want) || !proto.Equal(explained, want) {
		t.Errorf("login %v, explanation %v; want %v", got, explained, want)
	}
	if !proto.Equal(b.lastIssued, &pb.IssueRequest{Profile: "client", Cn: "alice", Csr: []byte("csr"), LifetimeSeconds: 24 * 60 * 60}) {
		t.Errorf("issued %v", b.lastIssued)
	}
}

func TestLogin_mostSpecificRuleWins(t *testing.T) {
	b := newFixture(t)
	mirror := newIssuer(t)
	mirror.publish(b.issuer.public())
	b.setRule("later", func(*pb.LoginRule) {})
	b.setRule("release", func(r *pb.LoginRule) { r.Claims["ref"], r.KeyUrl, r.MaxCertificates = "main", mirror.url+"/keys", 1 })
	b.wantUser(b.token(nil), "app")
	b.wantUser(b.token(object{"ref": "main"}), "release")

	// If that rule refuses, the caller does not become the user of another one.
	b.wantRefused(b.token(object{"ref": "main", "run_id": "2"}), "rule release: "+ledger.ErrRejected.Error()+": other callers hold all 1")
	b.userErrors = map[string]error{"release": errors.New("the user has the role root")}
	b.wantRefused(b.token(object{"ref": "main"}), "rule release: the user has the role root")
}

// The caches of two rules for one issuer have different ages.
func TestLogin_cacheDoesNotSelectUser(t *testing.T) {
	b := newFixture(t)
	b.setRule("release", func(r *pb.LoginRule) { r.Claims["ref"] = "main" })
	release := object{"ref": "main"}
	b.wantUser(b.token(release), "release")

	b.issuer.signer = newSigner(t, "second")
	b.issuer.publish(b.issuer.public())
	b.advance(fetchInterval)
	b.wantUser(b.token(release), "release")

	b.advance(keyLifetime / 2)
	b.wantUser(b.token(nil), "app")
	b.advance(keyLifetime / 2)
	b.issuer.fail(http.StatusServiceUnavailable)
	b.wantRefused(b.token(release), "rule release: cannot fetch")
}

func TestLogin_reasonsAreBounded(t *testing.T) {
	b := newFixture(t)
	for n := range 2 * maxReasons {
		b.setRule(fmt.Sprint("a", n), func(r *pb.LoginRule) { r.Claims["sub"] = strconv.Itoa(n) })
	}
	resp := b.wantRefused(newSigner(t, "unknown").sign(t, b.claims(nil)), "rule app: "+noKey)
	if login := resp.GetLogin(); len(login.GetReasons()) != maxReasons || !slices.Contains(login.GetClaims(), `sub="web"`) || resp.GetElsewhere() {
		t.Errorf("got %v", resp)
	}
}

func TestLogin_issuerFails(t *testing.T) {
	b := newFixture(t)
	for _, b.issueError = range []error{ledger.ErrRejected, certificate.ErrRequest} {
		if b.wantRefused(b.token(nil), b.issueError.Error()).GetElsewhere() {
			t.Errorf("%v: the response tells the client to try another member", b.issueError)
		}
	}
	b.issueError = errors.New("no leader")
	if resp := b.login(b.token(nil)); !resp.GetElsewhere() || resp.GetRefusal() != "no leader" || len(resp.GetLogin().GetReasons()) > 0 {
		t.Errorf("the caller would not try again: %v", resp)
	}
}

func TestSetLoginRule_countsRevoked(t *testing.T) {
	b := newFixture(t)
	b.wantUser(b.token(nil), "app")
	b.wantUser(b.token(nil), "app")
	widened := b.setRule("app", func(r *pb.LoginRule) { r.MaxCertificates = pb.DefaultLoginCertificates + 1 })
	narrowed := b.setRule("app", func(*pb.LoginRule) {})
	b.wantUser(b.token(nil), "app")

	list, err := b.ListLoginRules(t.Context(), nil)
	testkit.Must(t, err)
	removed, err := b.RemoveLoginRule(t.Context(), &pb.RemoveLoginRuleRequest{Name: "app"})
	testkit.Must(t, err)

	got := []uint32{widened, narrowed, list.GetLoginRules()[0].GetCertificates(), removed.GetRevokedCertificates()}
	if want := []uint32{0, 2, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("counts %v, want %v", got, want)
	}
	b.wantRefused(b.token(nil), "no rule has this issuer")
}

func TestSetLoginRule_refusals(t *testing.T) {
	b := newFixture(t)
	before := b.Ledger()
	withoutClaims := proto.CloneOf(before.LoginRule("app"))
	withUnknownField := proto.CloneOf(before.LoginRule("app"))
	withoutClaims.Claims = nil
	withUnknownField.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1))

	for reason, rule := range map[string]*pb.LoginRule{"invalid rule name": nil, "requires 1 to 16 claims": withoutClaims, "does not support": withUnknownField} {
		_, err := b.SetLoginRule(t.Context(), &pb.SetLoginRuleRequest{Rule: rule})
		pkitest.WantError(t, err, ledger.ErrRejected, reason)
	}
	if b.Ledger() != before {
		t.Error("the ledger has changed")
	}
}

func TestCheckUser_rootAndAuthentication(t *testing.T) {
	var users *auth.Store
	view(t, func(tx *bbolt.Tx) (err error) { users, err = auth.Open(tx); return err })
	check := func(user string, allowRoot bool) error {
		return CheckUser(users.Current(), &pb.LoginRule{User: user, AllowRoot: allowRoot})
	}

	testkit.Must(t, users.UserAdd(&etcdserverpb.AuthUserAddRequest{Name: auth.Root}))
	testkit.Must(t, users.UserAdd(&etcdserverpb.AuthUserAddRequest{Name: "app"}))
	testkit.Must(t, users.UserGrantRole(&etcdserverpb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}))
	pkitest.WantError(t, check("app", true), nil, "authentication is disabled")

	testkit.Must(t, users.Enable(nil))
	testkit.Must(t, check("app", false))
	pkitest.WantError(t, check("nobody", true), nil, "does not exist")

	testkit.Must(t, users.UserGrantRole(&etcdserverpb.AuthUserGrantRoleRequest{User: "app", Role: auth.Root}))
	pkitest.WantError(t, check("app", false), nil, "allow-root")
	testkit.Must(t, check("app", true))
}

func TestLogin_storedRuleWithoutOwner(t *testing.T) {
	const shared = "https://gitlab.com" // the keys come from the rule's key URL
	b := newFixture(t)
	b.setRule("app", func(r *pb.LoginRule) { r.Issuer = shared })
	token := b.token(object{"iss": shared, "ref": "main"})
	b.wantUser(token, "app")

	old := proto.CloneOf(b.Ledger().LoginRule("app"))
	old.Claims = map[string]string{"ref": "main"}
	if _, err := b.SetLoginRule(t.Context(), &pb.SetLoginRuleRequest{Rule: old}); !errors.Is(err, ledger.ErrRejected) {
		t.Errorf("setting the rule: %v", err)
	}
	testkit.Must(t, b.ChangeLoginRule(t.Context(), &pb.LoginRuleChange{Set: old, Now: start.Unix()})) // an old entry of the log
	b.wantRefused(token, "no claim names an owner")
}
