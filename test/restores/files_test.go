package restores_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

func (s *site) snapshot(c *clientv3.Client) []byte {
	s.t.Helper()
	resp, err := c.SnapshotWithVersion(s.t.Context())
	must(s.t, err)
	defer resp.Snapshot.Close()
	content, err := io.ReadAll(resp.Snapshot)
	must(s.t, err)
	return content
}

// All hosts must restore the same content, whatever the file's name. Leaving the flag set causes no rollback.
func TestRestoreFrom_snapshotFiles(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := startSite(t, true)
		m := s.Members
		root := s.client(m[0], "root")
		s.awaitBackup(s.put(root, "a")) // the cluster has its incarnation ID
		old := s.snapshot(root)
		seen := s.put(root, "b")
		newest := s.snapshot(root)
		s.destroy(m...)

		volume := t.TempDir()
		stale := t.TempDir()
		daily := filepath.Join(volume, "daily.db")
		must(t, os.WriteFile(daily, newest, 0o400))
		must(t, os.WriteFile(filepath.Join(stale, "daily.db"), old, 0o400))
		restoreFrom := func(location string) {
			s.flags = func(c *daemon.Config) {
				c.RestoreFrom = location
				c.RestoreCAs = "keep"
			}
		}

		s.store = "file://" + t.TempDir() + "?shared=true"
		restoreFrom(daily)
		m[0].Launch()
		m[1].Launch()
		restoreFrom(stale)
		m[2].Launch()
		s.awaitLog("but this host found a snapshot file")

		must(t, os.Link(daily, filepath.Join(stale, "copy.db")))
		for _, member := range m {
			member.AwaitReady()
		}
		s.wantKeys(root, "ab", seen)
		if !testkit.Long() {
			return // each further disaster takes seconds
		}

		seen = s.put(root, "c")
		s.awaitBackup(seen)
		s.destroy(m...)
		restoreFrom(daily)
		s.wantRefusal("may be out of date", m...)
		restoreFrom(volume)
		start(m...)
		s.wantKeys(root, "abc", seen)
	})
}

// The revision also rises if the restored cluster is saved and restored before any write.
func TestRestoreFrom_snapshotOfEtcd(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		content := testkit.Gunzip(t, "../snapshots/testdata/etcd-3.5/snapshot.db.gz")
		path := filepath.Join(t.TempDir(), "snapshot")
		configure := func(_ int, c *daemon.Config) {
			c.RestoreFrom = path
			c.RestoreCAs = "new"
		}

		var seen int64
		for range 2 {
			must(t, os.WriteFile(path, content, 0o600))
			s := &site{t: t, Cluster: testcluster.Start(t, 1, testcluster.Options{Secure: true, Configure: configure})}
			root := s.client(s.Members[0], "root")
			resp, err := root.Get(t.Context(), "", clientv3.WithPrefix(), clientv3.WithCountOnly())
			must(t, err)
			if resp.Count == 0 || resp.Header.Revision < seen+restore.Margin {
				t.Fatalf("%d keys at revision %d, after revision %d", resp.Count, resp.Header.Revision, seen)
			}
			seen = resp.Header.Revision

			_, err = root.Defragment(t.Context(), s.Members[0].ClientURL)
			must(t, err)
			content = s.snapshot(root)
			s.Stop()
		}
	})
}
