package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/member/offline"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A Cursor is a state that moves forward through a window. The caller closes it, and removes its file.
type Cursor struct {
	*offline.Replay
	// Base is the snapshot that it started from. Skipped has the errors of better ones that were unusable.
	Base    backup.Name
	Skipped []error
	// At is the current state. Its time is that of the last entry, or that of the snapshot.
	At segment.Point

	path     string
	from     segment.Reader
	window   segment.Window
	verified segment.Point // the last state whose revision was compared with the cluster's
}

// errBadSnapshot means that another attempt to read a snapshot would fail too.
var errBadSnapshot = errors.New("the snapshot is unusable")

// Open downloads to path the best intact snapshot from which Advance reaches a target.
func Open(ctx context.Context, from segment.Reader, w segment.Window, target segment.Target, path string) (*Cursor, error) {
	c := &Cursor{path: path, from: from, window: w}
	for _, base := range w.BasesFor(target) {
		err := c.open(ctx, base.Name, target, path)
		if err == nil {
			return c, nil
		}
		err = errors.Join(fmt.Errorf("read %s: %w", base.Name, err), durable.Remove(path))
		if !isPermanent(err) {
			return nil, err
		}
		c.Skipped = append(c.Skipped, err)
	}
	if len(c.Skipped) == 0 {
		return nil, fmt.Errorf("%s %w: the first restorable point is %s", target, segment.ErrOutside, w.First)
	}
	return nil, c.Skipped[0]
}

// isPermanent reports whether an error is caused by the content of the store, and not by a failed request.
func isPermanent(err error) bool {
	return slices.ContainsFunc([]error{errBadSnapshot, fsm.ErrNotSnapshot, segment.ErrDamaged, offline.ErrDiverged, backup.ErrNoKey, fs.ErrNotExist},
		func(kind error) bool { return errors.Is(err, kind) })
}

func (c *Cursor) open(ctx context.Context, name backup.Name, target segment.Target, path string) (err error) {
	if err := download(ctx, c.from, name, path); err != nil {
		return err
	}
	if c.Replay, err = offline.OpenReplay(path); err != nil {
		return err
	}

	index, _ := c.Position()
	otherIndex := name.Index != 0 && index != name.Index
	otherBranch := name.Incarnation != "" && c.BranchID() != name.Incarnation
	if c.Revision() != name.Revision || otherIndex || otherBranch {
		err := fmt.Errorf("%w: its content (incarnation %q, revision %d) does not match its name", errBadSnapshot, c.BranchID(), c.Revision())
		return errors.Join(err, c.Close())
	}

	// A snapshot is taken shortly after the time in its name. That only matters if a later target is possible.
	if at := c.WrittenAt(); isTimeTarget(target) && at.Unix() > target.Time.Unix() && !at.After(c.window.Last.Time) {
		return errors.Join(fmt.Errorf("%w for %s: its first restorable point is %s", errBadSnapshot, target, segment.Point{Revision: name.Revision, Time: at}), c.Close())
	}

	c.Base = name
	c.At = segment.Point{Index: index, Revision: name.Revision, Time: name.Time}
	c.verified = c.At
	return nil
}

func isTimeTarget(t segment.Target) bool { return t.Revision == 0 && !t.Time.IsZero() }

// Advance applies the entries up to a target. One entry can have several revisions, so it may pass
// a target revision by some. After an error, which is a *segment.BrokenError if the content of the
// store caused it, the state is unusable.
func (c *Cursor) Advance(ctx context.Context, target segment.Target) error {
	byTime := isTimeTarget(target)
	reached := func() bool { return target.Revision > 0 && c.At.Revision >= target.Revision }
	if reached() {
		return nil
	}

	var before uint64 // entries up to here are before the target, whatever their times
	for e, err := range c.entries(ctx) {
		if err != nil {
			atTarget := byTime && c.At == c.verified && target.Time.Unix() == c.At.Time.Unix()
			if atTarget && isPermanent(err) {
				return nil // the target is the last restorable point
			}
			return c.brokenError(err)
		}

		timeCounts := byTime && e.Index > before && !e.Time.IsZero()
		afterTarget := e.Time.Unix() > target.Time.Unix()
		clockWentBack := c.At.Time.Sub(e.Time) > clockJump
		if timeCounts && (afterTarget || clockWentBack) {
			if before, err = c.lookAhead(ctx, e, target.Time); before == 0 {
				return err
			}
		}

		if err := c.Apply(offline.Entry(e)); errors.Is(err, offline.ErrDiverged) {
			return c.brokenError(err)
		} else if err != nil {
			return err
		}

		c.At.Index, c.At.Revision = e.Index, c.Revision()
		if !e.Time.IsZero() && e.Index >= before {
			c.At.Time = e.Time
		}
		if e.Revision != 0 {
			c.verified = c.At
		}
		if reached() {
			return nil
		}
	}

	needsWindowEnd := !byTime || target.Time.Unix() >= c.window.Last.Time.Unix()
	if c.At.Revision < c.window.Last.Revision && needsWindowEnd {
		return c.brokenError(fmt.Errorf("the segments up to revision %d are missing: %w", c.window.Last.Revision, fs.ErrNotExist))
	}
	return nil
}

// entries yields the entries after the current state.
func (c *Cursor) entries(ctx context.Context) iter.Seq2[segment.Entry, error] {
	index, term := c.Position()
	return c.from.Entries(ctx, c.window, segment.Position{ID: segment.ID{Index: index, Term: term}, Revision: c.At.Revision})
}

func (c *Cursor) brokenError(err error) error {
	if !isPermanent(err) {
		return err
	}
	return &segment.BrokenError{Last: c.verified, Err: withoutPoint(err)}
}

// withoutPoint unwraps a *segment.BrokenError, for callers to which its last restorable point does not apply.
func withoutPoint(err error) error {
	if broken, ok := errors.AsType[*segment.BrokenError](err); ok {
		return broken.Err
	}
	return err
}

// clockJump is how far the time of entries must go back to show that a leader's clock was wrong.
const clockJump = time.Minute

// lookAhead handles a next entry whose time is after the target, or long before that of the current state. Its
// leader's clock may have been wrong. If later entries resume at the time of the current state and are still
// before the target, lookAhead returns the index of the first of them. It returns 0 if the replay ends here.
func (c *Cursor) lookAhead(ctx context.Context, next segment.Entry, target time.Time) (uint64, error) {
	ahead := next.Time.After(c.At.Time)
	corrected := func(t time.Time) bool {
		return t.Unix() >= c.At.Time.Unix() && (!ahead || next.Time.Sub(t) > clockJump)
	}

	if !slices.ContainsFunc(c.window.Segments, func(s segment.Stored) bool { return s.Last > next.Index && corrected(s.To) }) {
		if ahead {
			return 0, nil
		}
		return next.Index, nil // it was the earlier time that was wrong
	}

	for e, err := range c.entries(ctx) {
		switch {
		case err != nil:
			return 0, c.brokenError(err)
		case !corrected(e.Time):
		case e.Time.Unix() <= target.Unix():
			return e.Index, nil
		default:
			return 0, nil
		}
	}
	return 0, nil
}
