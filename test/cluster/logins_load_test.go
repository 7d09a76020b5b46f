//go:build interop

package cluster_test

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	oidclogin "github.com/conclave-kv/conclave/client/login"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/filetls"
	"github.com/conclave-kv/conclave/test/testissuer"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	loginPods  = flag.Int("pods", 0, "number of pods that TestLogins_manyPods logs in; 0 skips it")
	loginFlood = flag.Int("flood", 0, "number of connections on which TestLogins_flood sends bad tokens; 0 skips it")
)

// loginGroup is three member processes with loginUsers, and a rule for each of some subjects.
type loginGroup struct {
	*group
	issuer *testissuer.Issuer
	pki    conclavepb.PKIClient
	target oidclogin.Cluster

	rotations uint64
}

func startLoginGroup(t *testing.T, subjects ...string) *loginGroup {
	t.Helper()
	g := &loginGroup{group: newGroup(t, 3, true), issuer: testissuer.New(t)}
	users := strings.Replace(loginUsers, "users:\n", "users:\n  - {name: admin, certificate: true, roles: [root]}\n", 1)
	g.Launch("--first-state", writeFile(t, filepath.Join(g.Dir, "users.yaml"), users), "--audit-log", "audit.log", "--audit-level", "writes")
	g.AwaitReady()
	g.pki = conclavepb.NewPKIClient(g.Client().ActiveConnection())
	g.target = loginOptions(filepath.Join(g.Certificate(), "ca.pem"), g.ClientConfig().Endpoints...)
	g.target.CommandTimeout = 5 * time.Second // the default
	for _, subject := range subjects {
		g.setRule(loginRule(g.issuer, subject))
	}
	return g
}

func (g *loginGroup) setRule(rule *conclavepb.LoginRule) {
	g.T.Helper()
	testkit.UntilNoError(g.T, time.Minute, "a login rule", func() error {
		_, err := g.pki.SetLoginRule(g.T.Context(), &conclavepb.SetLoginRuleRequest{Rule: rule})
		return err
	})
}

// logIn logs in with a new token of a pod.
func (g *loginGroup) logIn(subject string, pod int) (*oidclogin.Certificate, error) {
	token := g.issuer.Token(map[string]any{"sub": subject, "kubernetes.io": map[string]any{
		"namespace": "prod", "serviceaccount": map[string]any{"name": subject},
		"pod": map[string]any{"name": fmt.Sprintf("%s-7d9f8b6c5-%05d", subject, pod), "uid": fmt.Sprintf("%036d", pod)},
	}})
	file := filepath.Join(g.Dir, fmt.Sprint(subject, pod, ".jwt"))
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		return nil, err
	}
	defer os.Remove(file)
	return g.target.Login(g.T.Context(), oidclogin.Source{File: file})
}

// timed runs a step that must succeed, and logs its duration.
func (g *loginGroup) timed(name string, step func() error) time.Duration {
	g.T.Helper()
	began := time.Now()
	if err := step(); err != nil {
		g.T.Fatalf("%s: %v", name, err)
	}
	took := time.Since(began)
	load, _ := os.ReadFile("/proc/loadavg")
	g.T.Logf("%s: %v (load average %.4s)", name, took.Round(time.Millisecond), load)
	return took
}

// command is timed for a command of root, and returns its output.
func (g *loginGroup) command(args ...string) (out string) {
	g.T.Helper()
	g.timed(strings.Join(args, " "), func() (err error) {
		out, err = g.Members[0].Ctl(conclave, args...)
		return err
	})
	return out
}

// logInPods logs in the pods from first to end, 32 at a time, and returns their certificates.
func (g *loginGroup) logInPods(first, end int, subject func(pod int) string) []*oidclogin.Certificate {
	g.T.Helper()
	certs := make([]*oidclogin.Certificate, end-first)
	errs := make([]error, 32)
	g.timed(fmt.Sprintf("pods %d to %d", first+1, end), func() error {
		var workers sync.WaitGroup
		for w := range errs {
			workers.Go(func() {
				for pod := first + w; pod < end && errs[w] == nil; pod += len(errs) {
					certs[pod-first], errs[w] = g.logIn(subject(pod), pod)
				}
			})
		}
		workers.Wait()
		return errors.Join(errs...)
	})
	return certs
}

// inventory logs the size of the inventory, and returns the serial numbers of the unrevoked logins.
func (g *loginGroup) inventory() map[string]bool {
	g.T.Helper()
	list, err := g.pki.List(g.T.Context(), &conclavepb.ListRequest{}, grpc.MaxCallRecvMsgSize(1<<30))
	if err != nil {
		g.T.Fatal(err)
	}
	valid := map[string]bool{}
	for _, c := range list.GetCertificates() {
		if c.GetLoginRule() != "" && c.GetRevoked() == 0 {
			valid[c.GetSerial()] = true
		}
	}
	g.T.Logf("the inventory has %d records, of which %d are valid logins; its list has %d bytes", len(list.GetCertificates()), len(valid), proto.Size(list))
	return valid
}

func TestLogins_manyPods(t *testing.T) {
	if *loginPods == 0 {
		testkit.SkipForSuite(t, "logins", "takes minutes")
	}

	subjects := []string{"web", "worker", "cron", "proxy"}
	g := startLoginGroup(t, subjects...)
	pods := *loginPods
	term := g.term()
	cpu := g.cpuTime()

	var certs []*oidclogin.Certificate
	g.timed("all pods", func() error {
		for part := range 5 { // shows whether the cost grows with the inventory
			certs = append(certs, g.logInPods(pods*part/5, pods*(part+1)/5, func(pod int) string { return subjects[pod%len(subjects)] })...)
			t.Logf("the members have used %v of CPU time", g.cpuTime()-cpu)
		}
		return nil
	})
	if valid := g.inventory(); len(valid) != pods {
		t.Fatalf("%d of %d certificates are valid", len(valid), pods)
	}
	t.Logf("the database has %d bytes", g.databaseSize())

	// One pod in a crash loop fills its rule, which has room for 50 more. It must not lock out the others.
	full := loginRule(g.issuer, "batch")
	full.MaxCertificates = 150
	g.setRule(full)
	certs = append(certs, g.logInPods(0, 100, func(int) string { return "batch" })...)
	g.timed("300 logins of one pod under a full rule", func() (err error) {
		for i := 0; i < 300 && err == nil; i++ {
			_, err = g.logIn("batch", 100)
		}
		return err
	})
	certs = append(certs, g.logInPods(101, 121, func(int) string { return "batch" })...)

	valid := g.inventory()
	if lost := slices.DeleteFunc(certs, func(c *oidclogin.Certificate) bool { return valid[c.Leaf.SerialNumber.Text(16)] }); len(lost) > 0 || len(valid) != pods+150 {
		t.Errorf("after the crash loop, %d pods have lost their certificate, and %d are valid", len(lost), len(valid))
	}

	if n := strings.Count(g.command("cert", "list"), "by login rule"); n != pods+150 {
		t.Errorf("cert list shows %d logins", n)
	}
	wantContains(t, "the removal", g.command("login-rule", "remove", "web"), fmt.Sprintf("revoked %d certificates", (pods+3)/4))
	g.command("cert", "issue", "app", "--out", "app")
	g.command("cert", "crl")
	g.inventory()
	if now := g.term(); now != term {
		t.Errorf("the term rose from %d to %d", term, now)
	}
}

// cpuTime returns the CPU time of all members. Unlike a duration, it hardly depends on other processes.
func (g *loginGroup) cpuTime() (sum time.Duration) {
	for _, m := range g.Members {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", m.Proc.Pid()))
		if fields := strings.Fields(string(stat)); len(fields) > 14 {
			// These fields are utime and stime, in clock ticks of 10 ms.
			user, _ := strconv.Atoi(fields[13])
			system, _ := strconv.Atoi(fields[14])
			sum += time.Duration(user+system) * 10 * time.Millisecond
		}
	}
	return sum
}

func (g *loginGroup) term() uint64 { return g.status().RaftTerm }

func (g *loginGroup) databaseSize() int64 { return g.status().DbSizeInUse }

func (g *loginGroup) status() *clientv3.StatusResponse {
	g.T.Helper()
	status, err := g.Members[0].Client().Status(g.T.Context(), g.Members[0].ClientURL())
	if err != nil {
		g.T.Fatal(err)
	}
	return status
}

// badTokens returns tokens that the rule of the subject web must refuse.
func (g *loginGroup) badTokens() []string {
	claims := jwt.MapClaims{"iss": g.issuer.URL, "aud": testissuer.Audience, "sub": "web", "exp": time.Now().Add(time.Hour).Unix()}
	unsigned, _ := jwt.NewWithClaims(jwt.SigningMethodNone, claims).SignedString(jwt.UnsafeAllowNoneSignatureType)
	symmetric, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(g.issuer.CA))
	good := g.issuer.Token(claims)
	return []string{
		unsigned, symmetric, strings.Repeat("a", 17<<10),
		testissuer.New(g.T).Token(claims),                                     // an unknown key
		good[:strings.LastIndex(good, ".")+1] + strings.Repeat("B", 85) + "A", // a wrong signature
		g.issuer.Token(map[string]any{"sub": "web", "exp": 1}),
		g.issuer.Token(map[string]any{"sub": 7}),
		g.issuer.Token(nil),
	}
}

// flood sends bad tokens to all members until stop is called.
func (g *loginGroup) flood(connections int) (refused *atomic.Int64, stop func()) {
	config, err := filetls.ClientFiles{CACert: g.target.TLS.Cacert}.Config()
	if err != nil {
		g.T.Fatal(err)
	}
	config.CurvePreferences = []tls.CurveID{tls.X25519} // leaves more of the CPU to the members

	ctx, cancel := context.WithCancel(g.T.Context())
	tokens := g.badTokens()
	refused = new(atomic.Int64)

	var workers sync.WaitGroup
	for w := range connections {
		workers.Go(func() {
			for i := w; ctx.Err() == nil; i++ {
				resp := new(conclavepb.JoinResponse)
				err := joinwire.Exchange(ctx, g.target.Dial, g.target.Endpoints[w%3], config, &conclavepb.JoinRequest{IdToken: tokens[i%len(tokens)]}, resp)
				if err == nil && resp.GetRefusal() == "" {
					g.T.Errorf("bad token %d is accepted", i%len(tokens))
				} else if err == nil {
					refused.Add(1)
				}
			}
		})
	}
	return refused, func() { cancel(); workers.Wait() }
}

// renewMembers rotates the CAs, and waits until each member has recorded its new certificate.
func (g *loginGroup) renewMembers() error {
	if _, err := g.pki.RotateCA(g.T.Context(), &conclavepb.RotateCARequest{}); err != nil {
		return err
	}
	g.rotations++
	return testproc.Poll(time.Minute, func() error {
		trust, err := g.pki.Trust(g.T.Context(), &conclavepb.TrustRequest{})
		if err == nil && slices.ContainsFunc(trust.GetMembers(), func(m *conclavepb.MemberTrust) bool { return m.GetGeneration() <= g.rotations }) {
			err = fmt.Errorf("a member has an old certificate: %v", trust.GetMembers())
		}
		return err
	})
}

func TestLogins_flood(t *testing.T) {
	if *loginFlood == 0 {
		testkit.SkipForSuite(t, "logins", "uses all processors")
	}

	g := startLoginGroup(t, "web")
	term := g.term()
	cl := g.Client()
	tenWrites := func() (err error) {
		for i := 0; i < 10 && err == nil; i++ {
			_, err = cl.Put(t.Context(), "k", "v")
		}
		return err
	}

	for range 3 {
		g.timed("ten writes, without a flood", tenWrites)
		g.timed("all members renew, without a flood", g.renewMembers)
	}

	began := time.Now()
	refused, stop := g.flood(*loginFlood)
	defer stop()
	for pod := range 3 {
		target := refused.Load() + int64(*loginFlood)*3
		testkit.Until(t, "the flood", func() bool { return refused.Load() > target })
		// The flood takes the CPU from all processes. A renewal needs a few requests, and must not wait for more.
		writes := g.timed("ten writes, during the flood", tenWrites)
		if took := g.timed("all members renew, during the flood", g.renewMembers); took > time.Second+2*writes {
			t.Errorf("the renewal took %v", took)
		}
		g.timed("a good login", func() error { _, err := g.logIn("web", pod); return err })
	}

	joiner := g.Add()
	g.Members[0].Retry("", conclave, "member", "add", joiner.Name, "--learner", "--peer-urls", joiner.PeerURL(), "--join-token", "member.token")
	g.timed("a member's join token", func() error {
		token, err := pki.LoadJoinToken(filepath.Join(g.Dir, "member.token"))
		if err == nil {
			_, err = pki.JoinRequest{Token: token}.JoinAsMember(t.Context(), joiner.DataDir)
		}
		return err
	})

	took := time.Since(began)
	fetches := g.issuer.Fetches.Load()
	t.Logf("%d bad tokens were refused in %v, with %d requests for the issuer's keys", refused.Load(), took.Round(time.Millisecond), fetches)
	// Each of the three members may fetch the keys once every ten seconds.
	if limit := 3 * (1 + int64(took/(10*time.Second))); fetches > limit {
		t.Errorf("the members fetched the keys more than %d times", limit)
	}
	if now := g.term(); now != term {
		t.Errorf("the term rose from %d to %d", term, now)
	}
}
