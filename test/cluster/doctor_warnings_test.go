package cluster_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func noticesOf(results []doctor.Result) []health.Condition {
	return results[slices.IndexFunc(results, func(r doctor.Result) bool { return r.Check == "notices" })].Conditions
}

func TestDoctor_warnsOfASharedHostKey(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		key := filepath.Join(t.TempDir(), "host.key")
		c := testcluster.New(t, 3, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) { cfg.HostKeyFile = key }})
		c.Members[2].PeerURL = strings.Replace(c.Members[2].PeerURL, "127.0.0.1", "127.0.0.3", 1)
		launchAll(c.Members...)

		time.Sleep(15 * time.Second)
		testhealth.Provoked(t, "host-key-shared", noticesOf(awaitDoctorHealthy(t, c.Members[0].Config(), false))...)
	})
}

func TestDoctor_warnsOfLocalhostAfterGrowth(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		cfg := c.Members[0].Config()
		if found := noticesOf(awaitDoctorHealthy(t, cfg, false)); len(found) > 0 {
			t.Errorf("a single member reports %q", found)
		}

		client, err := testcluster.NewClient(t, clientv3.Config{Endpoints: c.Endpoints()})
		testkit.Must(t, err)
		defer client.Close()
		_, err = client.MemberAddAsLearner(t.Context(), []string{"http://192.0.2.2:2380"}) // the network is in memory
		testkit.Must(t, err)

		testhealth.Provoked(t, "local-clients-only", noticesOf(runDoctor(t, cfg))...)
	})
}
