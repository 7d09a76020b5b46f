package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	replay "github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// The leader stops while the backup store is unavailable and logs are truncated. The next leader has the changes,
// so the first snapshot and the segments restore the same keys as the cluster has.
func TestBackup_continuous(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		parent := t.TempDir()
		dir := filepath.Join(parent, "store")
		away := filepath.Join(parent, "away")
		key := filepath.Join(parent, "key")
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}

		private, public, err := backup.NewKey(time.Now())
		must(err)
		must(os.WriteFile(key, []byte(private), 0o600))
		must(os.Mkdir(dir, 0o700))

		c := testcluster.Start(t, 3, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
			cfg.BackupTo = "file://" + dir + "?shared=true"
			cfg.BackupEncryptTo = []string{public}
			cfg.BackupContinuous = true
			cfg.BackupMaxLoss = time.Second
			cfg.SnapshotCount = 1
			cfg.SnapshotCatchUpEntries = 1
		}})

		destination, _, err := backup.OpenStore(dir, "")
		must(err)
		store, err := segment.StoreOf(destination)
		must(err)

		var window segment.Window
		restorable := func(revision int64) {
			testkit.Until(t, fmt.Sprint("revision ", revision, " is restorable"), func() bool {
				catalog, _ := segment.List(t.Context(), store)
				window, err = segment.Find(catalog.Windows(), segment.Target{})
				return err == nil && window.Last.Revision == revision
			})
		}
		restorable(1)

		leader := c.AwaitLeader()
		connect := dialer(t, c)
		survivors := []*clientv3.Client{connect(c.Members[(leader+1)%3].ClientURL), connect(c.Members[(leader+2)%3].ClientURL)}
		cl := survivors[0]
		revision := int64(0)

		write := func() {
			lease, err := cl.Grant(testContext(t), 600)
			must(err)
			for i := range 20 {
				r, err := cl.Put(testContext(t), fmt.Sprint("key", i%7), fmt.Sprint(revision), clientv3.WithLease(lease.ID))
				must(err)
				revision = r.Header.Revision
			}
		}
		report := func(cl *clientv3.Client) *conclavepb.RaftReport {
			r, _ := conclavepb.NewDebugClient(cl.ActiveConnection()).Raft(testContext(t), &conclavepb.RaftReportRequest{})
			return r
		}

		write()
		restorable(revision)

		must(os.Rename(dir, away))
		write()
		testkit.Until(t, "the logs are truncated", func() bool {
			return report(survivors[0]).GetLog().GetFirstIndex() >= window.Last.Index && report(survivors[1]).GetLog().GetFirstIndex() >= window.Last.Index
		})

		c.Members[leader].Stop()
		write()
		testkit.Until(t, "the new leader reports the failure", func() bool {
			return report(survivors[0]).GetBackup().GetContinuous().GetFailure()+report(survivors[1]).GetBackup().GetContinuous().GetFailure() != ""
		})

		must(os.Rename(away, dir))
		restorable(revision)
		if len(window.Bases) != 1 || window.First.Revision != 1 {
			t.Fatalf("the window begins at %v, and has %d snapshots", window.First, len(window.Bases))
		}

		cursor, err := replay.Open(t.Context(), segment.Reader{Store: store, KeyFile: key}, window, segment.Target{}, filepath.Join(parent, "db"))
		must(err)
		defer cursor.Close()
		must(cursor.Advance(t.Context(), segment.Target{}))
		got, err := cursor.HashKV(revision)
		must(err)
		want, err := cl.HashKV(testContext(t), cl.Endpoints()[0], revision)
		if must(err); got.Sum != want.Hash {
			t.Errorf("the restored keys have the hash %x, the cluster's %x", got.Sum, want.Hash)
		}

		for _, cl := range survivors { // one of them forwards the request
			write()
			r, err := conclavepb.NewBackupsClient(cl.ActiveConnection()).Take(testContext(t), &conclavepb.TakeBackupRequest{})
			must(err)
			if _, err := os.Stat(filepath.Join(dir, r.Name)); err != nil || r.Revision != revision {
				t.Errorf("a backup at revision %d: %v, %v", revision, r, err)
			}
		}
	})
}

// Hosts that have lost everything restore with their usual flags, with any discovery method.
func TestRestoreFrom_discovery(t *testing.T) {
	testcluster.RealTime(t, "needs DNS and discovery services")
	t.Parallel()

	for name, method := range discoveryMethods {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var find func(*daemon.Config)
			dir := t.TempDir()
			from := ""
			c := testcluster.New(t, 2, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
				find(cfg)
				cfg.BackupTo = "file://" + dir + "?shared=true"
				cfg.BackupContinuous = true
				cfg.BackupMaxLoss = time.Second
				cfg.RestoreFrom = from
			}})

			find = method(t, c)
			start := func() *clientv3.Client {
				launchAll(c.Members...)
				return client(t, c.Endpoints()...)
			}

			put, err := start().Put(testContext(t), "k", "v")
			if err != nil {
				t.Fatal(err)
			}

			source, err := config.RestoreSource(config.Config{RestoreFrom: dir})
			if err != nil {
				t.Fatal(err)
			}
			testkit.Until(t, "the backup", func() bool {
				plan, err := replay.Choose(t.Context(), replay.Request{Stores: []branch.Store{{Store: source}}})
				return err == nil && plan.Window.Last.Index > 0 && plan.Window.Last.Revision >= put.Header.Revision
			})

			for _, m := range c.Members {
				destroy(t, m)
			}
			from = dir
			if got, err := start().Get(testContext(t), "k"); err != nil || len(got.Kvs) != 1 || got.Header.Revision < replay.Margin {
				t.Errorf("got %v, %v", got, err)
			}
		})
	}
}
