package shipper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// The newest segments are listed every upkeepInterval while segments are shipped, and otherwise every idleInterval.
	upkeepInterval = time.Minute
	idleInterval   = 2 * time.Minute
	// checkInterval is how often the new segments are read back.
	checkInterval = day
	// expireInterval is how often the snapshots are listed, to find the segments that have expired.
	expireInterval = time.Hour
)

// upkeep merges, deletes and checks the segments in the store.
type upkeep struct {
	*Shipper
	// These two are shared with watch, under mu.
	damaged     map[segment.Name]bool // they count as missing
	brokenSince time.Time             // since when the listings show no chain from the newest snapshot to the tip
	// compared is the tip of the last pass, 0 if this turn has had none.
	compared uint64
	// checked is the index up to which the last check has read.
	checked              uint64
	checkedAt, expiredAt time.Time
}

// runUpkeep runs the upkeep during this member's turns, until ctx is canceled.
func (s *Shipper) runUpkeep(ctx context.Context) {
	u := upkeep{Shipper: s, damaged: map[segment.Name]bool{}}
	var tip uint64
	var lastPass time.Time
	for range wait.Every(ctx, upkeepInterval) {
		progress, t := s.state()
		if !t.resumed {
			u.brokenSince = time.Time{}
			u.compared = 0
			lastPass = time.Time{}
			continue
		}

		// Half a tick of tolerance keeps timer jitter from delaying the pass by a whole tick.
		idle := progress.Tip.Index == tip && time.Since(lastPass) < idleInterval-upkeepInterval/2
		if idle && u.brokenSince.IsZero() && len(duplicates(u.intact())) == 0 {
			continue
		}
		tip = progress.Tip.Index
		lastPass = time.Now()

		watchCtx, stopWatch := context.WithCancel(ctx)
		var watcher sync.WaitGroup
		watcher.Go(func() { u.watch(watchCtx) })
		err := u.runOnce(ctx, tip)
		stopWatch()
		watcher.Wait()

		if errors.Is(err, fs.ErrNotExist) {
			s.listCache.invalidate()
		}
		if ctx.Err() != nil {
			return
		}

		s.withLock(func() {
			if err != nil && s.stats.Upkeep == "" {
				s.o.Log.Warn().Err(err).Msg("cannot merge, delete or check backup segments; retrying")
			}
			s.stats.Upkeep = ""
			if err != nil {
				s.stats.Upkeep = err.Error()
				lastPass = time.Time{}
			}
		})
	}
}

// runOnce does all that is due. Deletions come before merges, because the store may be full. If they
// fail, nothing is merged: that would only add objects. The parts of a merge stay until the next
// pass, so that a listing in progress cannot miss both them and the result.
func (u *upkeep) runOnce(ctx context.Context, tip uint64) error {
	unfinished, err := u.list(ctx)
	if err != nil {
		return err
	}
	if forked, err := u.compare(ctx, tip); err != nil || forked {
		return err
	}

	defer func() { u.pruneCopies(u.intact()) }()
	u.audit(u.intact(), tip)
	checkErr := u.check(ctx)

	if err := u.removeExpired(ctx); err != nil {
		return errors.Join(checkErr, err)
	}
	u.removeUnfinished(ctx, unfinished, tip)
	if err := u.removeDuplicates(ctx); err != nil {
		return errors.Join(checkErr, err)
	}

	for groups, level := dueMerges(u.intact()); groups != nil; groups, level = dueMerges(u.intact()) {
		for _, group := range groups {
			if _, t := u.state(); !t.resumed {
				return checkErr
			}
			if err := u.merge(ctx, group, level); err != nil {
				return errors.Join(checkErr, err)
			}
		}
	}
	return checkErr
}

// compare starts a new branch if new segments that this member has not stored have entries that the
// cluster never committed. That happens if the members were rolled back together with their memory.
func (u *upkeep) compare(ctx context.Context, tip uint64) (forked bool, err error) {
	for _, stored := range u.intact() {
		if stored.Last <= cmp.Or(u.compared, tip) || u.storedRecently(stored.Name) {
			continue
		}

		sum, err := u.verify(ctx, stored.Name)
		if u.recordDamage(stored.Name, err) || errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err == nil {
			forked, err = u.forkUnlessCommitted(ctx, segment.Series{Cluster: stored.Cluster, ID: stored.Incarnation}, sum.End)
		}
		if err != nil {
			return false, err
		} else if forked {
			applied, _ := u.o.Member.Applied()
			u.advance(Progress{Since: applied.Index})
			return true, nil
		}
	}

	u.compared = tip
	return false, nil
}

// intact returns the segments that are not known to be damaged.
func (u *upkeep) intact() []segment.Stored {
	list, _ := u.knownSegments(u.series())
	return slices.DeleteFunc(list, func(s segment.Stored) bool { return u.damaged[s.Name] })
}

// recordDamage remembers a segment if err says that it is damaged in the store.
func (u *upkeep) recordDamage(name segment.Name, err error) bool {
	if !errors.Is(err, segment.ErrDamaged) {
		return false
	}
	u.o.Log.Error().Err(err).Int64("revision", name.After).Msg("a backup segment is damaged; revisions after this one may not be restorable up to the next snapshot")
	u.withLock(func() {
		u.damaged[name] = true
		u.stats.Damage = err.Error()
		u.stats.Failures++
	})
	return true
}

// audit requests a snapshot if no chain leads from the newest one to the tip, and a stale listing
// cannot be the reason any more.
func (u *upkeep) audit(list []segment.Stored, tip uint64) {
	from := contiguousFrom(list, tip)
	base := u.o.Member.Base()
	gap := false
	u.withLock(func() {
		switch {
		case from <= max(base, u.progress.Since):
			u.brokenSince = time.Time{}
			u.stats.Confirmed = time.Now()
		case u.brokenSince.IsZero():
			u.brokenSince = time.Now()
		case time.Since(u.brokenSince) >= maxListingLag:
			u.brokenSince = time.Time{}
			gap = true
			u.stats.Gaps++
		}
	})

	if gap {
		u.o.Log.Warn().Uint64("index", from).Msg("continuous backup has a gap, because a segment is missing or damaged; taking a snapshot")
		u.listCache.invalidate()
		u.advance(Progress{Since: from})
	}
}

// watch keeps auditing during a slow pass, with listings of its own.
func (u *upkeep) watch(ctx context.Context) {
	usable := func(n segment.Name) (ok bool) {
		u.withLock(func() { ok = !u.damaged[n] && (!u.o.PerMemberStore || n.Member == u.o.ID) })
		return ok
	}

	for pause := 5 * time.Second; wait.For(ctx, pause); pause = upkeepInterval {
		p, t := u.state()
		series := u.series()
		next := max(u.o.Member.Base(), p.Since) + 1
		c, err := series.From(ctx, u.o.Store, next+1)
		var first []segment.Stored
		if err == nil && next <= p.Tip.Index {
			first, err = series.Containing(ctx, u.o.Store, next, usable)
		}

		if err == nil && t.resumed { // otherwise Stats.Confirmed ages
			list := u.withRecentChanges(series, append(first, c.Segments...))
			u.audit(slices.DeleteFunc(list, func(s segment.Stored) bool { return !usable(s.Name) }), p.Tip.Index)
		}
	}
}

// check reads back the segments since the last check, or at first those of the last day,
// if that is due. It verifies their checksums, and that each continues the previous one.
func (u *upkeep) check(ctx context.Context) error {
	if !u.checkedAt.IsZero() && time.Since(u.checkedAt) < checkInterval {
		return nil
	}
	list := u.intact()
	if len(list) == 0 && len(u.damaged) == 0 {
		return nil
	}

	recent := slices.IndexFunc(list, func(s segment.Stored) bool { return time.Since(s.To) < checkInterval })
	if u.checkedAt.IsZero() {
		u.checked = u.o.Member.Base()
		if recent >= 0 {
			u.checked = min(u.checked, list[recent].First-1)
		}
	}

	u.withLock(func() { u.stats.Damage = "" })
	for _, run := range segment.Runs(list) {
		chain := segment.NewSummary(run[0].Name)
		for _, stored := range run {
			if stored.Last <= u.checked {
				continue
			}
			err := u.read(ctx, stored.Name, func(r io.Reader) error { return chain.Append(io.Discard, r, stored.Name) })
			if u.recordDamage(stored.Name, err) || errors.Is(err, fs.ErrNotExist) { // audit finds a gap
				chain = segment.NewSummary(run[0].Name)
			} else if err != nil {
				return err
			}
			u.checked = stored.Last
		}
	}

	u.checkedAt = time.Now()
	return nil
}

// removeExpired deletes the segments that retention no longer keeps, if that is due.
func (u *upkeep) removeExpired(ctx context.Context) error {
	if time.Since(u.expiredAt) < expireInterval {
		return nil
	}
	c, complete, err := u.catalog(ctx, u.series())
	if err != nil || !complete {
		return err
	}

	for _, stored := range expired(c, u.o.Keep, time.Now()) {
		if err := u.remove(ctx, stored.Name); err != nil {
			return err
		}
	}
	u.expiredAt = time.Now()
	return nil
}

// removeDuplicates deletes the segments that a verified one contains.
func (u *upkeep) removeDuplicates(ctx context.Context) error {
	var verified segment.Name
	for _, d := range duplicates(u.intact()) {
		if d.in.Name != verified && !u.storedRecently(d.in.Name) {
			if _, err := u.verify(ctx, d.in.Name); u.recordDamage(d.in.Name, err) {
				return u.removeDuplicates(ctx)
			} else if err != nil {
				return err
			}
		}
		verified = d.in.Name
		if err := u.remove(ctx, d.Name); err != nil {
			return err
		}
	}
	return nil
}

// removeUnfinished deletes the files that interrupted uploads have left in a directory. Their entries are
// already shipped, so this is safe even if an upload is still running.
func (u *upkeep) removeUnfinished(ctx context.Context, names []string, tip uint64) {
	_, incarnation := u.o.Member.Applied()
	for _, text := range names {
		stem, _, _ := strings.Cut(text, ".seg.")
		name, ok := segment.ParseName(stem + ".seg")
		unfinished := ok && strings.HasSuffix(text, ".part")
		ours := name.Incarnation == incarnation && (!u.o.PerMemberStore || name.Member == u.o.ID)
		if unfinished && ours && name.Last <= tip {
			_ = u.o.Store.DeleteObject(ctx, text) // the next pass tries again
		}
	}
}

// merge stores the concatenation of a group. Its parts are then duplicates.
func (u *upkeep) merge(ctx context.Context, group []segment.Stored, level int) error {
	name := group[0].Name
	name.Member = u.o.ID
	name.Level = level
	merged := segment.NewSummary(name)

	err := u.create(mergedFile, func(w io.Writer) error {
		for _, part := range group {
			if err := u.appendPart(ctx, &merged, w, part.Name); err != nil {
				return err
			}
		}
		return nil
	})

	if err == nil {
		defer os.Remove(u.path(mergedFile))
		err = u.put(ctx, mergedFile, merged.Stored)
	}
	if err != nil {
		return fmt.Errorf("merge segments: %w", err)
	}
	return nil
}

// appendPart reads a part from its local copy, and from the store if there is none.
func (u *upkeep) appendPart(ctx context.Context, merged *segment.Summary, w io.Writer, part segment.Name) error {
	f, err := os.Open(u.path(part.String()))
	if err != nil {
		err = u.read(ctx, part, func(r io.Reader) error { return merged.Append(w, r, part) })
		u.recordDamage(part, err)
		return err
	}
	defer f.Close()
	if err := merged.Append(w, f, part); err != nil {
		return errors.Join(fmt.Errorf("%s: %w", f.Name(), err), os.Remove(f.Name()))
	}
	return nil
}
