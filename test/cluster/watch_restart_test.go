package cluster_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// Clients open watches all the time, so some arrive during each handover. All of them survive the later restarts.
func TestRequireLeader_rollingRestart(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		c.SetLinks(memnet.Link{Latency: 20 * time.Millisecond})
		cl := client(t, c.Endpoints()...)
		ctx := clientv3.WithRequireLeader(testContext(t))

		var watches []clientv3.WatchChan
		for range 3 {
			leader := c.Members[c.AwaitLeader()]
			var opening sync.WaitGroup
			opening.Go(func() {
				for range 30 {
					stream := clientv3.NewWatcher(cl)
					t.Cleanup(func() { _ = stream.Close() })
					watches = append(watches, stream.Watch(ctx, "k"))
					time.Sleep(10 * time.Millisecond)
				}
			})
			leader.Stop()
			opening.Wait()
			leader.Launch()
			leader.AwaitReady()
		}

		putThrough(t, cl, "k", "after")
		for _, watch := range watches {
			wantEvent(t, watch, "after")
		}
	})
}

// leaderCalls are the kinds of calls that wait for an election. Each returns the error of its first response.
var leaderCalls = map[string]func(ctx context.Context, t *testing.T, url string) error{
	"watch": func(ctx context.Context, t *testing.T, url string) error {
		first := <-client(t, url).Watch(ctx, "k", clientv3.WithCreatedNotify())
		return errors.Join(first.Err(), ctx.Err())
	},
	"keep-alive": func(ctx context.Context, t *testing.T, url string) error {
		stream, err := pb.NewLeaseClient(dialGRPC(t, url)).LeaseKeepAlive(ctx)
		if err != nil {
			return err
		}
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}) // Recv returns the error
		_, err = stream.Recv()
		return err
	},
	"login": func(ctx context.Context, t *testing.T, url string) error {
		_, err := client(t, url).Authenticate(ctx, "alice", "alice")
		if errors.Is(err, rpctypes.ErrAuthNotEnabled) {
			return nil
		}
		return err
	},
	"JSON watch": func(ctx context.Context, t *testing.T, url string) error {
		body := strings.NewReader(`{"create_request":{"key":"aw=="}}`)
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/v3/watch", body)
		if err != nil {
			return err
		}
		req.Header.Set("Grpc-Metadata-Hasleader", "true")
		resp, err := testcluster.HTTPClient(t, nil).Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()

		first, _ := bufio.NewReader(resp.Body).ReadString('\n')
		if !strings.Contains(first, `"created":true`) {
			return fmt.Errorf("%s: %s", resp.Status, first)
		}
		return nil
	},
}

// isolateUntilLeaderless returns when the member refuses a read that requires a leader.
func isolateUntilLeaderless(t *testing.T, c *testcluster.Cluster, m *testcluster.Member) {
	t.Helper()
	kv := pb.NewKVClient(dialGRPC(t, m.ClientURL)) // etcd's client would retry
	ctx := clientv3.WithRequireLeader(testContext(t))

	c.Isolate(m.Index)
	for {
		_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
		if errors.Is(err, rpctypes.ErrGRPCNoLeader) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func TestRequireLeader_waitsOnlyForShortElection(t *testing.T) {
	for name, call := range leaderCalls {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3, testcluster.Options{})
				m := c.Members[(c.AwaitLeader()+1)%3]
				ctx := clientv3.WithRequireLeader(testContext(t))

				isolateUntilLeaderless(t, c, m)
				time.AfterFunc(10*time.Millisecond, c.Heal)
				if err := call(ctx, t, m.ClientURL); err != nil {
					t.Errorf("briefly without a leader: %v", err)
				}

				// The first call uses up the grace period, so the second is refused at once.
				isolateUntilLeaderless(t, c, m)
				for _, limit := range []time.Duration{3 * m.Config().ElectionTimeout, 0} {
					began := time.Now()
					err := call(ctx, t, m.ClientURL)
					if err == nil || !strings.Contains(err.Error(), rpctypes.ErrNoLeader.Error()) {
						t.Errorf("long without a leader: %v", err)
					}
					if took := time.Since(began); took > limit {
						t.Errorf("refused after %v, want at most %v", took, limit)
					}
				}
			})
		})
	}
}
