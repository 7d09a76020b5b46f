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
	"github.com/conclave-kv/conclave/internal/backup/segment"
)

// A floor is the cluster's state at some time, before the store has responded. A backup from before that
// time that is beyond it shows a rollback, even if clients have since written beyond the backup.
type floor struct {
	State
	at time.Time
	// leaderChanged is closed when other members may have stored backups since. It is nil if they never do.
	leaderChanged <-chan struct{}
}

const (
	// syncTimeout bounds the wait for a leader. A member with its own store takes backups even without one.
	syncTimeout = 2 * time.Second
	// clockSkew is by how much the clocks of two members may differ.
	clockSkew = time.Minute
)

func (t *Tracker) sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	return t.o.Member.Sync(ctx)
}

// takeFloor takes a floor, unless the last one is still valid, or it is not this member's turn.
func (t *Tracker) takeFloor(ctx context.Context) {
	if t.floor.valid() {
		return
	}
	leads, changed := t.o.Member.Leads()
	if t.floor = nil; t.o.Store.Own {
		leads, changed = true, nil
	}
	if now := t.o.Now(); leads && t.sync(ctx) == nil {
		t.floor = &floor{t.o.Member.State(), now, changed}
	}
}

func (f *floor) valid() bool {
	if f == nil {
		return false
	}
	select {
	case <-f.leaderChanged:
		return false
	default:
		return true
	}
}

// checkRollback starts a new branch if the store has a state of this one that the cluster never had.
func (t *Tracker) checkRollback(ctx context.Context, snapshots []backup.Stored) error {
	if t.o.Resumed != nil {
		if err := t.o.Resumed(ctx); err != nil {
			return err
		}
	}
	s := t.o.Member.State()
	if !s.CanRecord { // the lower revision of the next snapshot separates the branches
		t.floor = nil
		return nil
	}
	var names []backup.Name
	for _, b := range snapshots {
		names = append(names, b.Name)
	}
	if t.o.Resumed == nil && !t.endChecked {
		end, err := segment.Series{Cluster: t.o.Cluster, ID: s.ID}.Tail(ctx, t.o.Store, s.Index)
		if err != nil {
			return fmt.Errorf("list the backups: %w", err)
		}
		for _, b := range end {
			names = append(names, backup.Name{Incarnation: b.Incarnation, Member: b.Member, Index: b.Last, Revision: b.Revision, Time: b.To})
		}
	}
	if t.anyForeign(names, s) { // unless this member is only behind
		if err := t.sync(ctx); err != nil {
			return fmt.Errorf("compare the backups with the cluster: %w", err)
		}
		if s = t.o.Member.State(); t.anyForeign(names, s) {
			if err := t.Fork(ctx, s.ID); err != nil {
				return err
			}
		}
	}
	t.floor, t.endChecked = nil, true
	return nil
}

// anyForeign reports whether any backup of the cluster's branch is beyond its state, or was beyond the floor.
func (t *Tracker) anyForeign(names []backup.Name, s State) bool {
	return slices.ContainsFunc(names, func(n backup.Name) bool {
		beyond := func(s State) bool { return n.Index > s.Index || n.Revision > s.Revision }
		// A deposed leader may finish a backup after the floor was taken.
		earlier := t.floor.valid() && (n.Member == t.o.ID || n.Time.Before(t.floor.at.Add(-clockSkew)))
		return n.Incarnation == s.ID && (beyond(s) || earlier && beyond(t.floor.State) && (!t.o.Store.Own || n.Member == t.o.ID))
	})
}

// ErrRolledBack means that the cluster was rolled back, and cannot start a new branch.
var ErrRolledBack = errors.New(`the backups have changes that this cluster lacks, so its disks were rolled back: restore from them, ` +
	`or resume backups with "conclave upgrade finish" or a new --backup-to`)

// Fork starts a new branch, because the one with the given ID has changes that the cluster lacks.
// Error: ErrRolledBack.
func (t *Tracker) Fork(ctx context.Context, id string) error {
	s := t.o.Member.State()
	switch {
	case s.ID != id:
		return nil
	case !s.CanRecord:
		return ErrRolledBack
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
