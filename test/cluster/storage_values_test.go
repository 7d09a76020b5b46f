package cluster_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// valueOnDisk returns a value that is too large to be kept in memory.
func valueOnDisk(key string) string { return strings.Repeat("<"+key+">", 1700) }

// startWithValues starts a cluster with checksums, whose logs no longer have the values of keys.
func startWithValues(t *testing.T, n int, configure func(*daemon.Config), keys ...string) (*testcluster.Cluster, *testkit.Buffer) {
	t.Helper()
	log := new(testkit.Buffer)
	c := testcluster.Start(t, n, testcluster.Options{Log: log, Configure: func(i int, cfg *daemon.Config) {
		shortLog(i, cfg)
		configure(cfg)
	}})

	cli := client(t, c.Members[0].ClientURL)
	for _, key := range keys {
		putThrough(t, cli, key, valueOnDisk(key))
	}
	writeUntilTruncated(t, c, log, func(key string) error { _, err := cli.Put(testContext(t), key, "v"); return err })

	for _, m := range c.Members {
		if _, err := client(t, m.ClientURL).Defragment(testContext(t), m.ClientURL); err != nil { // leaves one copy of each value
			t.Fatal(err)
		}
	}
	return c, log
}

// flipValue changes a bit of a key's value in a member's database.
func flipValue(t *testing.T, m *testcluster.Member, key string) {
	t.Helper()
	testkit.Until(t, "the value on disk", func() bool {
		raw, _ := os.ReadFile(databaseOf(m))
		return bytes.Contains(raw, []byte(valueOnDisk(key)))
	})
	flipInPlace(t, m, valueOnDisk(key))
}

func raftReportOf(t *testing.T, cli *clientv3.Client) *conclavepb.RaftReport {
	t.Helper()
	r, err := conclavepb.NewDebugClient(cli.ActiveConnection()).Raft(testContext(t), &conclavepb.RaftReportRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func integrityOf(t *testing.T, cli *clientv3.Client) *conclavepb.IntegrityReport {
	t.Helper()
	return raftReportOf(t, cli).GetIntegrity()
}

func TestValues_scrubRepairsThreeMembers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		keys := []string{"a", "b", "c"}
		c, log := startWithValues(t, 3, func(cfg *daemon.Config) { cfg.ScrubInterval = 100 * time.Millisecond }, keys...)

		for i, m := range c.Members {
			flipValue(t, m, keys[i])
		}
		testkit.Until(t, "three repairs", func() bool { return log.Count("repaired damaged data", `"kind":"values"`) == 3 })
		awaitEqualHistory(t, c)

		for i, m := range c.Members {
			cli := client(t, m.ClientURL)
			// The response of a write reads the value, too.
			flipValue(t, m, keys[i])
			if got, err := cli.Put(testContext(t), keys[i], "new", clientv3.WithPrevKV()); err != nil || string(got.PrevKv.Value) != valueOnDisk(keys[i]) {
				t.Errorf("%s: %.100v, %v", m.Name, got, err)
			}
			testkit.Until(t, "a completed scrub", func() bool { r := integrityOf(t, cli); return r.ScrubbedSeconds != nil && r.GetRecentRepairs() == 1 })
		}
	})
}

func TestValues_withoutAutoRepair(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, _ := startWithValues(t, 2, func(cfg *daemon.Config) { cfg.AutoRepair = false }, "a")
		leader := c.AwaitLeader()
		m := c.Members[leader]

		flipValue(t, m, "a")
		watch := client(t, m.ClientURL).Watch(t.Context(), "a", clientv3.WithRev(1))
		testkit.Until(t, "an unready follower", func() bool {
			code, body := httpStatus(t, m.ClientURL+"/readyz")
			return code == http.StatusServiceUnavailable && strings.Contains(body, "--auto-repair=false") && c.Leader() != leader
		})

		if code, body := httpStatus(t, m.ClientURL+"/livez"); code != http.StatusOK {
			t.Errorf("/livez: %d %s", code, body)
		}
		select {
		case got := <-watch:
			t.Errorf("the watch did not wait for an intact value: %.200v", got)
		default:
		}
	})
}

// cancelReasonOf watches the history of a key until the watch is canceled. etcd's client drops the reason.
func cancelReasonOf(t *testing.T, cli *clientv3.Client, key string) string {
	t.Helper()
	stream, err := pb.NewWatchClient(cli.ActiveConnection()).Watch(testContext(t))
	if err == nil {
		err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key), StartRevision: 1}}})
	}
	var resp *pb.WatchResponse
	for err == nil && !resp.GetCanceled() && len(resp.GetEvents()) == 0 {
		resp, err = stream.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetCancelReason()
}

// checkLostKeysHidden turns authentication on, and checks the report for a user who may read nothing. It returns
// root's client.
func checkLostKeysHidden(t *testing.T, cli *clientv3.Client) (root *clientv3.Client) {
	t.Helper()
	_, err1 := cli.UserAdd(testContext(t), "alice", "password")
	_, err2 := cli.UserAdd(testContext(t), "root", "password")
	_, err3 := cli.RoleAdd(testContext(t), "root")
	_, err4 := cli.UserGrantRole(testContext(t), "root", "root")
	_, err5 := cli.AuthEnable(testContext(t))
	if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
		t.Fatal(err)
	}

	// The index is the number of lost keys that the user sees: none for alice, one for root.
	for want, user := range []string{"alice", "root"} {
		userCli, err := testcluster.NewClient(t, clientv3.Config{Endpoints: cli.Endpoints(), Username: user, Password: "password"})
		if err != nil {
			t.Fatal(err)
		}
		if keys := integrityOf(t, userCli).GetLostKeys(); len(keys) != want {
			t.Errorf("the report for %s names %q", user, keys)
		}
		root = userCli
	}
	return root
}

func TestValues_lostEverywhere(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, log := startWithValues(t, 3, func(*daemon.Config) {}, "a", "b")
		c.Stop()
		for _, m := range c.Members {
			flipValue(t, m, "a")
		}

		for _, m := range c.Members[:2] {
			m.Launch()
		}
		c.Members[0].AwaitReady()
		cli := client(t, c.Members[0].ClientURL)
		testkit.Until(t, "the wait for the third member", func() bool { return log.Count("may have a copy") >= 2 })
		if r := integrityOf(t, cli); r.GetMissingValues() != 1 || r.GetLostValues() != 0 {
			t.Fatalf("while a member is down: %v", r)
		}

		c.Members[2].Launch()
		for _, m := range c.Members {
			m.AwaitReady()
			cli := client(t, m.ClientURL)
			testkit.Until(t, "the loss", func() bool { r := integrityOf(t, cli); return r.GetLostValues() == 1 && r.GetMissingValues() == 0 })
			_, err := cli.Txn(testContext(t)).If(clientv3.Compare(clientv3.Value("a"), "=", "x")).Then(clientv3.OpPut("b", "x")).Commit()
			if status.Code(err) != codes.DataLoss || !strings.Contains(err.Error(), `key "a"`) {
				t.Errorf("a transaction on %s: %v", m.Name, err)
			}
			if got, err := cli.Get(testContext(t), "b"); err != nil || string(got.Kvs[0].Value) != valueOnDisk("b") {
				t.Errorf("another key on %s: %v", m.Name, err)
			}
		}

		if _, err := cli.HashKV(testContext(t), c.Members[0].ClientURL, 0); status.Code(err) != codes.DataLoss || strings.Contains(err.Error(), `"a"`) {
			t.Errorf("a hash, which must not name the key: %v", err)
		}
		if reason := cancelReasonOf(t, cli, "a"); !strings.Contains(reason, `key "a"`) {
			t.Errorf("a watch was canceled with %q", reason)
		}
		if keys := integrityOf(t, cli).GetLostKeys(); len(keys) != 1 || !strings.HasPrefix(keys[0], `"a"`) {
			t.Errorf("the report names %q", keys)
		}

		cli = checkLostKeysHidden(t, cli)
		before := integrityOf(t, cli).GetLostEarlierValues()
		put, err := cli.Put(testContext(t), "a", "new")
		if after := integrityOf(t, cli).GetLostEarlierValues(); before != 0 || after != 1 {
			t.Errorf("lost earlier values: %d before the key was overwritten, %d afterwards", before, after)
		}
		if err == nil {
			_, err = cli.Compact(testContext(t), put.Header.Revision, clientv3.WithCompactPhysical())
		}
		if err != nil {
			t.Fatal(err)
		}

		snapshot, err := cli.Snapshot(testContext(t))
		if err == nil {
			_, err = io.Copy(io.Discard, snapshot)
		}
		if err != nil || integrityOf(t, cli).GetLostValues() != 0 {
			t.Errorf("a snapshot after the key was overwritten: %v", err)
		}
	})
}
