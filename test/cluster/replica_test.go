package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

func serveAsLearner(_ int, cfg *daemon.Config) { cfg.ServeAsLearner = true }

// addLearner adds a learner through the first member, and waits until it serves.
func addLearner(t *testing.T, c *testcluster.Cluster) *testcluster.Member {
	t.Helper()
	m := c.Extend()
	voter := dialer(t, c)(c.Members[0].ClientURL)
	retryChange(t, "add a learner", func(ctx context.Context) error {
		return errorOf(voter.MemberAddAsLearner(ctx, []string{m.PeerURL}))
	})
	launchAll(m)
	return m
}

// linearizableReads has each kind of linearizable read of one key.
var linearizableReads = map[string]func(context.Context, *clientv3.Client, string) (*clientv3.GetResponse, error){
	"Range": func(ctx context.Context, cl *clientv3.Client, key string) (*clientv3.GetResponse, error) {
		return cl.Get(ctx, key)
	},
	"RangeStream": func(ctx context.Context, cl *clientv3.Client, key string) (*clientv3.GetResponse, error) {
		stream, err := cl.GetStream(ctx, key)
		if err != nil {
			return nil, err
		}
		return clientv3.GetStreamToGetResponse(stream)
	},
	"Txn": func(ctx context.Context, cl *clientv3.Client, key string) (*clientv3.GetResponse, error) {
		resp, err := cl.Txn(ctx).Then(clientv3.OpGet(key)).Commit()
		if err != nil {
			return nil, err
		}
		return (*clientv3.GetResponse)(resp.Responses[0].GetResponseRange()), nil
	},
}

// wantLatestReads checks that each kind of read returns a value that was written just before it.
func wantLatestReads(t *testing.T, writer, reader *clientv3.Client, key string) {
	t.Helper()
	for kind, read := range linearizableReads {
		putThrough(t, writer, key, kind)
		if resp, err := read(testContext(t), reader, key); err != nil || len(resp.Kvs) != 1 || string(resp.Kvs[0].Value) != kind {
			t.Fatalf("%s: got %v, %v", kind, resp, err)
		}
	}
}

// wantReadsFail checks that no kind of read succeeds within a second.
func wantReadsFail(t *testing.T, reader *clientv3.Client, key string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	var reads sync.WaitGroup
	for kind, read := range linearizableReads {
		reads.Go(func() {
			if resp, err := read(ctx, reader, key); err == nil || refusedByLearner(err) {
				t.Errorf("%s: got %v, %v; want a timeout", kind, resp, err)
			}
		})
	}
	reads.Wait()
}

func refusedByLearner(err error) bool {
	return err != nil && strings.HasSuffix(err.Error(), "etcdserver: rpc not supported for learner")
}

// createdWatch returns once the watch is created.
func createdWatch(ctx context.Context, t *testing.T, cl *clientv3.Client, key string) clientv3.WatchChan {
	t.Helper()
	watch := cl.Watch(ctx, key, clientv3.WithCreatedNotify())
	if resp := <-watch; !resp.Created || resp.Err() != nil {
		t.Fatalf("the watch was not created: %v", resp.Err())
	}
	return watch
}

func wantEvent(t *testing.T, watch clientv3.WatchChan, value string) {
	t.Helper()
	if resp := <-watch; len(resp.Events) == 0 || string(resp.Events[0].Kv.Value) != value {
		t.Fatalf("got events %v, %v; want the value %q", resp.Events, resp.Err(), value)
	}
}

func wantHTTP(t *testing.T, url string, want int) {
	t.Helper()
	if code, body := httpStatus(t, url); code != want {
		t.Errorf("%s: got %d %s, want %d", url, code, body, want)
	}
}

func TestReplica_servesReadsAndRefusesWrites(t *testing.T) {
	for _, server := range []string{daemon.NewConfig().ClientServer, daemon.ClientServerGRPC} {
		t.Run(server, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
					cfg.ServeAsLearner = true
					cfg.ClientServer = server
				}})
				url := addLearner(t, c).ClientURL
				voter := client(t, c.Members[0].ClientURL)
				replica := client(t, url)
				ctx := testContext(t)

				watch := createdWatch(ctx, t, replica, "a/1")
				putThrough(t, voter, "a/1", "first")
				wantEvent(t, watch, "first")
				if err := replica.RequestProgress(ctx); err != nil {
					t.Fatal(err)
				}
				if resp := <-watch; !resp.IsProgressNotify() {
					t.Errorf("got %v, want a progress notification", resp)
				}

				for range 20 {
					wantLatestReads(t, voter, replica, "a/1")
				}
				wantWritesRefused(t, voter, replica)

				events := postStream(t, nil, url+watchPath, "", watchRangeJSON("a/", "a0"))
				events.expectLine(`"created":true`)
				putThrough(t, voter, "a/1", "new")
				events.expectLine(`"value":"bmV3"`)
				if code, body := post(t, nil, url, "/v3/kv/range", "", getA); code != http.StatusOK || !strings.Contains(body, `"value":"bmV3"`) {
					t.Errorf("range through the gateway: %d %s", code, body)
				}
				if _, body := post(t, nil, url, "/v3/kv/put", "", getA); !strings.Contains(body, "rpc not supported for learner") {
					t.Errorf("put through the gateway: %s", body)
				}
			})
		})
	}
}

func wantWritesRefused(t *testing.T, voter, replica *clientv3.Client) {
	t.Helper()
	ctx := testContext(t)
	write := clientv3.OpPut("refused", "v")
	lease, err := voter.Grant(ctx, 600)
	if err != nil {
		t.Fatal(err)
	}

	for operation, err := range map[string]error{
		"put":           errorOf(replica.Do(ctx, write)),
		"delete":        errorOf(replica.Delete(ctx, "a/1")),
		"txn":           errorOf(replica.Txn(ctx).Then(clientv3.OpGet("a/1"), write).Commit()),
		"txn, else":     errorOf(replica.Txn(ctx).Then(clientv3.OpGet("a/1")).Else(write).Commit()),
		"nested txn":    errorOf(replica.Txn(ctx).Then(clientv3.OpTxn(nil, []clientv3.Op{write}, nil)).Commit()),
		"compact":       errorOf(replica.Compact(ctx, 2)),
		"lease grant":   errorOf(replica.Grant(ctx, 600)),
		"lease revoke":  errorOf(replica.Revoke(ctx, lease.ID)),
		"keep-alive":    keepAliveStatus(ctx, replica, lease.ID),
		"user add":      errorOf(replica.UserAdd(ctx, "u", "p")),
		"member remove": errorOf(replica.MemberRemove(ctx, 1)),
		"alarm disarm":  errorOf(replica.AlarmDisarm(ctx, &clientv3.AlarmMember{MemberID: 1, Alarm: pb.AlarmType_NOSPACE})),
	} {
		if !refusedByLearner(err) {
			t.Errorf("%s: got %v, want etcd's error for learners", operation, err)
		}
	}
}

// keepAliveStatus returns the server's response to a keep-alive. KeepAliveOnce returns io.EOF instead if the
// server refuses the stream before the request is sent.
func keepAliveStatus(ctx context.Context, cl *clientv3.Client, id clientv3.LeaseID) error {
	stream, err := pb.NewLeaseClient(cl.ActiveConnection()).LeaseKeepAlive(ctx)
	if err != nil {
		return err
	}
	_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}) // Recv returns the cause of a failure
	return errorOf(stream.Recv())
}

func TestReplica_offByDefault(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		learner := client(t, addLearner(t, testcluster.Start(t, 1, testcluster.Options{})).ClientURL)
		for kind, read := range linearizableReads {
			if _, err := read(testContext(t), learner, "k"); !refusedByLearner(err) {
				t.Errorf("%s: got %v", kind, err)
			}
		}
		if resp := <-learner.Watch(testContext(t), "k"); !refusedByLearner(resp.Err()) {
			t.Errorf("watch: got %v", resp.Err())
		}
	})
}

// /readyz fails as on every learner, because a load balancer must not send writes to a replica.
func TestReplica_healthAndMaintenance(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Configure: serveAsLearner})
		url := addLearner(t, c).ClientURL
		for _, path := range []string{"/health", "/livez", "/readyz?exclude=non_learner"} {
			wantHTTP(t, url+path, http.StatusOK)
		}
		wantHTTP(t, url+"/readyz", http.StatusServiceUnavailable)

		replica := client(t, url)
		ctx := testContext(t)
		health := grpc_health_v1.NewHealthClient(dialGRPC(t, url))
		stream, err := health.Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
		if err != nil {
			t.Fatal(err)
		}

		for operation, err := range map[string]error{
			"gRPC health check": errorOf(health.Check(ctx, &grpc_health_v1.HealthCheckRequest{})),
			"gRPC health watch": errorOf(stream.Recv()),
			"alarm list":        errorOf(replica.AlarmList(ctx)),
			"hashkv":            errorOf(replica.HashKV(ctx, url, 0)),
			"defragment":        errorOf(replica.Defragment(ctx, url)),
			"revision times":    errorOf(conclavepb.NewTimelineClient(dialGRPC(t, url)).Lookup(ctx, &conclavepb.LookupRequest{Revisions: []int64{1}})),
		} {
			if err != nil {
				t.Errorf("%s: %v", operation, err)
			}
		}
	})
}

func TestReplica_clientEndpoints(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Configure: serveAsLearner})
		voterURL := c.Members[0].ClientURL
		replicaURL := addLearner(t, c).ClientURL

		replicaOnly := client(t, replicaURL)
		if err := replicaOnly.Sync(testContext(t)); !refusedByLearner(err) || !slices.Equal(replicaOnly.Endpoints(), []string{replicaURL}) {
			t.Errorf("a client of the replica has %v after a sync: %v", replicaOnly.Endpoints(), err)
		}
		both := client(t, replicaURL, voterURL)
		for range 4 { // the client retries a refused write on the voter
			wantLatestReads(t, both, both, "k")
		}
		if err := both.Sync(testContext(t)); err != nil || !slices.Equal(both.Endpoints(), []string{voterURL}) {
			t.Errorf("a client of both members has %v after a sync: %v", both.Endpoints(), err)
		}
	})
}

func TestReplica_partitioned(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Configure: serveAsLearner})
		m := addLearner(t, c)
		voter := client(t, c.Members[0].ClientURL)
		replica := client(t, m.ClientURL)
		wantLatestReads(t, voter, replica, "k")
		waiting := createdWatch(testContext(t), t, replica, "k")
		strict := createdWatch(clientv3.WithRequireLeader(testContext(t)), t, replica, "k")

		c.Isolate(m.Index)
		putThrough(t, voter, "k", "unseen")
		wantReadsFail(t, replica, "k")
		if resp := <-strict; !errors.Is(resp.Err(), rpctypes.ErrNoLeader) {
			t.Errorf("a watch that requires a leader got %v, %v", resp.Events, resp.Err())
		}
		wantHTTP(t, m.ClientURL+"/health", http.StatusServiceUnavailable)
		wantHTTP(t, m.ClientURL+"/readyz?exclude=non_learner", http.StatusServiceUnavailable)

		c.Heal()
		wantEvent(t, waiting, "unseen")
		wantLatestReads(t, voter, replica, "k")
	})
}

// The replica and the leader are two of four members, and one of three voters. The leader must not
// count the replica when it confirms a read.
func TestReplica_partitionedWithLeader(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Configure: serveAsLearner})
		m := addLearner(t, c)
		leader := c.AwaitLeader()
		others := []*testcluster.Member{c.Members[(leader+1)%3], c.Members[(leader+2)%3]}
		majority := client(t, others[0].ClientURL, others[1].ClientURL)
		replica := client(t, m.ClientURL)
		wantLatestReads(t, majority, replica, "k")

		for _, other := range others {
			c.Cut(other.Index, leader)
			c.Cut(other.Index, m.Index)
		}
		wantReadsFail(t, replica, "k") // begins before the leader steps down
		testkit.UntilNoError(t, time.Minute, "a write under a new leader", func() error { return errorOf(majority.Put(testContext(t), "k", "unseen")) })
		wantReadsFail(t, replica, "k")

		c.Heal()
		testkit.UntilNoError(t, time.Minute, "the replica to find the new leader", func() error { return errorOf(replica.Get(testContext(t), "k")) })
		wantLatestReads(t, majority, replica, "k")
	})
}

func TestReplica_removed(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Configure: serveAsLearner})
		m := addLearner(t, c)
		voter := client(t, c.Members[0].ClientURL)
		replica := client(t, m.ClientURL)
		wantLatestReads(t, voter, replica, "k")

		c.Isolate(m.Index) // so that it does not learn of its removal
		if _, err := voter.MemberRemove(testContext(t), m.Daemon.ID()); err != nil {
			t.Fatal(err)
		}
		putThrough(t, voter, "k", "unseen")
		wantReadsFail(t, replica, "k")

		c.Heal()
		wantReadsFail(t, replica, "k")
		if err := m.AwaitExit(); err != nil {
			t.Errorf("the removed replica exited with %v", err)
		}
	})
}

// Replicas count toward --max-learners, and are not part of the quorum.
func TestReplica_several(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.ServeAsLearner, cfg.MaxLearners = true, 2 }})
		voter := client(t, c.Members[0].ClientURL)
		replicas := []*testcluster.Member{addLearner(t, c), addLearner(t, c)}
		retryChange(t, "add a third learner", func(ctx context.Context) error {
			if _, err := voter.MemberAddAsLearner(ctx, []string{"http://127.0.0.1:" + testkit.Ports(t, 1)[0]}); !errors.Is(err, rpctypes.ErrTooManyLearners) {
				return fmt.Errorf("want %w, got %w", rpctypes.ErrTooManyLearners, err)
			}
			return nil
		})
		for _, m := range replicas {
			wantLatestReads(t, voter, client(t, m.ClientURL), "k")
			m.Stop()
		}
		wantLatestReads(t, voter, voter, "k")
	})
}

// A replica takes the place of a removed voter only with --replace-dead-after, like any learner.
func TestReplica_promotion(t *testing.T) {
	const electionTimeout = time.Second
	for _, deadAfter := range []time.Duration{0, time.Hour} {
		t.Run(fmt.Sprint("replace-dead-after=", deadAfter), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 2, testcluster.Options{ElectionTimeout: electionTimeout, Configure: func(_ int, cfg *daemon.Config) {
					cfg.ServeAsLearner = true
					cfg.ReplaceDeadAfter = deadAfter
				}})
				m := addLearner(t, c)
				voter := client(t, c.Members[0].ClientURL)
				replica := client(t, m.ClientURL)

				removed := c.Members[1].Daemon.ID()
				retryChange(t, "remove a voter", func(ctx context.Context) error { return errorOf(voter.MemberRemove(ctx, removed)) })
				if deadAfter == 0 {
					// The leader would promote it after one election timeout.
					for end := time.Now().Add(3 * electionTimeout); time.Now().Before(end); time.Sleep(electionTimeout / 4) {
						if _, err := replica.Put(testContext(t), "k", "v"); !refusedByLearner(err) {
							t.Fatalf("put: got %v, want etcd's error for learners", err)
						}
					}
					retryChange(t, "promote", func(ctx context.Context) error { return errorOf(voter.MemberPromote(ctx, m.Daemon.ID())) })
				}

				retryChange(t, "write through the promoted replica", func(ctx context.Context) error { return errorOf(replica.Put(ctx, "k", "v")) })
			})
		})
	}
}

// A replica that outlives a restore prevents the restored voters from starting. They say what to stop.
func TestReplica_leftRunningDuringRestore(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Configure: serveAsLearner})
		voters := slices.Clone(c.Members)
		voter := client(t, c.Members[0].ClientURL)
		replica := addLearner(t, c)
		putThrough(t, voter, "k", "saved")
		file := saveSnapshot(t, voter)
		putThrough(t, voter, "k", "later")

		for _, m := range voters {
			m.Stop()
			if err := os.RemoveAll(m.Dir); err != nil {
				t.Fatal(err)
			}
		}

		c.Members = voters // the restored cluster has no replica
		t.Cleanup(replica.Stop)
		for _, m := range voters {
			restore(t, m, file, 0)
		}
		wantStartRefused(t, voters[0], "snapshot restore", "left from before the restore")

		replica.Stop()
		launchAll(voters...)
		if got, err := client(t, c.Endpoints()...).Get(testContext(t), "k"); err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "saved" {
			t.Errorf("got %v, %v", got, err)
		}
	})
}
