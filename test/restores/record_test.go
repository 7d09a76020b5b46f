package restores_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A host boots without its data and backup volumes, and with a leftover --restore-from. Its record stops the restore.
func TestRestoreFrom_hostRemembersSuccessor(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := startSiteOf(t, 1, true)
		m := s.Members[0]
		old := s.store
		root := s.client(m, "root")
		parent := s.awaitBackup(s.put(root, "a"))
		s.destroy(m)

		volume := t.TempDir()
		s.store, s.flags = volume, func(c *daemon.Config) { c.RestoreFrom = old }
		start(m)
		seen := s.put(root, "b")
		child := s.awaitBackup(seen)
		record := filepath.Join(filepath.Dir(config.HostKeyFile(m.Config())), "membership", m.Name+".json")
		testkit.Until(t, "the host record", func() bool {
			text, _ := os.ReadFile(record)
			return strings.Contains(string(text), child)
		})
		s.destroy(m)

		s.store = t.TempDir()
		s.wantRefusal("--forget-cluster", m)
		if _, _, err := daemon.PreviewRestore(t.Context(), m.Config()); err == nil || !strings.Contains(err.Error(), child) {
			t.Errorf("the dry run: %v", err)
		}
		for name, change := range map[string]func(*daemon.Config){
			"an incarnation":          func(c *daemon.Config) { c.RestoreIncarnation = parent },
			"a copy":                  func(c *daemon.Config) { c.RestoreCopy = true },
			"a host without a record": func(c *daemon.Config) { c.HostKeyFile = filepath.Join(t.TempDir(), "host.key") },
		} {
			cfg := m.Config()
			change(&cfg)
			if _, _, err := daemon.PreviewRestore(t.Context(), cfg); err != nil {
				t.Errorf("the dry run with %s: %v", name, err)
			}
		}

		s.store = volume
		start(m)
		s.wantKeys(root, "ab", seen)
	})
}
