package restores_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A time from before a restore is in the parent's backups. A revocation by the successor stays in effect.
func TestRestoreFrom_timeInParent(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := startSiteOf(t, 1, true)
		m := s.Members
		root := s.client(m[0], "root")
		s.awaitBackup(s.put(root, "a"))
		alice := s.client(m[0], "alice")
		target := time.Now().Truncate(time.Second).Add(time.Second)
		testkit.Until(t, "a later second", func() bool { return time.Now().Unix() > target.Unix() })
		s.awaitBackup(s.put(alice, "b"))

		s.destroy(m...)
		s.flags = func(c *daemon.Config) { c.RestoreFrom = s.store }
		start(m...)
		s.put(root, "c")
		_, err := conclavepb.NewPKIClient(root.ActiveConnection()).Revoke(t.Context(), &conclavepb.RevokeRequest{User: "alice"})
		must(t, err)
		seen := s.put(root, "d")
		s.awaitBackup(seen)

		s.destroy(m...)
		s.flags = func(c *daemon.Config) {
			c.RestoreFrom = s.store
			c.RestoreTo = target.Format(time.RFC3339)
		}
		start(m...)
		s.wantKeys(root, "a", seen)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := alice.Get(ctx, "a"); err == nil {
			t.Error("the revoked certificate works again")
		}
	})
}

// After a rollback, both histories can be restored. The flag that selected one does not affect a later restore.
func TestRestoreFrom_rollback(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := startSiteOf(t, 1, false)
		m := s.Members[0]
		saved := filepath.Join(t.TempDir(), "saved")
		c := s.client(m, "")
		parent := s.awaitBackup(s.put(c, "a"))

		// Roll the data directory back to before the write of b, so that x and y are on a second branch.
		m.Stop()
		must(t, os.CopyFS(saved, os.DirFS(m.Dir)))
		start(m)
		s.awaitBackup(s.put(c, "b"))
		s.destroy(m)
		must(t, os.Rename(saved, m.Dir))
		start(m)
		s.put(c, "x")
		seen := s.put(c, "y")

		var ambiguous *branch.AmbiguousError
		s.flags = func(c *daemon.Config) { c.RestoreFrom = s.store }
		preview := func(selector string) (string, error) {
			cfg := m.Config()
			cfg.RestoreIncarnation = selector
			facts, _, err := daemon.PreviewRestore(t.Context(), cfg)
			return strings.Join(facts, "\n"), err
		}

		testkit.UntilNoError(t, time.Minute, "both branches", func() error {
			if _, err := preview(""); !errors.As(err, &ambiguous) || len(ambiguous.Selectors) != 2 {
				return fmt.Errorf("want a choice between two branches, got: %w", err)
			}
			for _, selector := range ambiguous.Selectors {
				facts, err := preview(selector)
				isParent := strings.HasPrefix(selector, parent)
				if err != nil || (!isParent && !strings.Contains(facts, fmt.Sprintf("(revision %d), starting", seen))) {
					return fmt.Errorf("%s: %w", facts, err)
				}
			}
			return nil
		})

		s.destroy(m)
		parentSelector := ambiguous.Selectors[slices.IndexFunc(ambiguous.Selectors, func(id string) bool { return strings.HasPrefix(id, parent) })]
		s.flags = func(c *daemon.Config) {
			c.RestoreFrom = s.store
			c.RestoreIncarnation = parentSelector
		}
		start(m)
		s.wantKeys(c, "ab", seen)

		s.awaitBackup(s.put(c, "c"))
		s.destroy(m)
		s.wantRefusal("out of date", m)
	})
}

// The first restore goes too far back, and replaces the CAs. The second keeps the new CAs. It treats a
// role that the first restored cluster lacks as deleted only if that cluster may have deleted it.
func TestRestoreFrom_secondAttempt(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := startSiteOf(t, 1, true)
		m := s.Members[0]
		root := s.client(m, "root")
		mark := func(key string) string {
			s.awaitBackup(s.put(root, key))
			at := time.Now()
			testkit.Until(t, "a later second", func() bool { return time.Now().Unix() > at.Unix() })
			return at.Format(time.RFC3339)
		}

		early := mark("a")
		_, err := root.RoleAdd(t.Context(), "app")
		must(t, err)
		late := mark("c")
		mark("d")
		s.destroy(m)

		preview := func(to, cas string, asCopy bool) (string, error) {
			cfg := m.Config()
			cfg.RestoreFrom = s.store
			cfg.RestoreTo = to
			cfg.RestoreCAs = cas
			cfg.RestoreCopy = asCopy
			if asCopy {
				cfg.BackupTo = t.TempDir()
			}
			facts, _, err := daemon.PreviewRestore(t.Context(), cfg)
			return strings.Join(facts, "\n"), err
		}
		if facts, err := preview("", "", true); err != nil || !strings.Contains(facts, "CAs are replaced") {
			t.Errorf("a copy: %s, %v", facts, err)
		}

		s.flags = func(c *daemon.Config) {
			c.RestoreFrom = s.store
			c.RestoreTo = early
			c.RestoreCAs = "new"
		}
		start(m)
		s.awaitBackup(restore.Margin)
		s.destroy(m)
		if facts, err := preview(late, "", false); err != nil || !strings.Contains(facts, "CAs are kept") || strings.Contains(facts, "stays deleted") {
			t.Errorf("the second restore: %s, %v", facts, err)
		}

		s.flags = func(c *daemon.Config) { c.RestoreFrom = s.store }
		start(m)
		root = s.client(m, "root")
		_, err = root.RoleAdd(t.Context(), "app")
		must(t, err)
		_, err = root.RoleDelete(t.Context(), "app")
		must(t, err)
		mark("e")
		s.destroy(m)
		if facts, err := preview(late, "", false); err != nil || !strings.Contains(facts, `role "app" stays deleted`) {
			t.Errorf("after the role was added and deleted: %s, %v", facts, err)
		}
	})
}
