package shipper

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
)

// relistInterval is how often all segments of the branch are listed.
const relistInterval = day

// listCache caches the segments in the store. Only this member changes them during its
// turn, so it lists all of them once, and from then on only those that the newest state depends on.
type listCache struct {
	mu       sync.Mutex // not held during requests
	series   segment.Series
	at       time.Time // of the last complete listing
	segments []segment.Stored
}

func (s *Shipper) series() segment.Series {
	_, incarnation := s.o.Member.Applied()
	return segment.Series{Cluster: s.o.Cluster, ID: incarnation}
}

// filterOwn removes the segments of other members, if each has its own store.
func (s *Shipper) filterOwn(list []segment.Stored) []segment.Stored {
	return slices.DeleteFunc(list, func(b segment.Stored) bool { return s.o.PerMemberStore && b.Member != s.o.ID })
}

// catalog lists the snapshots that this member's segments may continue, and adds the result of knownSegments.
func (s *Shipper) catalog(ctx context.Context, series segment.Series) (c segment.Catalog, complete bool, err error) {
	if c.Snapshots, err = segment.ListSnapshots(ctx, s.o.Store, series.Cluster, time.Now()); err != nil {
		return segment.Catalog{}, false, fmt.Errorf("list the backups: %w", err)
	}
	c.Snapshots = slices.DeleteFunc(c.Snapshots, func(b backup.Stored) bool {
		ofOtherMember := s.o.PerMemberStore && b.Member != s.o.ID
		return b.Incarnation != series.ID || ofOtherMember
	})
	c.Segments, complete = s.knownSegments(series)
	return c, complete, nil
}

// knownSegments returns the segments of the last listing with this member's changes since. complete says
// that these are all segments of a series.
func (s *Shipper) knownSegments(series segment.Series) (list []segment.Stored, complete bool) {
	l := &s.listCache
	_, t := s.state()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = s.withRecentChanges(l.series, l.segments)
	return slices.Clone(l.segments), l.series == series && !l.at.Before(t.startedAt)
}

// list updates the known segments, and returns the names of unfinished ones. Only the upkeep calls it.
func (s *Shipper) list(ctx context.Context) (unfinished []string, err error) {
	l := &s.listCache
	series := s.series()
	begun := time.Now()
	p, _ := s.state()
	known, complete := s.knownSegments(series)
	from := cmp.Or(s.o.Member.Base(), p.Tip.Index) + 1

	l.mu.Lock()
	if !complete || time.Since(l.at) > relistInterval {
		from = 0
	}
	l.mu.Unlock()

	s.withLock(func() {
		maps.DeleteFunc(s.recent, func(_ segment.Name, c change) bool { return begun.Sub(c.at) > maxListingLag })
	})

	c, err := series.From(ctx, s.o.Store, from)
	list := known[:0]
	for _, stored := range known {
		if stored.Last < from {
			list = append(list, stored)
		} else if stored.First < from && err == nil { // the chain from the snapshot begins with this one
			var found segment.Catalog
			found, err = segment.ListNamed(ctx, s.o.Store, stored.String())
			list = append(list, found.Segments...)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = append(list, s.filterOwn(c.Segments)...)
	if from == 0 {
		l.series = series
		l.at = begun
	}
	return c.Others, nil
}

// invalidate makes the next listing a complete one.
func (l *listCache) invalidate() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at = time.Time{}
}

// withRecentChanges applies this member's recent changes to a list of a series, and sorts it.
func (s *Shipper) withRecentChanges(series segment.Series, list []segment.Stored) []segment.Stored {
	var recent map[segment.Name]change
	s.withLock(func() { recent = maps.Clone(s.recent) }) // a long list must not delay shipping
	list = slices.DeleteFunc(list, func(b segment.Stored) bool { _, ok := recent[b.Name]; return ok })
	for name, c := range recent {
		if !c.deleted && name.Incarnation == series.ID {
			list = append(list, segment.Stored{Name: name, Size: c.size})
		}
	}
	segment.Sort(list)
	return list
}
