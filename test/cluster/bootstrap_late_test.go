package cluster_test

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// withAndWithoutRestart runs a test twice. In one run, maybeRestart restarts members, and in the other it does nothing.
func withAndWithoutRestart(t *testing.T, test func(t *testing.T, maybeRestart func(...*testcluster.Member))) {
	restart := func(members ...*testcluster.Member) {
		for _, m := range members {
			m.Stop()
		}
		launchAll(members...)
	}

	for name, maybeRestart := range map[string]func(...*testcluster.Member){
		"first run":       func(...*testcluster.Member) {},
		"after a restart": restart,
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) { test(t, maybeRestart) })
		})
	}
}

// wantJoinsLate starts the last initial member of a running cluster.
func wantJoinsLate(t *testing.T, c *testcluster.Cluster, late *testcluster.Member) {
	t.Helper()
	want := incarnationOf(t, c, c.Members[0])

	launchAll(late)
	putThrough(t, memberClient(t, c, late), "late", "value")
	awaitEqualHistory(t, c)
	if got := incarnationOf(t, c, late); got != want {
		t.Errorf("%s has the incarnation ID %s, want %s", late.Name, got, want)
	}
}

// Two of three initial members have checksums, privileges and revocation. The third gets all of that when it joins.
func TestLateFounder_delaysNoFeature(t *testing.T) {
	withAndWithoutRestart(t, func(t *testing.T, maybeRestart func(...*testcluster.Member)) {
		c := testcluster.New(t, 3, testcluster.Options{Secure: true})
		early, late := c.Members[:2], c.Members[2]
		launchAll(early...)

		admin := memberClient(t, c, early[0])
		_, err := admin.RoleAdd(testContext(t), "savers")
		testkit.Must(t, err)
		grant := &conclavepb.GrantRightRequest{Role: "savers", Right: "backup"}
		_, err = conclavepb.NewAccessClient(admin.ActiveConnection()).GrantRight(testContext(t), grant)
		testkit.Must(t, err)

		mallory := c.ClientTLS("mallory")
		revocation := &conclavepb.RevokeRequest{Certificate: mallory.Certificates[0].Certificate[0]}
		_, err = conclavepb.NewPKIClient(admin.ActiveConnection()).Revoke(testContext(t), revocation)
		testkit.Must(t, err)

		wantFeatures := func(m *testcluster.Member) {
			t.Helper()
			cli := memberClient(t, c, m)
			putThrough(t, cli, "k", "v") // the member has then applied the revocation
			if report := integrityOf(t, cli); !report.GetChecksums() {
				t.Errorf("%s has no checksums: %v", m.Name, report)
			}

			response, err := testcluster.HTTPClient(t, mallory).Get(m.ClientURL + "/version")
			if err == nil {
				response.Body.Close()
			}
			if err == nil || !strings.Contains(err.Error(), "tls: bad certificate") {
				t.Errorf("%s does not reject the revoked certificate: %v", m.Name, err)
			}
		}
		for _, m := range early {
			wantFeatures(m)
		}

		maybeRestart(early...)
		wantJoinsLate(t, c, late)
		wantFeatures(late)
	})
}

// A member that has lost its data directory does not pass for the one that has never started, before or after
// that one has joined.
func TestLateFounder_wipedMemberIsRefused(t *testing.T) {
	for name, joined := range map[string]bool{"an early member": false, "the late member": true} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutRestart(t, func(t *testing.T, maybeRestart func(...*testcluster.Member)) {
				c := testcluster.New(t, 3, testcluster.Options{})
				early, late := c.Members[:2], c.Members[2]
				launchAll(early...)
				putThrough(t, client(t, early[0].ClientURL), "k", "v")

				wiped := early[1]
				if joined {
					wantJoinsLate(t, c, late)
					wiped = late
				}
				maybeRestart(early...)

				destroy(t, wiped)
				wiped.Launch()
				wantNoCluster(t, wiped, "conclave member readmit")
			})
		})
	}
}

// Two hosts are restored while the third is down. Its former member has the same ID as the one that the restored
// cluster expects, and a longer log.
func TestLateFounder_afterRestore(t *testing.T) {
	withAndWithoutRestart(t, func(t *testing.T, maybeRestart func(...*testcluster.Member)) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		early, late := c.Members[:2], c.Members[2]
		cli := client(t, early[0].ClientURL)
		putThrough(t, cli, "k", "saved")
		file := saveSnapshot(t, cli)
		for range 50 {
			putThrough(t, cli, "k", "discarded")
		}
		reusedID := late.Daemon.ID()

		c.Stop()
		for _, m := range early {
			destroy(t, m)
			restore(t, m, file, 0)
		}
		launchAll(early...)
		maybeRestart(early...)

		wantRestored := func(m *testcluster.Member) {
			t.Helper()
			cli := client(t, m.ClientURL)
			got, err := cli.Get(testContext(t), "k")
			if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "saved" {
				t.Errorf("%s: got %v, %v", m.Name, got, err)
			}
			putThrough(t, cli, "since", "value")
		}

		late.Launch()
		wantNoCluster(t, late, "was restored or formed again")
		for _, m := range early {
			wantRestored(m)
		}

		// A snapshot has no checksums, and all voters compare their data before they add them.
		cli = client(t, early[0].ClientURL)
		testkit.Until(t, "the reason for the missing checksums", func() bool {
			return strings.Contains(integrityOf(t, cli).GetChecksumsPending(), "all voters must compare their data")
		})

		destroy(t, late)
		restore(t, late, file, 0)
		wantJoinsLate(t, c, late)
		wantRestored(late)
		testkit.Until(t, "checksums", func() bool { return integrityOf(t, cli).GetChecksums() })
		if id := late.Daemon.ID(); id != reusedID {
			t.Errorf("the restored member has the ID %x, so the ID %x was not reused", id, reusedID)
		}
	})
}
