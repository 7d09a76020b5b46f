package cluster_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// People can log in with name and password at a separate port, although the client port
// requires certificates.
func TestConsole_passwordWithoutCertificate(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		console := "https://127.0.0.1:" + testkit.Ports(t, 1)[0]
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) {
			cfg.ListenConsoleURLs = daemon.MustParseURLs(console)
		}})

		noClientCert := c.ClientTLS("root").Clone()
		noClientCert.Certificates = nil
		noClientCert.GetClientCertificate = nil
		if code, out := post(t, noClientCert, console, "/v3/kv/range", "", `{"key":"YQ=="}`); code != http.StatusForbidden || !strings.Contains(out, "conclave auth enable") {
			t.Errorf("without authentication: %d %s", code, out)
		}

		setUpUsers(t, secureClient(t, c, "root"))
		if code, out := post(t, noClientCert, console, "/v3/conclave/overview/show", "", "{}"); code == http.StatusOK {
			t.Errorf("an anonymous client got the member list: %s", out)
		}

		code, loginBody := post(t, noClientCert, console, "/v3/auth/authenticate", "", `{"name":"root","password":"root"}`)
		var login struct{ Token string }
		if err := json.Unmarshal([]byte(loginBody), &login); err != nil || login.Token == "" {
			t.Fatalf("sign in: %d %s", code, loginBody)
		}
		if code, out := post(t, noClientCert, console, "/v3/auth/user/list", login.Token, "{}"); code != http.StatusOK {
			t.Errorf("users as root: %d %s", code, out)
		}
	})
}

// The overview reports the state of all members, even if one is down.
func TestConsole_overviewReportsLostMember(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})

		type overview struct {
			Members []struct {
				Name, Error string
				Figures     struct {
					Version string
					Ends    string `json:"certificate_ends"`
				}
			}
			Findings []struct {
				State    string
				Problems []string
			}
		}

		show := func() (o overview) {
			code, out := post(t, c.ClientTLS("root"), c.Members[0].ClientURL, "/v3/conclave/overview/show", "", "{}")
			if err := json.Unmarshal([]byte(out), &o); code != http.StatusOK || err != nil {
				t.Fatalf("%d %s: %v", code, out, err)
			}
			return o
		}

		o := show()
		if len(o.Members) != 3 {
			t.Fatalf("members: %+v", o.Members)
		}
		testkit.UntilNoError(t, time.Minute, "the stats of all members", func() error {
			for _, m := range show().Members {
				if m.Error != "" || m.Figures.Version == "" || m.Figures.Ends == "" {
					return fmt.Errorf("%+v", m)
				}
			}
			return nil
		})

		c.Members[2].Stop()
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
			o = show()
			unreachable := 0
			hintShown := false
			for _, m := range o.Members {
				if m.Error != "" {
					unreachable++
				}
			}
			for _, f := range o.Findings {
				hintShown = hintShown || strings.Contains(strings.Join(f.Problems, "\n"), "start that member if it is stopped")
			}

			if unreachable == 1 && hintShown {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("the overview does not report the stopped member: %+v", o)
			}
		}
	})
}
