//go:build interop

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// A relayFixture is a new cluster that relays its clients' writes to an etcd.
type relayFixture struct {
	t              *testing.T
	source, target *group   // the etcd, and the new cluster
	replicatorArgs []string // the replicator's command line
	process        *process
}

func newRelayFixture(t *testing.T, flags ...string) *relayFixture {
	r := &relayFixture{t: t, source: newGroup(t, 1, false), target: newGroup(t, 3, false)}
	r.source.Program = toolPath(t, "etcd")
	r.source.Launch()
	r.target.Launch()
	r.source.AwaitReady()
	r.target.AwaitReady()
	// One endpoint is enough: the replicator discovers the other members.
	r.replicatorArgs = append([]string{conclave, "--endpoints", r.target.Members[0].ClientURL(), "follow", r.source.Members[0].ClientURL()}, flags...)
	return r
}

// startReplicator starts the replicator and waits until each member can write.
func (r *relayFixture) startReplicator() {
	r.t.Helper()
	r.process = launch(r.t, "follow", r.target.Dir, r.replicatorArgs...)
	r.process.AwaitOutput(time.Minute, "Caught up with the source")
	for _, m := range r.target.Members {
		client := m.Client()
		testkit.UntilNoError(r.t, time.Minute, m.Name+" to take writes", func() error {
			ctx, cancel := context.WithTimeout(r.t.Context(), 2*time.Second)
			defer cancel()
			_, err := client.Delete(ctx, "a/nothing")
			return err
		})
	}
}

// Clients of a cluster that follows an etcd see one cluster, whichever side they connect to.
func TestRelay_oneCluster(t *testing.T) {
	t.Parallel()
	r := newRelayFixture(t)
	r.startReplicator()
	source := r.source.Members[0].Client()
	var targets []*clientv3.Client
	for _, m := range r.target.Members {
		targets = append(targets, m.Client())
	}
	t.Run("reads", func(t *testing.T) { r.checkReads(t, source, targets) })
	t.Run("writes", func(t *testing.T) { r.checkWrites(t, source, targets[1]) })
	t.Run("leases", func(t *testing.T) { r.checkKeepAlive(t, source, targets[2]) })
	t.Run("locks", func(t *testing.T) { r.checkLocks(t, append(targets, source)) })
	t.Run("objects", func(t *testing.T) { r.checkUpdates(t, append(targets, source)) })
}

// checkReads checks that a write acknowledged on either side is immediately readable on both.
func (r *relayFixture) checkReads(t *testing.T, source *clientv3.Client, targets []*clientv3.Client) {
	all := append([]*clientv3.Client{source}, targets...)
	for i := range 60 {
		writer := all[i%len(all)]
		reader := all[(i/len(all)+i+1)%len(all)]
		value := fmt.Sprint("value ", i)
		put, err := writer.Put(t.Context(), "newest", value)
		if err != nil {
			t.Fatal(err)
		}
		got, err := reader.Get(t.Context(), "newest")
		if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != value || got.Kvs[0].ModRevision != put.Header.Revision {
			t.Fatalf("after %q was written at revision %d: %v, %v", value, put.Header.Revision, got, err)
		}
	}
}

// checkWrites compares the new cluster's responses with the source's state.
func (r *relayFixture) checkWrites(t *testing.T, source, target *clientv3.Client) {
	ctx := t.Context()
	for _, v := range []string{"1", "2"} {
		if _, err := target.Put(ctx, "w/a", v); err != nil {
			t.Fatal(err)
		}
	}

	put, err := target.Put(ctx, "w/a", "3", clientv3.WithPrevKV())
	if err != nil || string(put.PrevKv.Value) != "2" || put.PrevKv.Version != 2 {
		t.Fatalf("put: %v, %v", put, err)
	}
	status, err := target.Status(ctx, r.target.Members[1].ClientURL())
	if err != nil || put.Header.ClusterId != status.Header.ClusterId || put.Header.MemberId != status.Header.MemberId {
		t.Errorf("a put is answered by %v, and the member is %v (%v)", put.Header, status.Header, err)
	}

	txn, err := target.Txn(ctx).If(clientv3.Compare(clientv3.Value("w/a"), "=", "3")).
		Then(clientv3.OpPut("w/b", "new"), clientv3.OpGet("w/", clientv3.WithPrefix()), clientv3.OpDelete("w/a", clientv3.WithPrevKV())).Commit()
	if err != nil || !txn.Succeeded || len(txn.Responses[1].GetResponseRange().Kvs) != 2 || txn.Responses[2].GetResponseDeleteRange().Deleted != 1 {
		t.Fatalf("txn: %v, %v", txn, err)
	}
	deleted, err := target.Delete(ctx, "w/", clientv3.WithPrefix(), clientv3.WithPrevKV())
	if err != nil || deleted.Deleted != 1 || string(deleted.PrevKvs[0].Key) != "w/b" {
		t.Fatalf("delete: %v, %v", deleted, err)
	}

	if _, err := target.Compact(ctx, put.Header.Revision+1); err != nil {
		t.Fatal(err)
	}
	if _, err := source.Get(ctx, "w/a", clientv3.WithRev(put.Header.Revision)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("the source is not compacted: %v", err)
	}

	if _, err := target.Put(ctx, "w/c", "x", clientv3.WithLease(99)); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("nonexistent lease: %v", err)
	}

	long := strings.Repeat("x", 1<<20)
	for i := range 5 { // a response in many parts
		if _, err := target.Put(ctx, fmt.Sprint("long/", i), long); err != nil {
			t.Fatal(err)
		}
	}
	if deleted, err := target.Delete(ctx, "long/", clientv3.WithPrefix(), clientv3.WithPrevKV()); err != nil || len(deleted.PrevKvs) != 5 || string(deleted.PrevKvs[4].Value) != long {
		t.Errorf("a large response: %v", err)
	}
}

// checkKeepAlive keeps a lease alive beyond its TTL through the new cluster, and then lets it expire.
func (r *relayFixture) checkKeepAlive(t *testing.T, source, target *clientv3.Client) {
	const seconds = 6 // the client renews after a third, which leaves time for a busy machine
	lease, err := target.Grant(t.Context(), seconds)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := target.Put(t.Context(), "leased", "1", clientv3.WithLease(lease.ID)); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	renewals, err := target.KeepAlive(ctx, lease.ID)
	if err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add((seconds + 1) * time.Second); time.Now().Before(end); {
		if _, open := <-renewals; !open {
			t.Fatal("the lease expired while it was renewed")
		}
	}
	if ttl, err := target.TimeToLive(t.Context(), lease.ID, clientv3.WithAttachedKeys()); err != nil || ttl.TTL < 1 || len(ttl.Keys) != 1 {
		t.Fatalf("the lease that is renewed: %v, %v", ttl, err)
	}

	watch := source.Watch(t.Context(), "leased")
	cancel()
	select {
	case <-watch:
	case <-time.After(serveTimeout):
		t.Fatal("the lease did not expire")
	}
	if got, err := target.Get(t.Context(), "leased"); err != nil || got.Count != 0 {
		t.Fatalf("the key of a lease that has expired: %v, %v", got, err)
	}
}

// checkLocks checks that clients of both clusters take turns in one lock and one election.
func (r *relayFixture) checkLocks(t *testing.T, clients []*clientv3.Client) {
	var work sync.WaitGroup
	holders := 0
	rounds := 0
	for i, client := range clients {
		work.Go(func() {
			session, err := concurrency.NewSession(client, concurrency.WithTTL(30))
			if err != nil {
				t.Error(err)
				return
			}
			defer session.Close()

			mutex := concurrency.NewMutex(session, "lock")
			election := concurrency.NewElection(session, "lead")
			for range 5 {
				if err := mutex.Lock(t.Context()); err != nil {
					t.Error(err)
					return
				}
				if holders++; holders != 1 { // the race detector checks this too
					t.Error("two clients hold the lock")
				}
				rounds++
				holders--
				if err := mutex.Unlock(t.Context()); err != nil {
					t.Error(err)
				}
			}

			if err := election.Campaign(t.Context(), fmt.Sprint(i)); err != nil {
				t.Error(err)
				return
			}
			if got, err := election.Leader(t.Context()); err != nil || string(got.Kvs[0].Value) != fmt.Sprint(i) {
				t.Errorf("client %d won the election, but the leader is %v (%v)", i, got, err)
			}
			if err := election.Resign(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}

	work.Wait()
	if rounds != 5*len(clients) {
		t.Errorf("the lock was held %d times", rounds)
	}
}

// checkUpdates increments a counter as kube-apiserver updates objects: a transaction writes if the object is
// unchanged, and otherwise returns the newer one.
func (r *relayFixture) checkUpdates(t *testing.T, clients []*clientv3.Client) {
	const each = 10
	var work sync.WaitGroup
	for _, client := range clients {
		work.Go(func() {
			rev := int64(0)
			count := 0
			for done := 0; done < each; {
				resp, err := client.Txn(t.Context()).If(clientv3.Compare(clientv3.ModRevision("object"), "=", rev)).
					Then(clientv3.OpPut("object", fmt.Sprint(count+1))).Else(clientv3.OpGet("object")).Commit()
				switch {
				case err != nil:
					t.Error(err)
					return
				case resp.Succeeded:
					done++
					count++
					rev = resp.Header.Revision
				default:
					kv := resp.Responses[0].GetResponseRange().Kvs[0]
					rev = kv.ModRevision
					fmt.Sscan(string(kv.Value), &count)
				}
			}
		})
	}

	work.Wait()
	if got, err := clients[0].Get(t.Context(), "object"); err != nil || string(got.Kvs[0].Value) != fmt.Sprint(each*len(clients)) {
		t.Errorf("after %d writes the counter is %v (%v)", each*len(clients), got, err)
	}
}

// startLoad starts writers that do not pause.
func (r *relayFixture) startLoad() *testproc.Load {
	var writers []testproc.Writer
	for range 8 {
		writers = append(writers, testproc.Put(r.target.Client(), time.Minute))
	}
	l := testproc.StartLoad(0, writers...)
	r.t.Cleanup(l.Stop)
	return l
}

// drain stops a load after its writes in flight have ended, so that one without a response counts as failed.
func drain(l *testproc.Load) {
	l.Between(func() {})
	l.Stop()
}

// Under write load, the replicator is killed, and later the new cluster takes over from the source. No write is
// lost or duplicated, and clients do not notice the cut-over.
func TestRelay_killedAndSwitched(t *testing.T) {
	t.Parallel()
	r := newRelayFixture(t)
	r.startReplicator()
	client := r.target.Client()
	load := r.startLoad()
	load.AwaitWrites(t, time.Minute, 100)
	r.process.Kill()
	r.startReplicator()
	load.AwaitWrites(t, time.Minute, 100)
	drain(load)
	load.Acknowledged().Verify(t, "killed", client)
	for _, err := range load.Failures() {
		if !errors.Is(err, rpctypes.ErrTimeoutDueToConnectionLost) {
			t.Errorf("unexpected error after the replicator was killed: %v", err)
		}
	}

	load = r.startLoad()
	load.AwaitWrites(t, time.Minute, 100)
	r.process.Stop()
	r.startReplicator()
	load.AwaitWrites(t, time.Minute, 100)
	drain(load)
	load.Acknowledged().Verify(t, "stopped", client)
	if failed := load.Failures(); len(failed) > 0 {
		t.Errorf("%d writes have failed because the replicator was restarted: %v", len(failed), failed[0])
	}

	load = r.startLoad()
	load.AwaitWrites(t, time.Minute, 100)
	mustRun(t, r.target.Dir, append(r.replicatorArgs, "--cut-over")...)
	load.AwaitWrites(t, time.Minute, 500)
	drain(load)
	load.Acknowledged().Verify(t, "switched", client)
	if failed := load.Failures(); len(failed) > 0 {
		t.Errorf("%d writes failed during the cut-over: %v", len(failed), failed[0])
	}
	if got, err := r.source.Members[0].Client().Put(t.Context(), "late", "x"); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("the source still accepts writes: %v, %v", got, err)
	}
}

// The new cluster enforces the source's users and permissions as soon as a change to them is acknowledged.
func TestRelay_users(t *testing.T) {
	t.Parallel()
	r := newRelayFixture(t, "--source-user", "root")
	password := filepath.Join(r.target.Dir, "password")
	if err := os.WriteFile(password, []byte("right\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r.replicatorArgs = append(r.replicatorArgs, "--source-password-file", password)

	source := r.source.Members[0].Client()
	for _, change := range []func(context.Context) error{
		func(ctx context.Context) error { _, err := source.UserAdd(ctx, "root", "right"); return err },
		func(ctx context.Context) error { _, err := source.RoleAdd(ctx, "root"); return err },
		func(ctx context.Context) error { _, err := source.UserGrantRole(ctx, "root", "root"); return err },
	} {
		if err := change(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	r.startReplicator()
	if _, err := r.target.Client().AuthEnable(t.Context()); err == nil || !strings.Contains(err.Error(), "cut over first") {
		t.Fatalf("enabling authentication through the cluster that follows: %v", err)
	}
	if _, err := source.AuthEnable(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, m := range r.target.Members {
		client := m.Client()
		testkit.Until(t, m.Name+" has copied the setting", func() bool {
			_, err := client.Get(t.Context(), "a/b", clientv3.WithSerializable())
			return errors.Is(err, rpctypes.ErrUserEmpty)
		})
	}
	if got, err := r.target.Members[0].Client().Put(t.Context(), "a/b", "x"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Fatalf("anonymous write after authentication was enabled: %v, %v", got, err)
	}

	root := r.clientAs("root", "right")
	if _, err := root.UserAdd(t.Context(), "alice", "wonder"); err != nil {
		t.Fatal(err)
	}
	if _, err := root.RoleAdd(t.Context(), "some"); err != nil {
		t.Fatal(err)
	}
	if _, err := root.RoleGrantPermission(t.Context(), "some", "a/", "a0", clientv3.PermissionType(clientv3.PermReadWrite)); err != nil {
		t.Fatal(err)
	}
	if _, err := root.UserGrantRole(t.Context(), "alice", "some"); err != nil {
		t.Fatal(err)
	}

	if _, err := root.UserChangePassword(t.Context(), "alice", ""); err == nil || !strings.Contains(err.Error(), "the new password is empty") {
		t.Errorf("a change to the empty password: %v", err)
	}

	alice := r.clientAs("alice", "wonder")
	lease, err := alice.Grant(t.Context(), 60)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := alice.Put(t.Context(), "a/b", "1", clientv3.WithLease(lease.ID)); err != nil {
		t.Fatal(err)
	}
	if _, err := alice.KeepAliveOnce(t.Context(), lease.ID); err != nil {
		t.Fatal(err)
	}
	if got, err := alice.Get(t.Context(), "a/b"); err != nil || got.Count != 1 {
		t.Fatalf("%v, %v", got, err)
	}

	if _, err := alice.Put(t.Context(), "b", "1"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("a write without permission: %v", err)
	}
	if _, err := alice.UserAdd(t.Context(), "eve", "x"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("adding a user without permission: %v", err)
	}

	if _, err := root.UserRevokeRole(t.Context(), "alice", "some"); err != nil {
		t.Fatal(err)
	}
	if _, err := alice.Put(t.Context(), "a/b", "2"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("a write after the permission was revoked: %v", err)
	}
}

func (r *relayFixture) clientAs(user, password string) *clientv3.Client {
	r.t.Helper()
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{r.target.Members[1].ClientURL()}, Username: user, Password: password, DialTimeout: 10 * time.Second, Logger: zap.NewNop(),
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { client.Close() })
	return client
}
