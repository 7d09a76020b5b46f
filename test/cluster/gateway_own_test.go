package cluster_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// ownRoutes maps conclave's own routes to the status that a user without permissions gets. An empty request to
// them changes nothing.
var ownRoutes = map[string]int{
	"access/check": http.StatusOK, "access/list": http.StatusForbidden, "access/watches": http.StatusForbidden, "access/apply": http.StatusForbidden,
	"access/empty-passwords": http.StatusForbidden, "access/explain": http.StatusForbidden,
	"access/grant-right": http.StatusForbidden, "access/revoke-right": http.StatusForbidden, "access/preview": http.StatusForbidden,
	"audit/anchors": http.StatusForbidden, "audit/records": http.StatusForbidden, "audit/search": http.StatusForbidden, "ca/status": http.StatusForbidden, "ca/retire": http.StatusForbidden,
	"certificates/list": http.StatusForbidden, "certificates/issue": http.StatusForbidden, "certificates/revoke": http.StatusForbidden,
	"certificates/revocation-list": http.StatusOK, "debug/raft": http.StatusOK, "overview/show": http.StatusOK,
	"join-tokens/list": http.StatusForbidden, "join-tokens/create": http.StatusForbidden, "join-tokens/revoke": http.StatusForbidden,
	"shares/set-limit": http.StatusForbidden, "shares/remove-limit": http.StatusForbidden, "shares/list-limits": http.StatusForbidden, "shares/usage": http.StatusForbidden,
	"upgrade/status": http.StatusOK, "upgrade/finish": http.StatusForbidden, "timeline/lookup": http.StatusOK,
}

// Each route enforces the access rule of its gRPC method.
func TestGateway_ownRoutesKeepRules(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ports := testkit.Ports(t, 2)
		plain := "http://127.0.0.1:" + ports[0]
		console := "https://127.0.0.1:" + ports[1]
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) {
			cfg.ListenClientURLs = append(cfg.ListenClientURLs, daemon.MustParseURLs(plain)...)
			cfg.EnableConsole = true
			cfg.ListenConsoleURLs = daemon.MustParseURLs(console)
		}})
		setUpUsers(t, secureClient(t, c, "root"))
		url := c.Members[0].ClientURL

		for route, want := range ownRoutes {
			if code, out := post(t, c.ClientTLS("poor"), url, "/v3/conclave/"+route, "", "{}"); code != want {
				t.Errorf("%s as a user without permissions: %d %s, want %d", route, code, out, want)
			}
		}

		code, out := post(t, c.ClientTLS("root"), url, "/v3/conclave/certificates/list", "", "{}")
		var list struct {
			Certificates []struct{ Serial, Subject string }
		}
		if err := json.Unmarshal([]byte(out), &list); code != http.StatusOK || err != nil || len(list.Certificates) == 0 {
			t.Errorf("the inventory as root: %d %s", code, out)
		}

		const alice = `{"name":"alice","password":true,"roles":["a"]}`
		const a = `{"name":"a","permissions":[{"key":"YS8=","range_end":"YTA=","read":true,"write":true},{"key":"c2hhcmVk","read":true}]}`
		if code, out := post(t, c.ClientTLS("root"), url, "/v3/conclave/access/list", "", "{}"); code != http.StatusOK || !strings.Contains(out, alice) || !strings.Contains(out, a) {
			t.Errorf("users and roles as root: %d %s", code, out)
		}

		signIn := func(user string) string {
			_, body := post(t, nil, plain, "/v3/auth/authenticate", "", `{"name":"`+user+`","password":"`+user+`"}`)
			_, token, _ := strings.Cut(body, `"token":"`)
			token, _, _ = strings.Cut(token, `"`)
			return token
		}
		token := signIn("root")
		if code, out := post(t, nil, plain, "/v3/auth/user/list", token, "{}"); code != http.StatusOK {
			t.Fatalf("users with a token over plaintext: %d %s", code, out)
		}

		for _, route := range []string{"certificates/list", "ca/status", "join-tokens/list", "certificates/revocation-list"} {
			if code, out := post(t, nil, plain, "/v3/conclave/"+route, token, "{}"); code != http.StatusForbidden || !strings.Contains(out, "TLS") {
				t.Errorf("%s over plaintext: %d %s", route, code, out)
			}
		}

		// Over TLS, a password grants the same access as a certificate.
		withoutCert := c.ClientTLS("root")
		withoutCert.Certificates = nil
		for user, want := range map[string]int{"root": http.StatusOK, "poor": http.StatusForbidden} {
			if code, out := post(t, withoutCert, console, "/v3/conclave/certificates/list", signIn(user), "{}"); code != want {
				t.Errorf("the inventory as %s, with a token and no certificate: %d %s", user, code, out)
			}
		}
		if code, out := post(t, withoutCert, console, "/v3/conclave/certificates/list", "", "{}"); code == http.StatusOK {
			t.Errorf("the inventory as an anonymous client: %s", out)
		}

		for _, route := range []string{"ca/rotate", "secret/rotate", "certificates/rotate", "certificates/evict"} {
			if code, out := post(t, c.ClientTLS("root"), url, "/v3/conclave/"+route, "", "{}"); code != http.StatusNotFound {
				t.Errorf("%s: %d %s", route, code, out)
			}
		}
	})
}

// Root can read a member's audit log through that member. If it has none, the error says so.
func TestGateway_auditRecords(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, _ := startAudited(t, 1, "writes", testcluster.Options{})
		url := c.Members[0].ClientURL
		for _, key := range []string{"a", "b"} {
			putThrough(t, client(t, url), key, "v")
		}

		for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
			code, out := post(t, nil, url, "/v3/conclave/audit/records", "", `{"key":"`+b64("a")+`","method":"KV/Put"}`)
			var found struct{ Records []string }
			if err := json.Unmarshal([]byte(out), &found); code != http.StatusOK || err != nil {
				t.Fatal(code, out)
			}
			if len(found.Records) == 1 && strings.Contains(found.Records[0], `"key":"`+b64("a")+`"`) {
				break
			}
			if time.Now().After(deadline) {
				t.Fatal(out)
			}
		}

		unaudited := testcluster.Start(t, 1, testcluster.Options{})
		if code, out := post(t, nil, unaudited.Members[0].ClientURL, "/v3/conclave/audit/records", "", "{}"); code != http.StatusBadRequest || !strings.Contains(out, "--audit-log") {
			t.Errorf("without an audit log: %d %s", code, out)
		}
	})
}
