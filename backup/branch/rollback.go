package branch

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// A baseline is the cluster's state at a time before the store was listed. A backup that is older than the
// baseline but has a later state proves a rollback, even if clients have since written past that backup.
type baseline struct {
	State
	at time.Time
	// leaderChanged is closed when other members may have stored backups since. It is nil if they never do.
	leaderChanged <-chan struct{}
}

const (
	// syncTimeout bounds the wait for a leader. A member with its own store takes backups even without one.
	syncTimeout = 2 * time.Second
	// clockSkew is the largest expected difference between the clocks of two members.
	clockSkew = time.Minute
)

func (t *Tracker) sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	return t.o.Member.Sync(ctx)
}

// takeBaseline records a baseline, unless the last one is still valid, or this member does not take the
// backups.
func (t *Tracker) takeBaseline(ctx context.Context) {
	if t.baseline.valid() {
		return
	}

	leads, changed := t.o.Member.Leads()
	t.baseline = nil
	if t.o.Store.Own {
		leads = true
		changed = nil
	}

	now := t.o.Now()
	if leads && t.sync(ctx) == nil {
		t.baseline = &baseline{t.o.Member.State(), now, changed}
	}
}

func (f *baseline) valid() bool {
	return f != nil && (f.leaderChanged == nil || !wait.IsClosed(f.leaderChanged))
}

// checkRollback starts a new branch if the store has a state of this one that the cluster never had.
func (t *Tracker) checkRollback(ctx context.Context, snapshots []backup.Stored) error {
	if t.o.Resumed != nil {
		if err := t.o.Resumed(ctx); err != nil {
			return err
		}
	}

	s := t.o.Member.State()
	var names []backup.Name
	for _, b := range snapshots {
		names = append(names, b.Name)
	}
	if t.o.Resumed == nil && !t.endChecked {
		tail, err := segment.Series{Cluster: t.o.Cluster, ID: s.ID}.Tail(ctx, t.o.Store, s.Index)
		if err != nil {
			return fmt.Errorf("list the backups: %w", err)
		}
		for _, b := range tail {
			names = append(names, backup.Name{Incarnation: b.Incarnation, Member: b.Member, Index: b.Last, Revision: b.Revision, Time: b.To})
		}
	}

	if t.showsRollback(names, s) { // this member may only be lagging, so catch up and compare again
		if err := t.sync(ctx); err != nil {
			return fmt.Errorf("compare the backups with the cluster: %w", err)
		}
		if s = t.o.Member.State(); t.showsRollback(names, s) {
			if err := t.Fork(ctx, s.ID); err != nil {
				return err
			}
		}
	}

	t.baseline = nil
	t.endChecked = true
	return nil
}

// showsRollback reports whether a backup of the cluster's branch is beyond the state s, or beyond the baseline
// although it was taken earlier.
func (t *Tracker) showsRollback(names []backup.Name, s State) bool {
	return slices.ContainsFunc(names, func(n backup.Name) bool {
		beyond := func(s State) bool { return n.Index > s.Index || n.Revision > s.Revision }
		mine := n.Member == t.o.ID
		// A deposed leader may finish a backup after the baseline, so another member's must be clearly older.
		earlier := t.baseline.valid() && (mine || n.Time.Before(t.baseline.at.Add(-clockSkew)))
		sameStore := mine || !t.o.Store.Own
		beyondBaseline := earlier && sameStore && beyond(t.baseline.State)
		return n.Incarnation == s.ID && (beyond(s) || beyondBaseline)
	})
}

// ErrRolledBack means that the cluster was rolled back, and cannot start a new branch.
var ErrRolledBack = errors.New(`the backups have changes that this cluster lacks, so its disks were rolled back: ` +
	`resume backups with a new --backup-to, or with "conclave upgrade finish", after which "conclave doctor" says how to get those changes back`)

// Fork starts a new branch, because the one with the given ID has changes that the cluster lacks.
// Error: ErrRolledBack.
func (t *Tracker) Fork(ctx context.Context, id string) error {
	s := t.o.Member.State()
	if s.ID != id {
		return nil
	}

	parent := ParseRecord(s.Record)
	parent.ID = id
	r := parent.Child(Rollback, t.o.Cluster, Mark{s.Index, s.Revision, t.o.Now().UTC().Truncate(time.Second)}, s.Revision)
	var random [16]byte
	rand.Read(random[:]) // never fails
	random[0] |= 0x80    // see segment.ListSnapshots
	r.ID = hex.EncodeToString(random[:])

	if err := t.o.Member.Start(ctx, r, s); err != nil {
		return fmt.Errorf("start a new branch of backups after a rollback: %w", err)
	}
	if err := t.o.Member.Sync(ctx); err != nil || t.o.Member.State().ID == id {
		return errors.Join(errors.New("cannot start a new branch of backups after a rollback"), err)
	}

	t.o.Log.Error().Str("parent", id).Str("branch", t.o.Member.State().ID).Int64("revision", s.Revision).
		Msg("the backups have changes that this cluster lacks, so its disks were rolled back; keeping them, and starting a new branch of backups")
	return nil
}
