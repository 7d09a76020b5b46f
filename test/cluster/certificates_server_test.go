package cluster_test

import (
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// Clients reach a member by names that only its operator knows, such as a load balancer's. A restart with other
// names reissues the certificate.
func TestServerCertHosts(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		name := "lb.example.com"
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) {
			cfg.ServerCertHosts = []string{name, "192.0.2.1"}
		}})
		m := c.Members[0]

		handshake := func(as string) error {
			config := c.ClientTLS("alice")
			config.ServerName = as
			conn, err := testcluster.DialTLS(t, daemon.MustParseURLs(m.ClientURL)[0].Host, config)
			if err == nil {
				err = conn.Close()
			}
			return err
		}

		for _, as := range []string{name, "192.0.2.1"} {
			if err := handshake(as); err != nil {
				t.Errorf("%s: %v", as, err)
			}
		}

		name = "other.example.com"
		m.Stop()
		launchAll(m)
		testkit.UntilNoError(t, time.Minute, "the new name after the restart", func() error { return handshake(name) })
	})
}
