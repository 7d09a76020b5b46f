package shipper

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// A week of changes takes hundreds of objects, and the oldest daily snapshot keeps its chain.
func TestPlan_week(t *testing.T) {
	for name, tt := range map[string]struct {
		every time.Duration
		size  int64
		most  int
	}{
		"a segment each half second":  {time.Second / 2, 1000, 500},
		"100 KB/s after compression":  {5 * time.Second / 2, 250_000, 700},
		"one change every 50 minutes": {50 * time.Minute, 500, 50},
	} {
		t.Run(name, func(t *testing.T) {
			if tt.every < time.Second && !*long {
				testkit.SkipForSuite(t, "backups", "takes several seconds")
			}
			t.Parallel()

			step := 5 * upkeepInterval
			if *long {
				step = upkeepInterval
			}

			begun := time.Date(2030, 1, 1, 9, 0, 0, 0, time.UTC)
			var c segment.Catalog
			var index uint64 = 1
			var shipped, written int64
			peakSegments := 0
			nextSegmentAt := begun

			for now := begun; now.Sub(begun) < 8*day; now = now.Add(step) {
				for ; nextSegmentAt.Before(now); nextSegmentAt, index, shipped = nextSegmentAt.Add(tt.every), index+1, shipped+tt.size {
					c.Segments = append(c.Segments, segment.Stored{Name: segment.Name{First: index + 1, Last: index + 1, From: nextSegmentAt, To: nextSegmentAt}, Size: tt.size})
				}
				peakSegments = max(peakSegments, len(c.Segments))

				// Every hour, take a snapshot, apply retention, and check that the chain reaches the oldest daily snapshot.
				if now.Minute() == 0 {
					c.Snapshots = append(c.Snapshots, backup.Stored{Name: backup.Name{Time: now, Index: index}})
					c.Segments = c.Segments[len(expired(c, backup.Keep{Days: 7}, now)):]
					oldestDaily := c.Snapshots[0]
					for _, b := range c.Snapshots {
						if b.Time.Before(now.Truncate(day).Add(-5 * day)) {
							oldestDaily = b
						}
					}
					if from := contiguousFrom(c.Segments, index); from > oldestDaily.Index {
						t.Fatalf("at %v the chain begins at %d, after the snapshot of %v", now, from, oldestDaily.Time)
					}
				}
				written += mergeAll(&c.Segments)
			}

			t.Logf("at most %d segments; merges wrote %.1f times the data", peakSegments, float64(written)/float64(shipped))
			if oldest := c.Segments[0].To; peakSegments > tt.most || written > maxLevel*shipped || oldest.Before(begun.Add(day)) {
				t.Errorf("at most %d segments, the oldest until %v; merged %d of %d bytes", peakSegments, oldest, written, shipped)
			}
		})
	}
}

// mergeAll does the merges that are due in a list without overlaps, and returns their size.
func mergeAll(list *[]segment.Stored) (written int64) {
	for {
		groups, level := dueMerges(*list)
		if groups == nil {
			return written
		}

		for _, group := range groups {
			merged := group[0]
			last := group.End()
			merged.Last = last.Last
			merged.To = last.To
			merged.Level = level
			for _, s := range group[1:] {
				merged.Size += s.Size
			}

			at := slices.IndexFunc(*list, func(s segment.Stored) bool { return s.First == merged.First })
			*list, written = slices.Replace(*list, at, at+len(group), merged), written+merged.Size
		}
	}
}

// Members that delete duplicates at once, each by another partial listing, lose no entry.
func TestDuplicates_concurrentLeaders(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		var all []segment.Stored
		for i := range 12 {
			first := 1 + r.Uint64N(6)
			all = append(all, segment.Stored{Name: segment.Name{First: first, Last: first + r.Uint64N(3), Sum: uint64(i)}})
		}

		deleted := map[segment.Name]bool{}
		for range 3 {
			seen := slices.DeleteFunc(slices.Clone(all), func(segment.Stored) bool { return r.IntN(3) == 0 })
			r.Shuffle(len(seen), func(i, j int) { seen[i], seen[j] = seen[j], seen[i] })
			segment.Sort(seen)
			for _, d := range duplicates(seen) {
				deleted[d.Name] = true
			}
		}

		for _, s := range all {
			if !slices.ContainsFunc(all, func(o segment.Stored) bool { return !deleted[o.Name] && o.First <= s.First && s.Last <= o.Last }) {
				t.Fatalf("seed %d: entries %d to %d are lost", seed, s.First, s.Last)
			}
		}
	}
}

func TestExpired(t *testing.T) {
	begun := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	var c segment.Catalog
	for i := range uint64(10) { // a snapshot and a segment before it, each day
		at := begun.Add(time.Duration(i) * day)
		c.Snapshots = append(c.Snapshots, backup.Stored{Name: backup.Name{Time: at, Index: 10*i + 10}})
		c.Segments = append(c.Segments, segment.Stored{Name: segment.Name{First: 10*i + 1, Last: 10*i + 10, To: at}})
	}
	now := begun.Add(9*day + time.Hour)

	incomplete := func(from, to int) []backup.Stored {
		list := slices.Clone(c.Snapshots)
		for i := from; i < to; i++ {
			list[i].Incomplete = true
		}
		return list
	}

	for name, tt := range map[string]struct {
		snapshots []backup.Stored
		keep      backup.Keep
		now       time.Time
		want      int
	}{
		"three days":                    {c.Snapshots, backup.Keep{Days: 3, Weeks: 4}, now, 8},
		"only weeks":                    {c.Snapshots, backup.Keep{Weeks: 4}, now, 9},
		"all":                           {c.Snapshots, backup.Keep{All: true}, now, 0},
		"a clock that is a year ahead":  {c.Snapshots, backup.Keep{Days: 3}, now.Add(365 * day), 8},
		"a clock that is a year behind": {c.Snapshots, backup.Keep{Days: 3}, now.Add(-365 * day), 1},
		"a listing without old ones":    {c.Snapshots[9:], backup.Keep{Days: 3}, now, 8},
		"a listing without new ones":    {c.Snapshots[:5], backup.Keep{Days: 3}, now, 3},
		"a value is lost":               {incomplete(2, 10), backup.Keep{Days: 3}, now, 2},
		"a value was lost":              {incomplete(2, 9), backup.Keep{Days: 3}, now, 8},
		"no snapshot":                   {nil, backup.Keep{Days: 3}, now, 0},
	} {
		if got := expired(segment.Catalog{Snapshots: tt.snapshots, Segments: c.Segments}, tt.keep, tt.now); len(got) != tt.want {
			t.Errorf("%s: %d segments expire, want %d", name, len(got), tt.want)
		}
	}
}
