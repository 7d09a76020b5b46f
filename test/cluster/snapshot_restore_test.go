package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// saveSnapshot writes a snapshot of a member, in the form of `conclave snapshot save`.
func saveSnapshot(t *testing.T, client *clientv3.Client) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stream, err := client.SnapshotWithVersion(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Snapshot.Close()
	data, err := io.ReadAll(stream.Snapshot)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "backup.db")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// restore creates a member's data directory from a snapshot.
func restore(t *testing.T, m *testcluster.Member, file string, bump uint64) datadir.Restored {
	t.Helper()
	cfg := m.Config()
	r, err := datadir.Restore(datadir.RestoreConfig{
		Snapshot: file, DataDir: m.Dir, Name: m.Name, InitialCluster: cfg.InitialCluster,
		Token: cfg.InitialClusterToken, PeerURLs: m.PeerURL, Bump: bump,
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// smallSnapshot returns a snapshot of a cluster of one that holds a few keys.
func smallSnapshot(t *testing.T) string {
	t.Helper()
	c := testcluster.Start(t, 1, testcluster.Options{})
	cl := client(t, c.Endpoints()...)
	for i := range 20 {
		if _, err := cl.Put(t.Context(), "k", strings.Repeat("v", i)); err != nil {
			t.Fatal(err)
		}
	}
	return saveSnapshot(t, cl)
}

// A cluster that was restored works, keeps its state over a restart, and sends it to a member that is added later:
// the restored keys are in no log.
func TestRestore_laterMemberGetsEverything(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := smallSnapshot(t)
		c := testcluster.New(t, 3, testcluster.Options{})
		for _, m := range c.Members {
			r := restore(t, m, file, 0)
			if r.Revision != 21 || r.Keys != 1 {
				t.Errorf("restored %+v", r)
			}
		}

		for range 2 {
			launchAll(c.Members...)
			got, err := client(t, c.Endpoints()...).Get(t.Context(), "k")
			if err != nil || got.Header.Revision != 21 || len(got.Kvs) != 1 || got.Kvs[0].Version != 20 {
				t.Fatalf("got %v, %v", got, err)
			}
			for _, m := range c.Members {
				m.Stop()
			}
		}

		launchAll(c.Members...)
		cl := client(t, c.Endpoints()...)
		added := c.Extend()
		retryChange(t, "add a learner", func(ctx context.Context) error { return errorOf(cl.MemberAddAsLearner(ctx, []string{added.PeerURL})) })
		launchAll(added)

		testkit.Until(t, "the added member to reach revision 21", func() bool {
			revision, _, err := added.Daemon.HashKV()
			return err == nil && revision == 21
		})
		if equal, state := c.Equal(); !equal {
			t.Error(state)
		}

		// A learner serves snapshots too.
		c2 := testcluster.New(t, 1, testcluster.Options{})
		if r := restore(t, c2.Members[0], saveSnapshot(t, client(t, added.ClientURL)), 0); r.Revision != 21 {
			t.Errorf("the learner's snapshot: %+v", r)
		}
	})
}

// A restored cluster holds its first election at once, like a new one.
func TestRestore_firstElectionDoesNotWait(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := smallSnapshot(t)
		log := new(testkit.Buffer)
		c := testcluster.New(t, 3, testcluster.Options{Log: log, ElectionTimeout: 50 * time.Second})
		for _, m := range c.Members {
			restore(t, m, file, 0)
		}
		launchAll(c.Members...)
		if log.Count("heartbeat timeout reached") > 0 {
			t.Error("the members waited for the election timeout")
		}
	})
}

// A client that requests a snapshot and does not read it blocks neither writes nor shutdown.
func TestSnapshot_stalledReader(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		cl := client(t, c.Endpoints()...)
		value := strings.Repeat("v", 64<<10)
		for i := range 64 { // more than a connection buffers
			if _, err := cl.Put(t.Context(), fmt.Sprint(i), value); err != nil {
				t.Fatal(err)
			}
		}

		stream, err := pb.NewMaintenanceClient(dialGRPC(t, c.Members[0].ClientURL, smallWindow())).Snapshot(t.Context(), &pb.SnapshotRequest{})
		if err != nil {
			t.Fatal(err)
		}
		first, err := stream.Recv()
		if err != nil || first.RemainingBytes < 3<<20 {
			t.Fatalf("%d bytes remain, %v", first.GetRemainingBytes(), err)
		}

		for i := range 200 { // 12 MiB, past what is mapped of a small file
			if _, err := cl.Put(t.Context(), fmt.Sprint(i%64), value); err != nil {
				t.Fatal(err)
			}
		}

		c.Members[0].Stop()
		for err == nil {
			_, err = stream.Recv()
		}
		if errors.Is(err, io.EOF) {
			t.Error("the stream ended as if it were complete")
		}
	})
}

// A member does not start from the directory that a killed restore leaves, and the
// next restore replaces it.
func TestRestore_interrupted(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := smallSnapshot(t)
		c := testcluster.New(t, 1, testcluster.Options{})
		m := c.Members[0]

		left := filepath.Join(m.Dir, "member.restore", "snap")
		if err := os.MkdirAll(left, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(left, "db"), []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}

		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "interrupted `conclave snapshot restore`") {
			t.Fatalf("starting on the partial directory: %v", err)
		}

		restore(t, m, file, 0)
		launchAll(m)
		if got, err := client(t, c.Endpoints()...).Get(t.Context(), "k"); err != nil || len(got.Kvs) != 1 {
			t.Errorf("got %v, %v", got, err)
		}
	})
}

// Initial members that begin with different states do not form a cluster, whether one of them has another snapshot
// or none.
func TestRestore_differentStatesRefuse(t *testing.T) {
	for _, name := range []string{"empty", "bumped"} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				file := smallSnapshot(t)
				c := testcluster.New(t, 2, testcluster.Options{})
				restore(t, c.Members[0], file, 0)
				if name == "bumped" {
					restore(t, c.Members[1], file, 1000)
				}

				for _, m := range c.Members {
					m.Launch()
				}
				// Either member may detect the mismatch first. The other may then wait for a peer that has exited.
				other, err := testcluster.AwaitFirstExit(c.Members[0], c.Members[1])
				if err == nil || !strings.Contains(err.Error(), "not restored from the same snapshot") {
					t.Errorf("the first member to exit returned %v", err)
				}

				select {
				case <-other.Daemon.Ready():
					t.Errorf("%s serves", other.Name)
				default:
				}
				_ = other.Shutdown() // it may have detected the mismatch too
			})
		})
	}
}

// A restore with the same cluster secret keeps the CAs, so client certificates stay valid. Members get new
// certificates, although their IDs already had some.
func TestRestore_clientCertificatesStayValid(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		settings := c.ClientTLS("alice")
		cl := clientWith(t, settings, c.Endpoints()...)
		if _, err := cl.Put(t.Context(), "k", "v"); err != nil {
			t.Fatal(err)
		}

		file := saveSnapshot(t, cl)
		c.Stop()
		for _, m := range c.Members {
			m.Dir += "-restored"
			restore(t, m, file, 0)
		}

		launchAll(c.Members...)
		got, err := clientWith(t, settings, c.Endpoints()...).Get(t.Context(), "k")
		if err != nil || len(got.Kvs) != 1 {
			t.Errorf("got %v, %v", got, err)
		}
	})
}
