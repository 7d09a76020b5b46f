package cluster_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// In fake time, computing and syncing take no time, so a formation lasts as long as its pauses.
func TestForming_pausesBriefly(t *testing.T) {
	const limit = 150 * time.Millisecond
	for name, c := range map[string]struct {
		clusterSize uint
		headStart   time.Duration // of the first two hosts
	}{
		"static list, together":         {},
		"static list, within the grace": {headStart: 800 * time.Millisecond},
		"static list, after a majority": {headStart: 2500 * time.Millisecond},
		"cluster size, together":        {clusterSize: 3},
		"cluster size, late":            {clusterSize: 3, headStart: 2500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				cluster := testcluster.New(t, 3, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) {
					cfg.ClusterSize = c.clusterSize
				}})
				cluster.Members[0].Launch()
				cluster.Members[1].Launch()
				time.Sleep(c.headStart)

				began := time.Now()
				cluster.Members[2].Launch()
				for _, m := range cluster.Members {
					m.AwaitReady()
				}
				if took := time.Since(began); took > limit {
					t.Errorf("the cluster serves after %s, want at most %s", took, limit)
				}
			})
		})
	}
}

// Hosts that wait for long must not wake each other. Each round dials the missing host, which may take a DNS query.
func TestForming_waitingHostsPollSlowly(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var cluster *testcluster.Cluster
		var dials atomic.Int64
		cluster = testcluster.New(t, 3, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) {
			cfg.ClusterSize = 3
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				if strings.HasSuffix(cluster.Members[2].PeerURL, addr) {
					dials.Add(1)
				}
				return dial(ctx, network, addr)
			}
		}})
		cluster.Members[0].Launch()
		cluster.Members[1].Launch()
		time.Sleep(time.Second)

		const seconds, hosts, roundsPerSecond = 3, 2, 5
		dials.Store(0)
		time.Sleep(seconds * time.Second)
		if got, limit := dials.Load(), int64(hosts*(seconds*roundsPerSecond+1)); got == 0 || got > limit {
			t.Errorf("the missing host was dialed %d times, want 1 to %d", got, limit)
		}
	})
}
