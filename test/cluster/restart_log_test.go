package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// After a restore or a recovery, --wal-dir or a mount can still lead to the previous log.
func TestRestart_logOfAnotherDirectory(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		wal := ""
		c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.WalDir = wal }})
		other := testcluster.Start(t, 1, testcluster.Options{}).Members[0]
		m := c.Members[0]
		m.Stop()
		other.Stop()
		wal = filepath.Join(other.Dir, "member", "wal")
		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "belongs to another data directory") {
			t.Errorf("the start: %v", err)
		}
		if _, err := datadir.Inspect(m.Dir, wal); err == nil || !strings.Contains(err.Error(), "belongs to another data directory") {
			t.Errorf("a command that only reads: %v", err)
		}
	})
}

// A backup tool, or an operator, has put back the database from before a restore. The log would be applied on top of it.
func TestRestart_databaseOfAnotherCluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var dirs []*datadir.Dir
		var m *testcluster.Member
		for range 2 {
			m = testcluster.Start(t, 1, testcluster.Options{}).Members[0]
			dir := datadir.At(m.Dir, "")
			testkit.Until(t, "the member has an incarnation ID", func() bool {
				id, _, _ := dir.Load()
				return id.Incarnation != ""
			})
			m.Stop()
			dirs = append(dirs, dir)
		}

		if err := os.Rename(dirs[0].StatePath(), dirs[1].StatePath()); err != nil {
			t.Fatal(err)
		}

		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "is the database of another cluster") {
			t.Errorf("the start: %v", err)
		}
	})
}

// Up to 0.8.0, a cluster has no incarnation ID until all founders have started.
func TestRestart_foreignDatabaseWithoutIncarnation(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		other := testcluster.Start(t, 1, testcluster.Options{}).Members[0]
		m := testcluster.Start(t, 1, testcluster.Options{}).Members[0]
		other.Stop()
		m.Stop()

		rewriteIdentity(t, m, `"incarnation": "\w+",\s*"state_has_incarnation": true,`, "")
		if err := os.Rename(datadir.At(other.Dir, "").StatePath(), datadir.At(m.Dir, "").StatePath()); err != nil {
			t.Fatal(err)
		}

		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "it does not list this member") {
			t.Errorf("the start: %v", err)
		}
	})
}

func TestRestart_forgottenWALDir(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		wal := filepath.Join(t.TempDir(), "wal")
		m := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.WalDir = wal }}).Members[0]
		m.Stop()
		if r, err := datadir.Inspect(m.Dir, ""); err != nil || len(r.Troubles) > 0 {
			t.Errorf("as a survivor: %v, %v", r, err)
		}

		wal = ""
		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "last ran with --wal-dir") {
			t.Errorf("the start: %v", err)
		}

		wal = filepath.Join(t.TempDir(), "mistyped")
		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "check --wal-dir") {
			t.Errorf("the start with another log: %v", err)
		}
	})
}
