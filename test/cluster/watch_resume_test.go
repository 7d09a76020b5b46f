package cluster_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// churnUntilCompacted puts, deletes and leases keys on both sides of the quiet ones, until a lease has
// expired and an automatic compaction has passed that revision.
func churnUntilCompacted(t *testing.T, cl *clientv3.Client, pause time.Duration) {
	t.Helper()
	lease, err := cl.Grant(testContext(t), 2)
	testkit.Must(t, err)
	_, err = cl.Put(testContext(t), "/nodes/leased", "v", clientv3.WithLease(lease.ID))
	testkit.Must(t, err)

	var expired int64
	for i := range 600 {
		for _, prefix := range []string{"/a/", "/jobs/", "/z/"} {
			putThrough(t, cl, fmt.Sprint(prefix, i), "v")
			_, err := cl.Delete(testContext(t), fmt.Sprint(prefix, i-1))
			testkit.Must(t, err)
		}

		resp, err := cl.Get(testContext(t), "/nodes/leased", clientv3.WithRev(expired))
		if errors.Is(err, rpctypes.ErrCompacted) {
			return
		}
		testkit.Must(t, err)
		if expired == 0 && resp.Count == 0 {
			expired = resp.Header.Revision
		}
		time.Sleep(pause)
	}
	t.Fatal("the history was not compacted")
}

func TestWatch_quietOnesSurviveCompactionsAndRestarts(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
			cfg.AutoCompactionRetention = "10s"
		}})
		cl := client(t, c.Endpoints()...)
		for _, key := range []string{"/key", "/prefix/old", "/other"} {
			putThrough(t, cl, key, "old")
		}

		watch := func(key string, options ...clientv3.OpOption) clientv3.WatchChan {
			responses := cl.Watch(t.Context(), key, append(options, clientv3.WithCreatedNotify())...)
			<-responses
			return responses
		}
		awaitEqualHistory(t, c)
		watches := map[string]clientv3.WatchChan{
			"/key":        watch("/key", clientv3.WithPrevKV()),
			"/prefix/new": watch("/prefix/", clientv3.WithPrefix()),
			"/missing":    watch("/missing"),
		}
		fresh, err := cl.Put(testContext(t), "/fresh", "old")
		testkit.Must(t, err)
		awaitEqualHistory(t, c)
		watches["/fresh"] = watch("/fresh")

		churnUntilCompacted(t, cl, time.Second)
		churnUntilCompacted(t, cl, time.Second)
		for _, m := range c.Members {
			m.Stop()
			m.Launch()
			m.AwaitReady()
			time.Sleep(5 * time.Second)
		}

		wantOnePut(t, watches["/fresh"], "/fresh", "old") // the client resumes at the revision of its creation
		for key, responses := range watches {
			putThrough(t, cl, key, "new")
			wantOnePut(t, responses, key, "new")
		}

		missed := <-cl.Watch(testContext(t), "/nodes/", clientv3.WithPrefix(), clientv3.WithRev(fresh.Header.Revision))
		if !errors.Is(missed.Err(), rpctypes.ErrCompacted) {
			t.Errorf("a watch that has missed expired keys got %+v", missed)
		}
	})
}

func wantOnePut(t *testing.T, responses clientv3.WatchChan, key, value string) {
	t.Helper()
	select {
	case resp := <-responses:
		if len(resp.Events) != 1 {
			t.Fatalf("%s: %d events, error %v", key, len(resp.Events), resp.Err())
		}
		if got := resp.Events[0].Kv; string(got.Key) != key || string(got.Value) != value {
			t.Errorf("got %v, want %s=%s", got, key, value)
		}
	case <-time.After(time.Minute):
		t.Fatalf("%s: no event", key)
	}
}
