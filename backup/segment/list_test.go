package segment

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/backup"
)

// pagedStore is a Store that only lists. It counts the pages, and fails after too many.
type pagedStore struct {
	Store
	names           []string // sorted
	pages, maxPages int
}

func (p *pagedStore) ListFrom(_ context.Context, prefix, after string, each func(string, int64) bool) error {
	first, _ := slices.BinarySearch(p.names, max(prefix, after+"\x00"))
	for i := first; ; i++ {
		end := i == len(p.names) || !strings.HasPrefix(p.names[i], prefix)
		// Count one request for the first page, even if it is empty, and one for each further page.
		if i == first || (!end && (i-first)%pageSize == 0) {
			if p.pages++; p.pages > p.maxPages {
				return errors.New("too many requests")
			}
		}
		if end || !each(p.names[i], 1) {
			return nil
		}
	}
}

// randomSeries returns a store with n segments of a series, which may overlap or have gaps, and
// with the objects around them.
func randomSeries(r *rand.Rand, series Series, n int) (store *pagedStore, all []Stored) {
	store = &pagedStore{}
	first := 1 + r.Uint64N(1<<r.IntN(30))
	stride := uint64(2) << r.IntN(12)
	for i := range n {
		name := Name{Cluster: series.Cluster, Incarnation: series.ID, First: first, Last: first + r.Uint64N(stride), From: epoch, To: epoch, Sum: uint64(i)}
		all = append(all, Stored{name, 1})
		store.names = append(store.names, name.String())
		if r.IntN(100) == 0 {
			store.names = append(store.names, name.String()+".1234.part")
		}
		first += r.Uint64N(stride)
	}

	for _, id := range []string{strings.Repeat("0", 32), strings.Repeat("f", 32)} {
		store.names = append(store.names, Name{Cluster: series.Cluster, Incarnation: id, First: 1, Last: 1 << 36}.String())
	}

	Sort(all)
	slices.Sort(store.names)
	return store, all
}

// From any index, Tail finds the end of the complete listing, with a logarithmic number of requests.
func TestTail_random(t *testing.T) {
	series := Series{1, incarnation}
	for seed, n := range []int{0, 1, 2, 30, 30, pageSize - 1, pageSize, pageSize + 1, 3 * pageSize} {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		store, all := randomSeries(r, series, n)
		last := uint64(0)
		if n > 0 {
			last = all[n-1].First
		}

		for _, index := range []uint64{0, last, last + 1, r.Uint64N(last + 1), last + r.Uint64N(1<<r.IntN(36))} {
			if store.pages, store.maxPages = 0, 2*bits.Len64(max(index, last))+1; index == last {
				store.maxPages = 2
			}
			tail, err := series.Tail(t.Context(), store, index)
			if err != nil || len(tail) < min(n, 1) || !slices.Equal(tail, all[n-len(tail):]) {
				t.Errorf("seed %d: from index %d, found %d of %d segments up to %d: %v", seed, index, len(tail), n, last, err)
			}
		}
	}
}

// Overlapping segments can fill a page that ends exactly at the index.
func TestTail_pageEndsAtIndex(t *testing.T) {
	store := &pagedStore{maxPages: 20}
	for i := range uint64(2*pageSize + 10) {
		store.names = append(store.names, Name{Cluster: 1, Incarnation: incarnation, First: 1000 + i/2, Last: 3000, Sum: i}.String())
	}
	if tail, err := (Series{1, incarnation}).Tail(t.Context(), store, 1499); err != nil || len(tail) == 0 || tail[len(tail)-1].First != 2004 {
		t.Errorf("found %d segments: %v", len(tail), err)
	}
}

// Containing finds a usable segment with an entry if there is one, and no other.
func TestContaining_random(t *testing.T) {
	series := Series{1, incarnation}
	usable := func(n Name) bool { return n.Sum%3 > 0 }
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 0))
		store, all := randomSeries(r, series, 20)
		for range 5 {
			index := all[r.IntN(len(all))].Last + r.Uint64N(2)
			wrong := func(s Stored) bool { return s.First > index || s.Last < index || !usable(s.Name) }
			store.pages = 0
			store.maxPages = bits.Len64(index)/2 + 1
			found, err := series.Containing(t.Context(), store, index, usable)
			if want := slices.DeleteFunc(slices.Clone(all), wrong); err != nil || (len(found) == 0) != (len(want) == 0) || slices.ContainsFunc(found, wrong) {
				t.Errorf("seed %d: entry %d is in %v, but found %v, %v", seed, index, want, found, err)
			}
		}
	}
}

// ListSnapshots finds those of this century and of the clock's, and skips each series with one request.
func TestListSnapshots_random(t *testing.T) {
	years := []int{1970, 1999, 2000, 2029, 2030, 2099, 2100, 2262}
	// Incarnation IDs with these prefixes sort among the dates in the snapshot names.
	idPrefixes := []string{"19", "1970", "20", "2030", "20300101", "203001010", "20300101a", "2099", "20f", "21", "2262", "ab"}

	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		date := func() time.Time { return time.Date(years[r.IntN(len(years))], 1, 1, 0, 0, r.IntN(60), 0, time.UTC) }
		now := date()
		store := &pagedStore{maxPages: 2}

		var want Catalog
		for i := range int64(20) {
			name := backup.Name{Cluster: 1 + r.Uint64N(2), Time: date(), Revision: i, Incarnation: incarnation}
			store.names = append(store.names, name.String(), name.String()+".part")
			if century := name.Time.Year() / 100; name.Cluster == 1 && (century == 20 || century == now.Year()/100) {
				want.Snapshots = append(want.Snapshots, backup.Stored{Name: name, Size: 1})
			}
		}

		for range r.IntN(5) {
			id := (idPrefixes[r.IntN(len(idPrefixes))] + fmt.Sprintf("%016x%016x", r.Uint64(), r.Uint64()))[:32]
			segments := uint64(3)
			if seed%10 == 0 {
				segments = 2*pageSize + 1
			}
			for i := range segments {
				store.names = append(store.names, Name{Cluster: 1, Incarnation: id, First: i + 1, Last: i + 1}.String())
			}
			store.maxPages++
		}

		slices.Sort(store.names)
		want.Sort()
		if got, err := ListSnapshots(t.Context(), store, 1, now); err != nil || !slices.Equal(got, want.Snapshots) {
			t.Errorf("seed %d: in %d, found %v, %v; want %v", seed, now.Year(), got, err, want.Snapshots)
		}
	}
}
