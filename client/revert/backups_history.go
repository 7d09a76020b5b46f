package revert

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
)

// ErrNoChanges means that the backups have no segments from before the end of a history.
var ErrNoChanges = errors.New("the backups have no earlier changes; members store them only with --backup-continuous")

// Beginning is a target before all backups.
var Beginning = segment.Target{Time: time.Unix(0, 0)}

var errGap = errors.New("the history is incomplete")

// A Fork says where the last branch of a history has left its parent. It is zero if there was only one.
type Fork struct {
	// Revision is the first one of the branch.
	Revision int64
	// ParentEnd is the time of the parent's last backup, after a rollback. The cluster may have taken
	// writes before it noticed that, so its own changes are those after this time.
	ParentEnd time.Time
}

// A replay is one call of Backups.History.
type replay struct {
	*Backups
	keys Keys
	each func(time.Time, *mvccpb.Event) error
	// after is the start of the history. started says that a window was replayed.
	after   segment.Target
	started bool
}

// History calls each for the changes after one target and up to another, through all branches between
// them. Without upTo, it continues to the newest change; a revision there is one of the last branch. The
// times are those of the leader's clock. Error: ErrNoChanges, before any call of each.
func (b *Backups) History(ctx context.Context, keys Keys, after, upTo segment.Target, each func(time.Time, *mvccpb.Event) error) (fork Fork, err error) {
	first, err := b.locate(ctx, after)
	if err != nil {
		return fork, err
	}

	r := &replay{Backups: b, keys: keys, each: each, after: after}
	lineage := b.tree.Lineage(b.tree.Locate(b.head, segment.Target{Time: upTo.Time}))
	// The lineage is ordered newest first. Replay the ancestors here, oldest first, and the last branch below.
	for i := slices.Index(lineage, first); i > 0; i-- {
		parent, child := lineage[i], lineage[i-1]
		err := b.wrapError(parent, r.branch(ctx, parent, segment.Target{Time: child.At})) // it may have kept running
		if errors.Is(err, errGap) && after == Beginning {
			b.Notef("Warning: %v", err)
		} else if err != nil {
			return fork, err
		}

		b.Notef("%s", boundary(parent, child))
		fork = Fork{Revision: child.First}
		if child.Cause == branch.Rollback {
			fork.ParentEnd = parent.End.Time
		}
		if after != Beginning {
			r.after = segment.Target{Revision: child.First}
		}
	}

	if err = r.branch(ctx, lineage[0], upTo); err == nil && !r.started {
		err = ErrNoChanges
	}
	return fork, b.wrapError(lineage[0], err)
}

// boundary describes the start of a branch.
func boundary(parent, child *branch.Branch) string {
	text := fmt.Sprintf("At %s, a %s began incarnation %s with revision %d.", child.At.UTC().Format(time.RFC3339), child.Cause, child.ID, child.First)
	if fork := child.Fork.Revision; fork > 0 && fork < parent.End.Revision {
		text += fmt.Sprintf(" It lacks the changes of incarnation %s after revision %d.", parent.ID, fork)
	}
	if child.First < parent.End.Revision {
		text += " It uses some revisions again, so select the earlier changes by time."
	}
	return text
}

// branch replays the windows of one branch. A gap is an error, unless the history has no specific
// start and continues after it.
func (r *replay) branch(ctx context.Context, o *branch.Branch, upTo segment.Target) (gap error) {
	reached := o.First
	windows := o.Windows()
	endsInGap := func(w segment.Window) bool {
		return w.Broken() && (upTo == segment.Target{} || upTo.Time.After(w.Last.Time))
	}

	for i, w := range windows {
		from := r.after
		_, outsideErr := segment.Find([]segment.Window{w}, from)
		switch {
		// The window begins after the requested range.
		case upTo.Revision > 0 && w.First.Revision >= upTo.Revision, !upTo.Time.IsZero() && startsAfter(w, upTo):
			continue
		case len(w.Segments) == 0, outsideErr != nil && !startsAfter(w, from): // no changes, or only earlier ones
			if gap == nil && i == len(windows)-1 && endsInGap(w) {
				gap = gapAfter(w.Last)
			}
			continue
		case gap != nil && from != Beginning:
			return gap
		case gap != nil:
			r.Notef("Warning: %v", gap)
		}

		if outsideErr != nil {
			from = segment.Target{Revision: w.First.Revision}
			r.Notef("The backups have the changes after %s.", w.First)
		}
		if err := r.window(ctx, o, w, from, upTo); err != nil {
			return err
		}

		gap = nil
		reached = w.Last.Revision
		r.started = true
		if endsInGap(w) || upTo.Revision > reached {
			gap = gapAfter(w.Last)
		}
	}

	if gap == nil && r.started && upTo.Revision > reached {
		gap = gapAfter(segment.Target{Revision: reached})
	}
	return gap
}

func gapAfter(last fmt.Stringer) error {
	return fmt.Errorf("%w: the backups lack the changes directly after %s", errGap, last)
}

func (r *replay) window(ctx context.Context, o *branch.Branch, w segment.Window, after, upTo segment.Target) error {
	s, err := r.open(ctx, o, w, after)
	if err != nil {
		return err
	}
	defer s.Close()

	start, err := s.start(ctx, after)
	if err != nil {
		return err
	}

	err = s.cursor.Observe([]byte(r.keys.Key), []byte(r.keys.End), func(at time.Time, e *mvccpb.Event) error {
		if rev := e.Kv.ModRevision; rev <= start || (upTo.Revision > 0 && rev > upTo.Revision) {
			return nil // one entry can have several revisions
		}
		return r.each(at, e)
	})
	if err != nil {
		return err
	}
	return s.cursor.Advance(ctx, upTo)
}

// start returns the revision of a target, and leaves the state at or before it.
func (s *State) start(ctx context.Context, target segment.Target) (int64, error) {
	if target.Revision > 0 {
		return target.Revision, nil
	}
	if err := s.cursor.Advance(ctx, target); err != nil {
		return 0, err
	}
	revision, err := s.revisionOf(target)
	if err == nil && revision < s.cursor.At.Revision {
		err = fmt.Errorf("the backups have the changes only after %s", s.cursor.At)
	}
	return revision, err
}
