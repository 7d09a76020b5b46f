package shipper

import (
	"slices"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
)

const day = 24 * time.Hour

// maxQuietBytes is how many bytes of quiet entries may wait for a change. It is far below what the log retains.
const maxQuietBytes = 16 << 20

// backlog describes the entries after the last one that was shipped.
type backlog struct {
	scanned    uint64 // index of the last entry that was examined
	quietBytes int
	changed    bool
}

// due reports whether the entries from tip to applied must be shipped now.
func (b backlog) due(tip, applied segment.Position) bool {
	worthShipping := b.changed || applied.Revision != tip.Revision || b.quietBytes > maxQuietBytes
	return applied.Index > tip.Index && worthShipping
}

// Segments are merged in groups of fanIn, at most maxLevel times. With a segment every half second,
// those of the last level span 4.5 hours.
const (
	fanIn    = 32
	maxLevel = 3
	// maxMerged bounds what a restore downloads in vain, and maxSpan how long data outlives its retention.
	maxMerged = 256 << 20
	maxSpan   = day
)

// mergeable reports whether a segment may become part of a larger one.
func mergeable(s segment.Stored) bool { return s.Level < maxLevel && s.Size < maxMerged/2 }

// dueMerges returns the groups of consecutive segments that are due at the lowest level, and the level
// of the results. A group is due when it is full, or when it cannot grow.
func dueMerges(list []segment.Stored) (groups []segment.Run, level int) {
	runs := segment.Runs(list)
	for ; level < maxLevel && groups == nil; level++ {
		for i, run := range runs {
			groups = append(groups, groupsIn(run, level, i < len(runs)-1)...)
		}
	}
	return groups, level
}

// groupsIn returns the groups of a run that are ready to merge at a level. ended means that the run cannot grow,
// so its last group need not be full.
func groupsIn(run segment.Run, level int, ended bool) (groups []segment.Run) {
	var group segment.Run
	size := int64(0)
	count := 0
	finish := func() {
		if len(group) > 1 {
			groups = append(groups, group)
		}
		group = nil
		size = 0
		count = 0
	}

	for _, s := range run {
		barrier := s.Level > level || !mergeable(s)
		full := len(group) > 0 && (size+s.Size > maxMerged || s.To.Sub(group[0].From) > maxSpan)
		if barrier || full {
			finish()
		}
		if barrier {
			continue
		}

		group = append(group, s)
		size += s.Size
		if s.Level == level {
			count++
		}
		if count == fanIn {
			finish()
		}
	}

	if ended {
		finish()
	}
	return groups
}

// duplicate is a segment whose entries are all in another one.
type duplicate struct {
	segment.Stored
	in segment.Stored
}

// duplicates returns the duplicates in a sorted list. No segment that contains one is a duplicate itself.
func duplicates(list []segment.Stored) (out []duplicate) {
	var widest segment.Stored
	for _, s := range list {
		if s.Last <= widest.Last {
			out = append(out, duplicate{s, widest})
		} else {
			widest = s
		}
	}
	return out
}

// expired returns the segments before the oldest snapshot that keep retains for a day or as a daily
// one. As for snapshots, only days with a backup count. A segment must be old by the clock too,
// because the listing may lack snapshots. The segments after the newest complete snapshot stay, since
// they may have the only copy of a value that later ones lack.
func expired(c segment.Catalog, keep backup.Keep, now time.Time) (out []segment.Stored) {
	if keep.All {
		return nil
	}

	var horizon uint64
	var days []time.Time
	complete := false // whether any newer snapshot is complete
	for _, b := range slices.Backward(c.Snapshots) {
		date := b.Time.Truncate(day)
		daily := false
		if !slices.ContainsFunc(days, date.Equal) {
			days = append(days, date)
			daily = len(days) <= max(keep.Days, 1) || date.After(now.Truncate(day).Add(-time.Duration(keep.Days)*day))
		}

		retained := daily || !complete || now.Sub(b.Time) <= day
		oldest := horizon == 0 || b.Index < horizon
		if b.Index > 0 && retained && oldest {
			horizon = b.Index
		}
		complete = complete || !b.Incomplete
	}

	for _, s := range c.Segments {
		// A segment that is dated more than a day in the future counts as old too.
		age := now.Sub(s.To)
		old := age > time.Duration(max(keep.Days-1, 1))*day || age < -day
		if s.Last <= horizon && old {
			out = append(out, s)
		}
	}
	return out
}

// contiguousFrom returns the lowest index from which the segments lead to tip without a gap.
func contiguousFrom(list []segment.Stored, tip uint64) uint64 {
	for _, run := range segment.Runs(list) {
		if run[0].First <= tip && tip <= run.End().Last {
			return run[0].First - 1
		}
	}
	return tip
}
