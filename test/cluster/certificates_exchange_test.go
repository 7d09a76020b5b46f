package cluster_test

import (
	"crypto/tls"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// Both ports prefer the hybrid post-quantum key exchange, and still accept a client that lacks it.
func TestTLS_keyExchange(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
		m := c.Members[0]

		for _, url := range []string{m.ClientURL, m.PeerURL} {
			for want, offered := range map[tls.CurveID][]tls.CurveID{
				tls.X25519MLKEM768: nil, // Go's defaults, as members and commands use them
				tls.X25519:         {tls.X25519},
			} {
				config := c.ClientTLS("alice")
				config.CurvePreferences = offered
				config.InsecureSkipVerify = true // the peer port has another CA, and the key exchange precedes the certificates
				conn, err := testcluster.DialTLS(t, daemon.MustParseURLs(url)[0].Host, config)
				testkit.Must(t, err)

				if got := conn.ConnectionState().CurveID; got != want {
					t.Errorf("%s: the key exchange is %v, want %v", url, got, want)
				}
				conn.Close()
			}
		}
	})
}
