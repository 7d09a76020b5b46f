package branch

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/backup"
)

// wantConflict runs the periodic check, and expects a conflict that contains all parts, or none if there are no parts.
func wantConflict(t *testing.T, c *cluster, parts ...string) {
	t.Helper()
	c.tick()
	for _, part := range parts {
		if !strings.Contains(c.finding.Conflict, part) {
			t.Errorf("%q lacks %q", c.finding.Conflict, part)
		}
	}
	if len(parts) == 0 && c.finding.Conflict != "" {
		t.Errorf("a conflict: %s", c.finding.Conflict)
	}
}

// An idle cluster shows with one snapshot that it is alive. Its advice ends the conflict.
func TestTracker_claimedWhileIdle(t *testing.T) {
	w := newSimulation(t, true)
	original := w.newCluster(0)
	drill := w.restore(0, 0, Request{})
	wantConflict(t, original, "claims to succeed", claimName(original.ID), drill.ID, "/store0")
	if _, err := w.read(0, 0).Choose(Request{}); err == nil {
		t.Error("a restore does not ask")
	}

	last := original.last
	if original.tick(); original.last != last {
		t.Error("it takes another snapshot")
	}
	wantConflict(t, drill, "from a predecessor", "--restore-incarnation "+original.ID+".")

	w.memory[0].remove(drill.ID)
	w.memory[0].remove(claimName(original.ID))
	wantConflict(t, original)
}

func TestTracker_rollback(t *testing.T) {
	for _, continuous := range []bool{false, true} {
		w := newSimulation(t, continuous)
		c := w.newCluster(0)
		saved := c.diskState
		if c.change(false); !continuous {
			c.snapshot()
		}

		rolledBack := w.start(saved, 0)
		wantConflict(t, rolledBack, "rolled back", "--restore-incarnation "+c.ID+".")
		if rolledBack.ID == c.ID || rolledBack.last.Incarnation != rolledBack.ID {
			t.Errorf("the snapshot %s continues the branch", rolledBack.last)
		}

		w.memory[0].remove(c.ID)
		wantConflict(t, rolledBack)

		rolledBack.change(false)
		rolledBackTwice := w.start(saved, 0)
		wantConflict(t, rolledBackTwice, "rolled back", rolledBack.ID)
	}
}

// A recovery continues the backups, unless they have writes that the survivor lacked.
func TestTracker_recovery(t *testing.T) {
	for _, behind := range []bool{false, true} {
		w := newSimulation(t, true)
		c := w.newCluster(0)
		c.change(false)
		survivor := c.diskState
		if behind {
			c.change(true)
		}

		next := w.start(w.recovered(survivor), 0)
		next.tick()
		choice, err := w.read(0, 0).Choose(Request{})
		if (err != nil) != behind || (next.finding.Conflict != "") != behind || (!behind && choice.Head.ID != next.ID) {
			t.Errorf("survivor behind: %t; %v; %+v", behind, err, next.finding)
		}
	}
}

// etcd overwrites the log position, so a cluster that returns from it cannot tell whether it lacks a revocation.
// A higher revision in the backups still proves a loss. The first remedy loses nothing.
func TestTracker_returnFromEtcd(t *testing.T) {
	for writes, want := range []string{"the backups may have changes", "the backups have changes"} {
		w := newSimulation(t, true)
		c := w.newCluster(0)
		saved := c.diskState
		saved.Index = 0
		for range writes {
			c.change(false)
		}

		returned := w.start(w.recovered(saved), 0)
		wantConflict(t, returned, want)
		firstRemedy, _, _ := strings.Cut(returned.finding.Conflict, "--restore-incarnation")
		if !strings.Contains(firstRemedy, "To keep this cluster's state") || strings.Contains(firstRemedy, "its successor lacks") != (writes > 0) {
			t.Errorf("%d writes: %s", writes, returned.finding.Conflict)
		}

		if _, err := w.read(0, 0).Choose(Request{}); err == nil {
			t.Error("a restore does not ask")
		}

		w.memory[0].remove("i" + c.ID)
		wantConflict(t, returned)
	}
}

// A recovery makes no choice between the branches, so the conflict stays.
func TestTracker_recoveryAfterRollback(t *testing.T) {
	w := newSimulation(t, true)
	c := w.newCluster(0)
	saved := c.diskState
	c.change(true)
	rolledBack := w.start(saved, 0)
	rolledBack.tick()
	wantConflict(t, w.start(w.recovered(rolledBack.diskState), 0), "from a predecessor", "--restore-incarnation "+c.ID+".")
}

// A damaged record makes a restore ask, and the running cluster stores it again.
func TestTracker_repairsItsRecord(t *testing.T) {
	w := newSimulation(t, true)
	c := w.start(w.recovered(w.newCluster(0).diskState), 0)
	c.tick()
	name := recordName(c.ID, c.Record)
	w.memory[0].objects[name][20] ^= 1
	if _, err := w.read(0, 0).Choose(Request{}); err == nil || !strings.Contains(err.Error(), name+" in /store0 is damaged") {
		t.Error(err)
	}

	c.tick()
	if _, err := w.read(0, 0).Choose(Request{}); err != nil {
		t.Error(err)
	}
}

// An empty cluster with the same flags competes with its namesake. One with another ID is only noted.
func TestTracker_unrelatedClusters(t *testing.T) {
	w := newSimulation(t, false)
	c := w.newCluster(0)
	c.change(false)
	c.snapshot()
	wantConflict(t, w.newCluster(0), "an earlier cluster with the same ID")
	for _, id := range []uint64{0, 2} {
		unrelated := w.start(diskState{State: State{ID: w.newID(), Revision: 1}, cluster: id}, 0)
		if wantConflict(t, unrelated); unrelated.finding.Note == "" {
			t.Errorf("cluster %d has no note", id)
		}
	}
}

// The changes that the new cluster lacks are only in the segments of its namesake.
func TestTracker_sameIDWithSegments(t *testing.T) {
	w := newSimulation(t, true)
	c := w.newCluster(0)
	c.snapshot()
	c.change(false)
	wantConflict(t, w.newCluster(0), "an earlier cluster with the same ID")
}

// The report names each branch that a rollback has left behind.
func TestTracker_twoRollbacks(t *testing.T) {
	w := newSimulation(t, false)
	c := w.newCluster(0)
	var abandoned []string
	for range 2 {
		image := c.diskState
		c.change(false)
		c.snapshot()
		abandoned, c = append(abandoned, c.ID), w.start(image, 0)
	}
	wantConflict(t, c, abandoned...)
}

// A backup that a deposed leader finishes late is not a rollback. One from before the restart is, although
// the clients have written beyond it while the store was down.
func TestTracker_backupBeyondBaseline(t *testing.T) {
	for age, rollback := range map[time.Duration]bool{0: false, time.Hour: true} {
		w := newSimulation(t, false)
		c := w.newCluster(0)
		id := c.ID
		w.memory[0].down = true
		if _, err := c.examine(); err == nil {
			t.Fatal("the store is down")
		}

		c.change(false)
		w.memory[0].down = false
		c.store(backup.Name{Cluster: 1, Member: 2, Incarnation: id, Revision: c.Revision, Time: w.now().Add(-age)}.String())
		if c.tick(); (c.ID != id) != rollback {
			t.Errorf("a backup of %v ago: branch %s", age, c.ID)
		}
	}
}

// A record that cannot be stored is reported, and does not stop the snapshots.
func TestTracker_lockedDamage(t *testing.T) {
	w := newSimulation(t, true)
	c := w.start(w.recovered(w.newCluster(0).diskState), 0)
	c.tick()
	w.memory[0].locked = true
	w.memory[0].objects[recordName(c.ID, c.Record)] = nil
	wantConflict(t, c, "cannot tell", recordName(c.ID, c.Record))
}

// A copy that was restarted with the original's destination is a conflict for both.
func TestTracker_copyInOriginalsStore(t *testing.T) {
	w := newSimulation(t, true)
	original := w.newCluster(0)
	moved := w.start(w.restore(0, staging, Request{Copy: true}).diskState, 0)
	wantConflict(t, moved, "a copy shares", original.ID)
	wantConflict(t, original, "a copy shares", moved.ID)
}

// Only a restore settles a conflict. Later recoveries, each with another cluster ID, do not hide it.
func TestTracker_conflictWithGrandparent(t *testing.T) {
	w := newSimulation(t, true)
	c := w.newCluster(0)
	behind := c.diskState
	c.change(false)
	first := w.start(w.recovered(behind), 0)
	first.tick()
	wantConflict(t, w.start(w.recovered(first.diskState), 0), "--restore-incarnation "+c.ID+".")
}

// The hosts boot once without their volumes. When the cluster is back, a restore chooses it, or it reports why not.
func TestTracker_emptyBoot(t *testing.T) {
	for name, tc := range map[string]struct{ continuous, restored, written bool }{
		"snapshots":              {},
		"continuous":             {continuous: true},
		"a restored cluster":     {restored: true},
		"written, in a snapshot": {written: true},
		"written, in a segment":  {written: true, continuous: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSimulation(t, tc.continuous)
			c := w.newCluster(0)
			if c.change(false); tc.restored {
				c = w.restore(0, 0, Request{})
			}

			empty := w.newCluster(0)
			if tc.written {
				empty.change(false)
			}
			if !tc.continuous {
				empty.snapshot()
			}
			if _, err := w.read(0, 0).Choose(Request{}); err == nil && !tc.written {
				t.Error("a restore does not ask, although the empty cluster is the latest")
			}

			restarted := w.start(c.diskState, 0)
			restarted.last = c.last // no snapshot is due
			if tc.written {
				wantConflict(t, restarted, "a later cluster with the same ID", empty.ID)
				if _, err := w.read(0, 0).Choose(Request{}); err == nil {
					t.Error("a restore drops the written keys without asking")
				}
				w.memory[0].remove(empty.ID)
			}
			wantConflict(t, restarted)
			if choice, err := w.read(0, 0).Choose(Request{}); err != nil || choice.Head.ID != c.ID {
				t.Errorf("a restore chooses %q: %v", choice.Selector, err)
			}
		})
	}
}
