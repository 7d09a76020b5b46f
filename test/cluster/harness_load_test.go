//go:build interop

package cluster_test

import (
	"context"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/test/testproc"
)

// The pauses of a load's writers.
const (
	// heavyLoadPause has a write in flight at nearly every moment, as a kill needs.
	heavyLoadPause = 5 * time.Millisecond
	// lightLoadPause is for tests that run for a long time, and only need writes to continue.
	lightLoadPause = 40 * time.Millisecond
)

// watchRevision reads a member's local state until the test ends, also across its restarts. Its revision must
// never go back. A read waits for the connection, so it is among the first after a restart.
func watchRevision(t *testing.T, m *member) {
	client := m.Client()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for highest := int64(0); wait.For(t.Context(), 20*time.Millisecond); {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			resp, err := client.Get(ctx, testproc.KeyPrefix, clientv3.WithSerializable())
			cancel()
			if err != nil {
				continue
			}
			if resp.Header.Revision < highest {
				t.Errorf("%s responded at revision %d after %d: it went back", m.Name, resp.Header.Revision, highest)
			}
			highest = max(highest, resp.Header.Revision)
		}
	})
}
