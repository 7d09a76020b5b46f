//go:build linux

package autopilot_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/probe"
)

// snapshotVolume copies the data directory of a stopped host. The returned function stops the host and restores the copy.
func (g *group) snapshotVolume(name string) (rollBack func()) {
	g.t.Helper()
	dir := g.host(name).Dir
	snapshot := filepath.Join(g.t.TempDir(), "volume")
	must(g.t, exec.Command("cp", "-a", dir, snapshot).Run())
	return func() {
		g.wipe(name)
		must(g.t, exec.Command("cp", "-a", snapshot, dir).Run())
	}
}

// expectRollbackRefused starts a host until it exits for a reason. It must leave its data in place. Like a supervisor,
// it repeats the start, because on a busy machine the others may have no leader for a while.
func (g *group) expectRollbackRefused(name, reason string) {
	g.t.Helper()
	g.await("the refusal of "+name, func() error {
		g.start(name)
		if err := g.host(name).AwaitExit(); err == nil || !strings.Contains(err.Error(), reason) {
			return fmt.Errorf("want %q, got %w", reason, err)
		}
		return nil
	})
	_, err := os.Stat(filepath.Join(g.host(name).Dir, "member/snap/db"))
	must(g.t, err)
	g.awaitDoctor(name, reason)
}

// expectRollbackHealed starts a host until it sets its data aside.
func (g *group) expectRollbackHealed(name string) {
	g.t.Helper()
	g.awaitDoctor(name, "it sets its data aside")
	resetsBefore := len(g.logLines(name, resetText))
	handledExits := -1 // below any count, so that the first poll starts the host

	g.await("the reset of "+name, func() error {
		loggedExits := len(g.logLines(name, `"message":"stopped"`))
		if len(g.logLines(name, resetText)) > resetsBefore {
			return nil
		}

		// Like a supervisor, restart the host after each exit.
		var err error
		if loggedExits > handledExits {
			handledExits = loggedExits
			err = g.host(name).Shutdown()
			g.start(name)
		}
		return errors.Join(errors.New("it still has its data"), err)
	})
}

const resetText = "set it aside to join under a new ID"

// awaitDoctor waits until doctor's report on the next start of a host contains a text.
func (g *group) awaitDoctor(name, text string) {
	g.t.Helper()
	ctx := g.t.Context()
	g.await("the doctor on "+name, func() error {
		if findings := fmt.Sprint(probe.New(ctx, g.host(name).Config(), false).Membership(ctx)); !strings.Contains(findings, text) {
			return fmt.Errorf("want %q, got %q", text, findings)
		}
		return nil
	})
}

// From the second time on, the volume has a member that the cluster has removed.
func TestRollback_healsUpToTheLimit(t *testing.T) {
	skipUnlessLong(t)
	g := newGroup(t, 3, 3)
	g.configureHost["m3"] = func(cfg *daemon.Config) { cfg.AuditLog = g.path("audit.log") }
	g.form("m1 m2 m3")
	g.awaitIncarnation("m3")
	g.stop("m3")
	rollBack := g.snapshotVolume("m3")
	g.start("m3")
	g.awaitData("m1 m2 m3")

	used := map[string]bool{g.id("m3", "m1"): true}
	for range 3 {
		rollBack()
		g.expectRollbackHealed("m3")
		g.awaitData("m1 m2 m3")
		id := g.id("m3", "m1")
		if used[id] {
			t.Fatalf("m3 has returned with its old ID %s, and has forgotten its votes", id)
		}
		used[id] = true
		for _, kept := range []string{"snap/db", "wal"} {
			_, err := os.Stat(filepath.Join(g.host("m3").Dir, "before-reset-1/member", kept))
			must(t, err)
		}
		g.awaitMetrics("m3", "conclave_autopilot_resets_total 1")
		if testing.Short() {
			return
		}
	}

	rollBack()
	g.expectRollbackRefused("m3", "already replaced 3")

	records, err := os.ReadFile(g.path("audit.log"))
	must(t, err)
	audited := strings.Count(string(records), "was rolled back")
	logged := len(g.logLines("m3", resetText))
	if audited != 3 || logged != 3 {
		t.Errorf("%d resets were audited and %d logged, want 3", audited, logged)
	}
}

// The other machines were rolled back even further, with their records, so only this volume has a write.
func TestRollback_keepsWritesThatTheLeaderLacks(t *testing.T) {
	skipUnlessLong(t)
	skipIfShort(t)
	g := newGroup(t, 3, 3)
	g.form("m1 m2 m3")
	g.awaitIncarnation("m1 m2 m3")
	g.stop("m1 m2 m3")
	rollBack := []func(){g.snapshotVolume("m1"), g.snapshotVolume("m2")}

	g.start("m1 m2 m3")
	g.run("m3", "put", "later", value)
	g.stop("m3")
	rollBack = append(rollBack, g.snapshotVolume("m3"))
	g.start("m3")
	g.awaitData("m1 m2 m3")

	for _, f := range rollBack {
		f()
	}
	must(t, os.RemoveAll(g.path("m1/membership")))
	must(t, os.RemoveAll(g.path("m2/membership")))

	g.start("m1")
	g.expectRollbackRefused("m3", "no leader confirms a quorum")
	g.start("m2")
	g.run("m1", "put", key, value)
	g.expectRollbackRefused("m3", "may have writes that the leader")
}

// awaitIncarnation waits until the hosts have recorded their cluster's incarnation ID.
func (g *group) awaitIncarnation(names string) {
	g.t.Helper()
	for _, m := range g.hosts(names) {
		g.await("the incarnation ID of "+m.Name, func() error {
			id, _, err := datadir.At(m.Dir, "").Load()
			if err == nil && id.Incarnation == "" {
				return errors.New("it has none")
			}
			return err
		})
	}
}
