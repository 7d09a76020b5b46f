package segment

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/backup"
)

// A store can have hundreds of thousands of segments, and as many delete markers, which a listing
// must step over. Only List depends on their number. The other functions select by name.

func (c *Catalog) add(text string, size int64) {
	if name, ok := ParseName(text); ok {
		c.Segments = append(c.Segments, Stored{name, size})
	} else if name, ok := backup.ParseName(text); ok && size > 0 {
		c.Snapshots = append(c.Snapshots, backup.Stored{Name: name, Size: size})
	} else {
		c.Others = append(c.Others, text)
	}
}

// Sort orders snapshots by time, and segments as the function Sort does.
func (c Catalog) Sort() {
	slices.SortFunc(c.Snapshots, func(a, b backup.Stored) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Member, b.Member))
	})
	Sort(c.Segments)
}

// list returns up to limit objects, sorted.
func list(ctx context.Context, s Store, prefix, after string, limit int) (c Catalog, err error) {
	err = s.ListFrom(ctx, prefix, after, func(name string, size int64) bool {
		c.add(name, size)
		limit--
		return limit > 0
	})
	c.Sort()
	return c, err
}

// List lists all of a store.
func List(ctx context.Context, s Store) (Catalog, error) { return ListNamed(ctx, s, "conclave-") }

// ListNamed lists the objects whose names start with a prefix.
func ListNamed(ctx context.Context, s Store, prefix string) (Catalog, error) {
	return list(ctx, s, prefix, "", math.MaxInt)
}

// FindAny returns the name of one snapshot or segment of any cluster, or "". It reads at most one page of the listing.
func FindAny(ctx context.Context, s Store) (string, error) {
	c, err := list(ctx, s, "conclave-", "", pageSize)
	switch {
	case len(c.Snapshots) > 0:
		return c.Snapshots[len(c.Snapshots)-1].String(), nil
	case len(c.Segments) > 0:
		return c.Segments[0].String(), nil
	}
	return "", err
}

// ListSnapshots lists the snapshots with a cluster ID, oldest first. After the cluster ID, their
// names have the year, where those of segments have a random ID. New IDs never begin like a year.
func ListSnapshots(ctx context.Context, s Store, cluster uint64, now time.Time) (all []backup.Stored, err error) {
	for _, century := range slices.Compact([]int{min(now.Year()/100, 20), max(now.Year()/100, 20)}) {
		prefix := fmt.Sprintf("conclave-%016x-%d", cluster, century)
		// If the listing runs into segments, restart it after their series, which may be very long.
		for after, restart := "", true; restart && err == nil; {
			restart = false
			err = s.ListFrom(ctx, prefix, after, func(text string, size int64) bool {
				if name, ok := ParseName(text); ok { // an ID of version 0.3.0
					after = Series{cluster, name.Incarnation}.prefix() + "~"
					restart = true
				} else if name, ok := backup.ParseName(text); ok && size > 0 {
					all = append(all, backup.Stored{Name: name, Size: size})
				}
				return !restart
			})
		}
	}
	Catalog{Snapshots: all}.Sort()
	return all, err
}

// A Series is the segments of one branch of one cluster.
type Series struct {
	Cluster uint64
	ID      string
}

func (r Series) prefix() string { return fmt.Sprintf("conclave-%016x-%s-x", r.Cluster, r.ID) }

// From lists the segments that begin at an index or later.
func (r Series) From(ctx context.Context, s Store, index uint64) (Catalog, error) {
	return list(ctx, s, r.prefix(), r.before(index), math.MaxInt)
}

// before returns a name that sorts just before those of the segments that begin at an index.
func (r Series) before(index uint64) string { return fmt.Sprintf("%s%012d", r.prefix(), index) }

// pageSize is how many objects a store returns for one request.
const pageSize = 1000

// Containing searches backward from an index for usable segments with that entry.
func (r Series) Containing(ctx context.Context, s Store, index uint64, usable func(Name) bool) (found []Stored, err error) {
	// Names sort by their first index, so look further back in each round, until a segment is found or index 0 is reached.
	for step, from := uint64(pageSize/2), index; from > 0 && len(found) == 0 && err == nil; step *= 4 {
		from = index - min(step, index)
		err = s.ListFrom(ctx, r.prefix(), r.before(from), func(text string, size int64) bool {
			name, ok := ParseName(text)
			if ok && name.contains(index) && usable(name) {
				found = append(found, Stored{name, size})
			}
			return name.First <= index
		})
	}
	return found, err
}

// Tail lists the last segments. It searches from an index near their end. That usually takes one
// request, and at worst a few for each bit of the index.
func (r Series) Tail(ctx context.Context, s Store, index uint64) ([]Stored, error) {
	// The last segment begins at low or later, and probably not after high.
	low, high := uint64(0), index
	for step := uint64(pageSize / 2); ; {
		from := high - min(step, high-low)
		c, err := list(ctx, s, r.prefix(), r.before(from), pageSize)
		n := len(c.Segments)
		switch {
		case err != nil, n == 0 && from == low:
			return nil, err
		case n == 0: // a step too far costs a request for each page of delete markers
			high = from
			step *= 2
		case n+len(c.Others) < pageSize, c.Segments[n-1].First == low: // the listing has reached the end, or makes no progress
			return c.Segments, nil
		default: // a full page, so more segments may follow
			if low = c.Segments[n-1].First; low > high {
				high = 2 * low
			}
		}

		// Once there is a lower bound, bisect.
		if low > 0 {
			step = min(step, (high-low)/2+1)
		}
	}
}
