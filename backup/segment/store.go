package segment

import (
	"cmp"
	"errors"
	"slices"

	"github.com/conclave-kv/conclave/backup"
)

// Store gives access to all objects of a backup destination, snapshots included.
type Store = backup.ObjectStore

// StoreOf returns the objects of a backup destination.
func StoreOf(s backup.Store) (Store, error) {
	objects, ok := s.(Store)
	if !ok {
		return nil, errors.New("backups that are stored by a command cannot be listed or read: use a directory or s3://BUCKET/PREFIX")
	}
	return objects, nil
}

// Catalog is the content of a store.
type Catalog struct {
	Snapshots []backup.Stored
	Segments  []Stored
	// Others are the names of the remaining objects.
	Others []string
}

// Of returns the snapshots and segments of one incarnation.
func (c Catalog) Of(incarnation string) Catalog {
	return Catalog{
		Snapshots: slices.DeleteFunc(slices.Clone(c.Snapshots), func(b backup.Stored) bool { return b.Incarnation != incarnation }),
		Segments:  slices.DeleteFunc(slices.Clone(c.Segments), func(s Stored) bool { return s.Incarnation != incarnation }),
	}
}

// Sort orders segments by their first entry. A segment comes after all those that contain it, and
// every member orders those with the same entries alike.
func Sort(list []Stored) {
	slices.SortFunc(list, func(a, b Stored) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(b.Last, a.Last), cmp.Compare(b.Level, a.Level),
			cmp.Compare(a.Sum, b.Sum), cmp.Compare(a.Member, b.Member))
	})
}

// Run is a series of segments without gaps or redundant segments. It is never empty.
type Run []Stored

// End returns the last segment.
func (r Run) End() Stored { return r[len(r)-1] }

// Runs returns the runs in the sorted segments of one incarnation. They have gaps between them.
func Runs(list []Stored) (runs []Run) {
	for i := 0; i < len(list); {
		run := Run{list[i]}
		// Of the segments that overlap or adjoin the run, append the one that reaches furthest, until none extends it.
		for i++; ; {
			furthest := run.End()
			for ; i < len(list) && list[i].First <= run.End().Last+1; i++ {
				if list[i].Last > furthest.Last {
					furthest = list[i]
				}
			}
			if furthest == run.End() {
				break
			}
			run = append(run, furthest)
		}
		runs = append(runs, run)
	}
	return runs
}
