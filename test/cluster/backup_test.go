package cluster_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// With a shared directory, only the leader takes backups, and the other members know of them. With separate
// directories, every member takes its own.
func TestBackup_sharedAndOwn(t *testing.T) {
	for name, shared := range map[string]bool{"shared": true, "own": false} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				dir := t.TempDir()
				c := testcluster.Start(t, 3, testcluster.Options{Configure: func(i int, cfg *daemon.Config) {
					if cfg.BackupTo = fmt.Sprintf("file://%s?shared=true", dir); !shared {
						cfg.BackupTo = filepath.Join(dir, fmt.Sprint(i))
					}
				}})

				connect := dialer(t, c)
				newest := map[string]int{}
				for _, m := range c.Members {
					debug := conclavepb.NewDebugClient(connect(m.ClientURL).ActiveConnection())
					testkit.Until(t, m.Name+" knows a backup", func() bool {
						r, err := debug.Raft(testContext(t), &conclavepb.RaftReportRequest{})
						if err != nil || r.Backup.GetAgeSeconds() < 0 || filepath.IsAbs(r.Backup.GetNewest()) {
							return false
						}
						newest[r.Backup.Newest]++
						return true
					})
				}

				files, err := filepath.Glob(filepath.Join(dir, "*.db"))
				if !shared {
					files, err = filepath.Glob(filepath.Join(dir, "?", "*.db"))
				}
				if want := map[bool]int{true: 1, false: 3}[shared]; err != nil || len(files) != want || len(newest) != want {
					t.Errorf("backup files %v, error %v; members report %v", files, err, newest)
				}

				for _, f := range files {
					restored := datadir.RestoreConfig{Snapshot: f, DataDir: t.TempDir(), Name: "m", InitialCluster: "m=http://localhost:1", PeerURLs: "http://localhost:1"}
					if _, err := datadir.Restore(restored); err != nil {
						t.Error(err)
					}
				}
			})
		})
	}
}
