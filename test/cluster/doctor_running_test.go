package cluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// The doctor reports the cause of faults in a cluster that has already formed.
func TestDoctor_faultsOfACluster(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(map[bool]string{false: "plain", true: "secure"}[secure], func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3, testcluster.Options{Secure: secure})
				m1, m2, m3 := c.Members[0], c.Members[1], c.Members[2]

				wrongDir := m1.Config()
				wrongDir.DataDir = m2.Dir
				awaitFinding(t, wrongDir, "data-directory", "belongs to member m2", "start m1 with its own directory")

				emptyDir := m1.Config()
				emptyDir.DataDir = t.TempDir()
				check := "membership"
				words := `already started as "m1"`
				if secure { // the peers remember its previous certificate
					check = "members"
					words = "its data was lost"
				}
				awaitFinding(t, emptyDir, check, words, "conclave member readmit")

				c.CutOneWay(0, 2)
				awaitFinding(t, m2.Config(), "both-ways", "m1 cannot reach m3", m3.PeerURL, "firewalls")
				c.Heal()

				m3.Stop()
				awaitFinding(t, m1.Config(), "members", "m3", "connection refused", "start that member")

				cl := dialer(t, c)(m1.ClientURL)
				id := idOf(t, cl, m3)
				retryChange(t, "remove", func(ctx context.Context) error { return errorOf(cl.MemberRemove(ctx, id)) })
				awaitFinding(t, m3.Config(), "membership", "permanently removed", "conclave member add m3")

				m2.Stop()
				awaitFinding(t, m1.Config(), "leader", "no quorum: 1 of 2 voters are responding", "start m2")
			})
		})
	}
}

// awaitFinding reruns the doctor until a check reports the words, because members take a while to notice a fault.
func awaitFinding(t *testing.T, cfg daemon.Config, check string, words ...string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if hasFinding(runDoctor(t, cfg), check, words...) {
			return
		}
	}
	wantFinding(t, runDoctor(t, cfg), check, words...)
}

// The doctor recognizes the data directory of another cluster, even if its members have the
// same names.
func TestDoctor_directoryOfAnotherCluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		one := testcluster.Start(t, 1, testcluster.Options{})
		two := testcluster.Start(t, 1, testcluster.Options{})
		cfg := two.Members[0].Config()
		cfg.DataDir = one.Members[0].Dir
		awaitFinding(t, cfg, "membership", "belongs to cluster", "specify this member's own directory")
	})
}
