package cluster_test

import (
	"crypto/tls"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// The attacks on permissions fail with signed tokens, too.
func TestAdvisories_withSignedTokens(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		key := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(key, []byte("a secret of some length"), 0o600); err != nil {
			t.Fatal(err)
		}
		a := newAdvisoryFixture(t, "jwt,sign-method=HS256,priv-key="+key)
		if token := login(t, a.conn("nobody"), "alice"); strings.Count(token, ".") != 2 {
			t.Fatalf("%s is not signed", token)
		}
		for _, attack := range []func(*advisoryFixture){nestedTransaction, leaseInTransaction, leaseTimeToLive, callsWithoutAuthentication, openEndedWatch, prevKVInTransaction} {
			attack(a)
		}
	})
}

// A web page makes its own host name resolve to the member, so that the browser treats both as
// the same origin.
func TestCVE20181099_dnsRebinding(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		url := c.Members[0].ClientURL

		for _, headers := range []map[string]string{
			{"Origin": "http://evil.example", "Content-Type": "application/json", "Sec-Fetch-Site": "same-origin"},
			{"Origin": "http://evil.example", "Content-Type": "application/json"},
			{"User-Agent": "Mozilla/5.0", "Content-Type": "application/json"},
			{"Origin": "http://evil.example", "Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="},
		} {
			method := http.MethodPost
			if headers["Upgrade"] != "" {
				method = http.MethodGet
			}
			req, err := http.NewRequestWithContext(testContext(t), method, url+"/v3/kv/put", strings.NewReader(putA))
			if err != nil {
				t.Fatal(err)
			}
			req.Host = "evil.example"
			for name, value := range headers {
				req.Header.Set(name, value)
			}

			resp, err := testcluster.HTTPClient(t, nil).Do(req)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			if resp.StatusCode != http.StatusMisdirectedRequest {
				t.Errorf("%v: %s", headers, resp.Status)
			}
		}

		if r, err := client(t, url).Get(testContext(t), "a/1"); err != nil || len(r.Kvs) != 0 {
			t.Errorf("the page's write was not blocked: %v, %v", r, err)
		}
	})
}

// Ciphers without forward secrecy or authenticated encryption were on by default.
func TestGHSA5x4gq5rc36jp_weakCiphers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
		m := c.Members[0]
		withSuites := func(suites ...uint16) *tls.Config {
			cfg := withMaxVersion(c.ClientTLS("root"), tls.VersionTLS12)
			cfg.CipherSuites = suites
			return cfg
		}

		if status, err := probeVersion(t, m.ClientURL, withSuites(tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256)); status != http.StatusOK {
			t.Errorf("a strong cipher: %d, %v", status, err)
		}

		weak := []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, tls.TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA}
		for _, s := range tls.InsecureCipherSuites() {
			weak = append(weak, s.ID)
		}
		for _, suite := range weak {
			if status, err := probeVersion(t, m.ClientURL, withSuites(suite)); err == nil {
				t.Errorf("%s: served with status %d", tls.CipherSuiteName(suite), status)
			}
		}
	})
}

// Passwords could be read on debug pages (CVE-2021-28235) and in logs (GHSA-528j-9r78-wffx), tokens in logs (PR
// 20941, PR 21993). They must not appear in any log line, page or file, including the raft log.
func TestCVE202128235_passwordsAreNowhere(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var log testkit.Buffer
		c := testcluster.Start(t, 1, testcluster.Options{Log: &log, Configure: func(_ int, cfg *daemon.Config) {
			cfg.EnablePprof = true
			cfg.LogLevel = "debug"
		}})
		url := c.Members[0].ClientURL
		conn := dialGRPC(t, url)
		cl := pb.NewAuthClient(conn)
		setUpUsers(t, client(t, url))

		secrets := []string{"first-secret-of-eve", "second-secret-of-eve", "wrong-secret-of-eve"}
		root := withToken(testContext(t), login(t, conn, "root"))
		if _, err := cl.UserAdd(root, &pb.AuthUserAddRequest{Name: "eve", Password: secrets[0]}); err != nil {
			t.Fatal(err)
		}
		if _, err := cl.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "eve", Password: secrets[1]}); err != nil {
			t.Fatal(err)
		}

		if _, err := cl.Authenticate(testContext(t), &pb.AuthenticateRequest{Name: "eve", Password: secrets[2]}); err == nil {
			t.Fatal("a wrong password was accepted")
		}
		resp, err := cl.Authenticate(testContext(t), &pb.AuthenticateRequest{Name: "eve", Password: secrets[1]})
		if err != nil {
			t.Fatal(err)
		}
		secrets = append(secrets, resp.Token)
		_, _ = cl.UserList(withToken(testContext(t), resp.Token), &pb.AuthUserListRequest{})
		_, _ = cl.UserList(withToken(testContext(t), "x"+resp.Token), &pb.AuthUserListRequest{})

		checkNoSecrets := func(where, text string) {
			t.Helper()
			for _, s := range secrets {
				if strings.Contains(text, s) {
					t.Errorf("%q is in %s", s, where)
				}
			}
		}

		for _, page := range []string{"/debug/vars", "/debug/requests", "/debug/events", "/debug/pprof/goroutine?debug=2", "/debug/pprof/cmdline", "/metrics"} {
			pageResp, err := testcluster.HTTPClient(t, nil).Get(url + page)
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(pageResp.Body)
			if err != nil {
				t.Fatal(err)
			}
			_ = pageResp.Body.Close()
			checkNoSecrets(page, string(text))
		}

		c.Stop()
		if !strings.Contains(log.String(), "request stats") || !strings.Contains(log.String(), "authentication failed") {
			t.Error("the log does not record the requests")
		}
		checkNoSecrets("the log", log.String())

		files := 0
		err = filepath.WalkDir(c.Members[0].Dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			files++
			text, err := os.ReadFile(path)
			checkNoSecrets(path, string(text))
			return err
		})
		if err != nil || files < 4 {
			t.Error(files, err)
		}
	})
}
