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
	"github.com/conclave-kv/conclave/internal/backup/segment"
)

// relistEvery is how often all segments of the branch are listed.
const relistEvery = day

// listed caches the segments in the store. Only this member changes them during its
// turn, so it lists all of them once, and from then on only those that the newest state depends on.
type listed struct {
	mu       sync.Mutex // not held during requests
	series   segment.Series
	at       time.Time // of the last complete listing
	segments []segment.Stored
}

func (s *Shipper) series() segment.Series {
	_, incarnation := s.o.Member.Applied()
	return segment.Series{Cluster: s.o.Cluster, ID: incarnation}
}

// own removes the segments of other members, if each has its own store.
func (s *Shipper) own(list []segment.Stored) []segment.Stored {
	return slices.DeleteFunc(list, func(b segment.Stored) bool { return s.o.Own && b.Member != s.o.ID })
}

// catalog lists the snapshots that this member's segments may continue, and adds the result of known.
func (s *Shipper) catalog(ctx context.Context, series segment.Series) (c segment.Catalog, complete bool, err error) {
	if c.Snapshots, err = segment.ListSnapshots(ctx, s.o.Store, series.Cluster, time.Now()); err != nil {
		return segment.Catalog{}, false, fmt.Errorf("list the backups: %w", err)
	}
	c.Snapshots = slices.DeleteFunc(c.Snapshots, func(b backup.Stored) bool {
		ofOtherMember := s.o.Own && b.Member != s.o.ID
		return b.Incarnation != series.ID || ofOtherMember
	})
	c.Segments, complete = s.known(series)
	return c, complete, nil
}

// known returns the segments of the last listing with this member's changes since. complete says
// that these are all segments of a series.
func (s *Shipper) known(series segment.Series) (list []segment.Stored, complete bool) {
	l := &s.listed
	_, t := s.state()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = s.corrected(l.series, l.segments)
	return slices.Clone(l.segments), l.series == series && !l.at.Before(t.began)
}

// list updates the known segments, and returns the names of unfinished ones. Only the upkeep calls it.
func (s *Shipper) list(ctx context.Context) (unfinished []string, err error) {
	l := &s.listed
	series := s.series()
	begun := time.Now()
	p, _ := s.state()
	known, complete := s.known(series)
	from := cmp.Or(s.o.Member.Base(), p.Tip.Index) + 1

	l.mu.Lock()
	if !complete || time.Since(l.at) > relistEvery {
		from = 0
	}
	l.mu.Unlock()

	s.locked(func() {
		maps.DeleteFunc(s.recent, func(_ segment.Name, c change) bool { return begun.Sub(c.at) > staleFor })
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
	l.segments = append(list, s.own(c.Segments)...)
	if from == 0 {
		l.series = series
		l.at = begun
	}
	return c.Others, nil
}

// forget makes the next listing a complete one.
func (l *listed) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at = time.Time{}
}

// corrected applies this member's recent changes to a list of a series, and sorts it.
func (s *Shipper) corrected(series segment.Series, list []segment.Stored) []segment.Stored {
	var recent map[segment.Name]change
	s.locked(func() { recent = maps.Clone(s.recent) }) // a long list must not delay shipping
	list = slices.DeleteFunc(list, func(b segment.Stored) bool { _, ok := recent[b.Name]; return ok })
	for name, c := range recent {
		if !c.deleted && name.Incarnation == series.ID {
			list = append(list, segment.Stored{Name: name, Size: c.size})
		}
	}
	segment.Sort(list)
	return list
}
