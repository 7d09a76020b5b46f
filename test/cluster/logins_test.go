package cluster_test

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/connectivity"

	oidclogin "github.com/conclave-kv/conclave/client/login"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/test/testissuer"
)

// loginUsers is a users file in which app may write below /app/, and may renew its certificates.
const loginUsers = `version: 1
authentication: on
users:
  - {name: root, certificate: true, roles: [root]}
  - {name: app, certificate: true, roles: [app]}
roles:
  - {name: app, rights: [renew], permissions: [{access: readwrite, prefix: /app/}]}
`

// loginRule returns a rule that makes a subject the user app.
func loginRule(issuer *testissuer.Issuer, subject string) *conclavepb.LoginRule {
	return &conclavepb.LoginRule{
		Name: subject, User: "app", Issuer: issuer.URL, Audience: testissuer.Audience, Ca: issuer.CA, Claims: map[string]string{"sub": subject},
	}
}

func loginOptions(caFile string, endpoints ...string) (to oidclogin.Cluster) {
	to.Endpoints = endpoints
	to.TLS.Cacert = caFile
	to.CommandTimeout = time.Minute
	return to
}

// loginFixture is a cluster with loginUsers. Logins go to a follower, and root's requests to the leader.
type loginFixture struct {
	*testcluster.Cluster
	t        *testing.T
	issuer   *testissuer.Issuer
	root     *clientv3.Client
	pki      conclavepb.PKIClient
	follower string
	target   oidclogin.Cluster
}

func newLoginFixture(t *testing.T, members int) *loginFixture {
	t.Helper()
	f := &loginFixture{t: t, issuer: testissuer.New(t)}
	users := f.file(loginUsers)
	f.Cluster = testcluster.Start(t, members, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) { cfg.FirstState = users }})
	leader := f.AwaitLeader()
	f.root = clientWith(t, f.ClientTLS("root"), f.Members[leader].ClientURL)
	f.follower = f.Members[(leader+1)%members].ClientURL
	f.pki = conclavepb.NewPKIClient(f.root.ActiveConnection())
	_, ca := f.Authorities()
	f.target = loginOptions(f.file(string(certificate.EncodeCertificates(ca.Certificate()))), f.follower)
	return f
}

func (f *loginFixture) file(text string) string {
	f.t.Helper()
	path := filepath.Join(f.t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		f.t.Fatal(err)
	}
	return path
}

func (f *loginFixture) must(_ any, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *loginFixture) token(subject string) oidclogin.Source {
	return oidclogin.Source{File: f.file(f.issuer.Token(map[string]any{"sub": subject}))}
}

func (f *loginFixture) setRule(rule *conclavepb.LoginRule) {
	f.t.Helper()
	f.must(f.pki.SetLoginRule(testContext(f.t), &conclavepb.SetLoginRuleRequest{Rule: rule}))
}

// catchUp waits until the follower has applied all changes.
func (f *loginFixture) catchUp() {
	f.t.Helper()
	f.must(clientWith(f.t, f.ClientTLS("root"), f.follower).Get(testContext(f.t), "k"))
}

func (f *loginFixture) logIn(subject string) *oidclogin.Certificate {
	f.t.Helper()
	got, err := f.target.Login(testContext(f.t), f.token(subject))
	f.must(got, err)
	return got
}

func (f *loginFixture) tlsConfig(c *oidclogin.Certificate) *tls.Config {
	f.t.Helper()
	pair, err := tls.X509KeyPair(c.CertPEM, c.KeyPEM)
	f.must(pair, err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}
	config.RootCAs.AppendCertsFromPEM(c.CAPEM)
	return config
}

// wantRejected fails unless the follower rejects a certificate, and a new token of its subject.
func (f *loginFixture) wantRejected(when, subject string, c *oidclogin.Certificate) {
	f.t.Helper()
	f.catchUp()
	if acceptsClient(f.t, f.follower, f.tlsConfig(c)) {
		f.t.Errorf("%s, the certificate is accepted", when)
	}
	if _, err := f.target.Login(testContext(f.t), f.token(subject)); !errors.Is(err, oidclogin.ErrRefused) {
		f.t.Errorf("%s, a login returns %v", when, err)
	}
}

func TestLogins_atFollower(t *testing.T) {
	testcluster.RealTime(t, "needs an OIDC issuer")
	t.Parallel()
	f := newLoginFixture(t, 3)
	for _, check := range []func(*loginFixture){loginCreatesNoCredential, loginEndsWithItsRule, loginFollowsRotation} {
		check(f)
	}
}

// Not even root's certificate from a login can create one that outlasts the rule.
func loginCreatesNoCredential(f *loginFixture) {
	key, err := certificate.NewKey()
	f.must(key, err)
	csr, err := certificate.NewRequest(key)
	f.must(csr, err)

	for _, user := range []string{"app", "root"} {
		rule := loginRule(f.issuer, user)
		rule.User = user
		rule.AllowRoot = user == "root"
		f.setRule(rule)

		cl := clientWith(f.t, f.tlsConfig(f.logIn(user)), f.follower)
		f.must(cl.Put(testContext(f.t), "/app/k", "v"))
		if _, err := cl.Put(testContext(f.t), "/other", "v"); (err == nil) != rule.GetAllowRoot() {
			f.t.Errorf("%s writes outside /app/: %v", user, err)
		}

		service := conclavepb.NewPKIClient(cl.ActiveConnection())
		_, issueErr := service.Issue(testContext(f.t), &conclavepb.IssueRequest{Profile: "client", Cn: user, Csr: csr})
		_, tokenErr := service.CreateJoinToken(testContext(f.t), &conclavepb.CreateJoinTokenRequest{User: user, Key: make([]byte, ed25519.PublicKeySize)})
		if issueErr == nil || !strings.Contains(issueErr.Error(), "issued for an OIDC token") {
			f.t.Errorf("%s requests a certificate: %v", user, issueErr)
		}
		if tokenErr == nil || (user == "root" && !strings.Contains(tokenErr.Error(), "issued for an OIDC token")) {
			f.t.Errorf("%s creates a join token: %v", user, tokenErr)
		}
	}
}

func loginEndsWithItsRule(f *loginFixture) {
	ctx := testContext(f.t)
	rule := loginRule(f.issuer, "job")
	f.setRule(rule)
	got := f.logIn("job")
	open := clientWith(f.t, f.tlsConfig(got), f.follower)
	f.must(open.Get(ctx, "/app/k"))

	f.must(f.root.AuthDisable(ctx))
	f.wantRejected("while authentication is disabled", "job", got)
	testkit.Until(f.t, "the open connection closes", func() bool { return open.ActiveConnection().GetState() != connectivity.Ready })
	f.must(f.root.AuthEnable(ctx))
	f.must(f.root.UserGrantRole(ctx, "app", "root"))
	f.wantRejected("while the user has the role root", "job", got)
	f.must(f.root.UserRevokeRole(ctx, "app", "root"))

	f.issuer.Down.Store(true)
	if f.catchUp(); !acceptsClient(f.t, f.follower, f.tlsConfig(got)) {
		f.t.Error("while the issuer is down, a valid certificate is rejected")
	}
	f.issuer.Down.Store(false)

	rule.Claims["ref"] = "main"
	f.setRule(rule)
	f.wantRejected("after the rule was narrowed", "job", got)
	f.setRule(loginRule(f.issuer, "job"))
	got = f.logIn("job")
	f.must(f.pki.RemoveLoginRule(ctx, &conclavepb.RemoveLoginRuleRequest{Name: "job"}))
	f.wantRejected("after the rule was removed", "job", got)

	f.setRule(loginRule(f.issuer, "job"))
	got = f.logIn("job")
	f.must(f.root.UserDelete(ctx, "app"))
	f.must(f.root.UserAddWithOptions(ctx, "app", "", &clientv3.UserAddOptions{NoPassword: true}))
	f.wantRejected("after the user was replaced", "job", got)
	f.setRule(loginRule(f.issuer, "job"))
	if f.catchUp(); acceptsClient(f.t, f.follower, f.tlsConfig(got)) {
		f.t.Error("a new user and rule make an old certificate valid")
	}
}

// These are the calls of cert request --daemon. Its --cacert keeps the first CA.
func loginFollowsRotation(f *loginFixture) {
	f.setRule(loginRule(f.issuer, "sidecar"))
	last := f.logIn("sidecar")

	renews := func(when string, want bool) {
		f.t.Helper()
		// A member that has not applied a change yet, or does not have a certificate from the new CA, causes a retry.
		testkit.UntilNoError(f.t, time.Minute, when, func() error {
			got, err := f.target.Renew(testContext(f.t), f.token("sidecar"), last)
			if err == nil && want && got == last {
				err = errors.New("the certificate is kept")
			}
			if err != nil {
				return err
			}
			if !want && got != last {
				f.t.Errorf("%s, the certificate is replaced", when)
			}
			last = got
			return nil
		})
		testkit.Until(f.t, when+", the certificate works", func() bool { return acceptsClient(f.t, f.follower, f.tlsConfig(last)) })
	}

	f.catchUp()
	renews("without a change", false)
	last.Leaf.NotBefore = time.Now().Add(-23 * time.Hour)
	last.Leaf.NotAfter = time.Now().Add(time.Hour)
	renews("when it is due", true)

	f.must(f.pki.Revoke(testContext(f.t), &conclavepb.RevokeRequest{Certificate: last.Leaf.Raw}))
	renews("after a revocation", true)
	f.must(f.pki.RotateCA(testContext(f.t), &conclavepb.RotateCARequest{}))
	renews("after a rotation", true)

	rule := loginRule(f.issuer, "operator") // the certificate of f.root is about to become invalid
	rule.User = "root"
	rule.AllowRoot = true
	f.setRule(rule)
	operator := conclavepb.NewPKIClient(clientWith(f.t, f.tlsConfig(f.logIn("operator")), f.follower).ActiveConnection())

	testkit.UntilNoError(f.t, time.Minute, "the retirement", func() error {
		_, err := operator.RetireCA(testContext(f.t), &conclavepb.RetireCARequest{Confirmed: true})
		return err
	})
	testkit.Until(f.t, "the first CA no longer verifies the member", func() bool {
		_, err := f.target.Login(testContext(f.t), f.token("nobody"))
		return strings.Contains(err.Error(), "current ca.pem")
	})
	renews("after the retirement", true) // so that its ca.pem loses the first CA

	var warnings strings.Builder
	withStderr := f.target
	withStderr.Stderr = &warnings
	last.Leaf.NotAfter = time.Now()
	if f.must(withStderr.Renew(testContext(f.t), f.token("sidecar"), last)); !strings.Contains(warnings.String(), "has a CA that this cluster does not use") {
		f.t.Errorf("the retired CA in --cacert causes the warning %q", warnings.String())
	}

	last.Leaf.NotAfter = time.Now()
	renews("when it has expired after the retirement", true)
}

// The client verifies the server before it sends anything.
func TestLogins_onlyToMembers(t *testing.T) {
	testcluster.RealTime(t, "needs an OIDC issuer")
	t.Parallel()

	f := &loginFixture{t: t, issuer: testissuer.New(t), Cluster: testcluster.Start(t, 1, testcluster.Options{Secure: true})}
	_, ca := f.Authorities()
	_, foreign := testcluster.Start(t, 1, testcluster.Options{Secure: true}).Authorities()
	caFile := f.file(string(certificate.EncodeCertificates(ca.Certificate())))

	for _, c := range []struct {
		name, host, want string
		ca               *certificate.Authority
		member           uint64
	}{
		{"a member", "127.0.0.1", "no response", ca, 1},
		{"a member of another cluster", "127.0.0.1", "current ca.pem", foreign, 1},
		{"another server of the cluster's CA", "127.0.0.1", "not a member", ca, 0},
		{"a member for another host", "db.example.com", "IP SANs", ca, 1},
	} {
		serverCert := testcluster.IssueCert(t, c.ca, certificate.Request{Profile: certificate.ProfileServer, CN: c.host, Hosts: []string{c.host}, Member: c.member})
		server, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{serverCert}, NextProtos: []string{joinwire.Protocol}})
		f.must(server, err)

		received := make(chan int, 1)
		go func() {
			defer close(received)
			if conn, err := server.Accept(); err == nil {
				defer conn.Close()
				n, _ := io.ReadFull(conn, make([]byte, 1))
				received <- n
			}
		}()

		to := loginOptions(caFile, server.Addr().String())
		to.CommandTimeout = 0
		_, err = to.Login(testContext(t), f.token("job"))
		server.Close()

		if sent := <-received > 0; sent != (c.name == "a member") || err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: sent is %v, and the error %v", c.name, sent, err)
		}
		if err != nil && c.ca == ca && strings.Contains(err.Error(), "--cacert") {
			t.Errorf("%s: the error blames the CA: %v", c.name, err)
		}
	}
}
