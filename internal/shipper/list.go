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
	"github.com/conclave-kv/conclave/internal/segment"
)

// relistEvery is how often all segments of the branch are listed.
const relistEvery = day

// listed is what this member knows about the segments in the store. Only it changes them during its
// turn, so it lists all of them once, and from then on only those that the newest state depends on.
type listed struct {
	mu       sync.Mutex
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

// snapshots lists the snapshots that this member's segments may continue.
func (s *Shipper) snapshots(ctx context.Context, series segment.Series) ([]backup.Stored, error) {
	all, err := segment.ListSnapshots(ctx, s.o.Store, series.Cluster, time.Now())
	if err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}
	return slices.DeleteFunc(all, func(b backup.Stored) bool { return b.Incarnation != series.ID || s.o.Own && b.Member != s.o.ID }), nil
}

// list returns the snapshots and segments that this member is responsible for, and the names of
// unfinished segments.
func (s *Shipper) list(ctx context.Context) (c segment.Catalog, err error) {
	l, series := &s.listed, s.series()
	l.mu.Lock()
	defer l.mu.Unlock()
	p, t := s.state()
	known := s.corrected(l.segments)
	s.locked(func() {
		maps.DeleteFunc(s.recent, func(n segment.Name, c change) bool { return time.Since(c.at) > staleFor || n.Incarnation != series.ID })
	})
	l.segments = known
	from := cmp.Or(s.o.Member.Base(), p.Tip.Index) + 1
	if l.series != series || l.at.Before(t.began) || time.Since(l.at) > relistEvery {
		from, known = 0, nil
	}
	if c, err = series.From(ctx, s.o.Store, from); err != nil {
		return c, fmt.Errorf("list the backups: %w", err)
	}
	for _, stored := range known {
		if stored.First >= from {
			break
		}
		if stored.Last >= from { // the chain from the snapshot begins with this one
			found, err := segment.ListNamed(ctx, s.o.Store, stored.String())
			if err != nil {
				return c, fmt.Errorf("list the backups: %w", err)
			} else if len(found.Segments) == 0 {
				continue
			}
		}
		c.Segments = append(c.Segments, stored)
	}
	c.Segments = s.corrected(s.own(c.Segments))
	if l.segments = slices.Clone(c.Segments); from == 0 {
		l.series, l.at = series, time.Now()
	}
	c.Snapshots, err = s.snapshots(ctx, series)
	return c, err
}

// forget makes the next listing a complete one.
func (l *listed) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at = time.Time{}
}

// corrected applies this member's recent changes to a list, and sorts it.
func (s *Shipper) corrected(list []segment.Stored) []segment.Stored {
	s.mu.Lock()
	defer s.mu.Unlock()
	list = slices.DeleteFunc(list, func(b segment.Stored) bool { _, ok := s.recent[b.Name]; return ok })
	for name, c := range s.recent {
		if !c.deleted {
			list = append(list, segment.Stored{Name: name, Size: c.size})
		}
	}
	segment.Sort(list)
	return list
}
