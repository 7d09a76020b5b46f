package cluster_test

import (
	"crypto/tls"
	"slices"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// A locked-out client is named in the status and in a metric, until ten minutes after its last attempt.
func TestStatus_lockedOutClients(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
		m := c.Members[0]
		root := secureClient(t, c, "root")

		expect := func(want ...string) {
			t.Helper()
			status := overviewFor(t, root).Status

			var got []string
			for _, trouble := range status.ClientTrouble {
				got = append(got, trouble.Code+" "+trouble.Clients[0].User)
			}
			if status.Health != doctor.Healthy || !slices.Equal(got, want) {
				t.Errorf("the status is %s with %q, want %q", status.Health, got, want)
			}

			scraper := testcluster.HTTPClient(t, c.ClientTLS("root"))
			if n := metricSumBy(t, scraper, m, "conclave_client_certificate_rejected"); int(n) != len(want) {
				t.Errorf("the metric names %v clients, want %q", n, want)
			}
		}

		_, ca := c.Authorities()
		web := c.ClientTLS("web")
		web.Certificates[0] = testcluster.IssueCert(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: "web", Lifetime: time.Minute})

		alice := c.ClientTLS("alice")
		revocation := &conclavepb.RevokeRequest{Certificate: alice.Certificates[0].Certificate[0]}
		_, err := conclavepb.NewPKIClient(root.ActiveConnection()).Revoke(testContext(t), revocation)
		testkit.Must(t, err)

		time.Sleep(2 * time.Minute)
		for _, client := range []*tls.Config{web, alice} {
			if handshakeAgain(t, daemon.MustParseURLs(m.ClientURL)[0].Host, client) == nil {
				t.Fatal("an invalid certificate was accepted")
			}
		}

		time.Sleep(9 * time.Minute)
		expect("lockout-expired web", "lockout-revoked alice")

		time.Sleep(2 * time.Minute)
		expect()
	})
}
