//go:build interop

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
)

// A release stores segments, restores them, and records the successor. The current version continues
// that store, and restores it without a flag, before and after it has recorded a branch there.
func TestReleased_continuousBackup(t *testing.T) {
	t.Parallel()
	old := released.Latest.Binary(t)
	g := newGroup(t, 1, false)
	m := g.Members[0]
	store := filepath.Join(g.Dir, "backups")
	flags := []string{"--backup-to", store, "--backup-continuous", "--backup-max-loss", "1s"}

	want := ""
	for i, step := range []struct {
		program string
		restore bool
	}{{old, false}, {old, true}, {conclave, false}, {conclave, true}, {conclave, true}} {
		if g.Program = step.program; step.restore {
			if err := os.RemoveAll(m.DataDir); err != nil {
				t.Fatal(err)
			}
			m.Launch(append(flags, "--restore-from", store)...)
		} else {
			m.Launch(flags...)
		}
		m.AwaitReady()
		if out, err := m.Ctl(conclave, "get", "--prefix", "k", "--keys-only"); err != nil || strings.Join(strings.Fields(out), "") != want {
			t.Fatalf("step %d: keys %q, want %q: %v", i, out, want, err)
		}

		key := fmt.Sprint("k", i)
		m.Run(conclave, "put", key, "v")
		want += key
		testkit.UntilNoError(t, serveTimeout, "the backup of "+key, func() error {
			dir := filepath.Join(t.TempDir(), "data")
			_, err := tryRun(g.Dir, "", step.program, "snapshot", "restore", store, "--data-dir", dir)
			if err != nil {
				return err
			}
			out, err := tryRun(g.Dir, "", conclave, "snapshot", "get", filepath.Join(dir, "member", "snap", "db"), key)
			if err == nil && !strings.Contains(out, key) {
				err = fmt.Errorf("a restore lacks it: %q", out)
			}
			return err
		})

		m.Proc.Stop()
	}
}
