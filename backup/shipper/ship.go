package shipper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// step ships the entries that are due, if there are any.
func (s *Shipper) step(ctx context.Context) error {
	if _, t := s.state(); !t.resumed {
		err := s.resume(ctx)
		s.withLock(func() {
			s.turn.attempted = true
			s.turn.resumed = err == nil
			stillInConflict := s.turn.conflict && err != nil
			s.turn.conflict = errors.Is(err, branch.ErrRolledBack) || stillInConflict
		})
		if err != nil {
			return err
		}
		wait.Signal(s.needBase)
	}

	// The previous leader may have been faster, or the cluster may have started a new branch.
	p, _ := s.state()
	if _, incarnation := s.o.Member.Applied(); s.pending != nil && (s.pending.Last <= p.Tip.Index || s.pending.Incarnation != incarnation) {
		s.pending = nil
		s.backlog = backlog{}
	}

	if s.pending == nil {
		err := s.seal()
		if errors.Is(err, ErrTruncated) {
			s.skipGap()
			err = nil
		}
		s.noteBase()
		if err != nil || s.pending == nil {
			return err
		}
	}

	if err := s.put(ctx, pendingFile, s.pending.Stored); err != nil {
		if errors.Is(err, errCopy) {
			s.pending = nil
		}
		return err
	}

	s.advance(Progress{Tip: s.pending.End})
	s.pending = nil
	s.backlog = backlog{}
	s.withLock(func() { s.turn.unshippedSince = time.Time{}; s.stats.Segments++ })
	return nil
}

// seal writes the entries after the tip to pendingFile, if they are due.
func (s *Shipper) seal() error {
	p, _ := s.state()
	applied, incarnation := s.o.Member.Applied()
	if s.backlog.scanned <= p.Tip.Index {
		s.backlog = backlog{scanned: p.Tip.Index}
	}

	// Scan for the first entry that changes anything for users. The backup lag counts from its time.
	oldestChange := time.Now()
	for !s.backlog.changed && s.backlog.scanned < applied.Index {
		e, err := s.o.Member.Entry(s.backlog.scanned + 1)
		if err != nil {
			return err
		}
		const overhead = 64 // of an entry in the log
		s.backlog = backlog{scanned: e.Index, quietBytes: s.backlog.quietBytes + len(e.Data) + overhead, changed: !s.o.Member.Quiet(e)}
		if age := time.Since(e.Time); s.backlog.changed && !e.Time.IsZero() && age > 0 {
			oldestChange = time.Now().Add(-age)
		}
	}

	mustShip := s.backlog.due(p.Tip, applied)
	s.withLock(func() {
		if !mustShip {
			s.turn.unshippedSince = time.Time{}
		} else if s.turn.unshippedSince.IsZero() || oldestChange.Before(s.turn.unshippedSince) {
			s.turn.unshippedSince = oldestChange
		}
	})
	if !mustShip {
		return nil
	}

	s.writer.Incarnation = incarnation
	var sealed segment.Summary
	err := s.create(pendingFile, func(w io.Writer) (err error) {
		sealed, err = s.writer.Write(w, p.Tip, applied, s.entries(p.Tip, applied))
		return err
	})
	if err == nil {
		s.pending = &sealed
		s.copyForTrial(p.Tip, applied)
	}
	return err
}

// entries yields the entries of the log after one position, up to another.
func (s *Shipper) entries(from, to segment.Position) iter.Seq2[segment.Entry, error] {
	return func(yield func(segment.Entry, error) bool) {
		for index := from.Index + 1; index <= to.Index; index++ {
			if !yield(s.o.Member.Entry(index)) {
				return
			}
		}
	}
}

// skipGap continues at the current state, because the entries after the tip are gone.
func (s *Shipper) skipGap() {
	p, _ := s.state()
	applied, _ := s.o.Member.Applied()
	s.o.Log.Warn().Int64("revision", p.Tip.Revision).Int64("current-revision", applied.Revision).
		Msg("continuous backup has a gap, because the log no longer has the changes; taking a snapshot")
	s.advance(Progress{Tip: applied, Since: applied.Index})
	s.backlog = backlog{}
	s.withLock(func() {
		if s.turn.noBaseSince.IsZero() {
			s.turn.noBaseSince = s.turn.unshippedSince
		}
		s.turn.unshippedSince = time.Time{}
		s.stats.Gaps++
	})
}

// noteBase records since when the segments continue no snapshot.
func (s *Shipper) noteBase() {
	base := s.o.Member.Base()
	s.withLock(func() {
		if base >= s.progress.Since {
			s.turn.noBaseSince = time.Time{}
		} else if s.turn.noBaseSince.IsZero() {
			s.turn.noBaseSince = time.Now()
		}
	})
}

// resume finds the position from which this member continues. If a running member knows it, the
// cluster cannot have been rolled back, and the store is not asked.
func (s *Shipper) resume(ctx context.Context) error {
	if !s.o.PerMemberStore {
		ctx, cancel := context.WithTimeout(ctx, s.o.MaxLoss/4) // the previous leader may be down
		s.exchange(ctx)
		cancel()
	}
	if known, _ := s.state(); known.Tip.Index > 0 {
		return nil
	}

	if err := s.o.Member.Sync(ctx); err != nil {
		return fmt.Errorf("confirm the leader: %w", err)
	}
	series := s.series()
	found, err := s.findTip(ctx, series)
	if err != nil {
		return err
	}

	forked, err := s.forkUnlessCommitted(ctx, series, found.Tip)
	if err != nil {
		return err
	}
	applied, _ := s.o.Member.Applied()
	if forked || found.Tip.Index == 0 {
		found = Progress{Tip: applied, Since: applied.Index}
	}
	s.advance(found)
	return nil
}

// forkUnlessCommitted starts a new branch if a position in the store is not one of this cluster.
func (s *Shipper) forkUnlessCommitted(ctx context.Context, series segment.Series, p segment.Position) (forked bool, err error) {
	if err := s.o.Member.Sync(ctx); err != nil {
		return false, fmt.Errorf("confirm the leader: %w", err)
	}
	if applied, _ := s.o.Member.Applied(); p.Index == 0 || s.committed(p, applied) {
		return false, nil
	}
	return true, s.o.Member.Fork(ctx, series.ID)
}

// committed reports whether a position may be one of this cluster.
func (s *Shipper) committed(p, applied segment.Position) bool {
	revisionDiffers := p.Index == applied.Index && p.Revision != applied.Revision
	if p.Index > applied.Index || revisionDiffers {
		return false
	}
	e, err := s.o.Member.Entry(p.Index)
	return err != nil || e.ID().Matches(p.ID)
}

// findTip returns the furthest progress in the store. A listed segment counts only once it is verified.
// Whether the segments before it reach back to a snapshot is left to the upkeep.
func (s *Shipper) findTip(ctx context.Context, series segment.Series) (found Progress, err error) {
	applied, _ := s.o.Member.Applied()
	tail, err := series.Tail(ctx, s.o.Store, applied.Index)
	if err != nil {
		return found, fmt.Errorf("list the backups: %w", err)
	}

	tail = s.filterOwn(tail)
	slices.SortStableFunc(tail, func(a, b segment.Stored) int { return cmp.Compare(b.Last, a.Last) })
	for _, stored := range tail {
		sum, err := s.verify(ctx, stored.Name)
		if err == nil {
			found = Progress{Tip: sum.End, Since: 1}
			break
		} else if !errors.Is(err, segment.ErrDamaged) && !errors.Is(err, fs.ErrNotExist) {
			return found, err
		}
	}

	// A snapshot will do if no segment leads to the log.
	_, err = s.o.Member.Entry(found.Tip.Index + 1)
	usable := found.Tip.Index > 0 && err == nil
	c, _, err := s.catalog(ctx, series)
	for _, b := range c.Snapshots {
		if b.Index > found.Tip.Index && (!usable || b.Index > applied.Index) {
			found = Progress{Tip: segment.Position{ID: segment.ID{Index: b.Index}, Revision: b.Revision}, Since: b.Index}
		}
	}
	return found, err
}
