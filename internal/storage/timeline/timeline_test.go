package timeline

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

const (
	epoch = 1_800_000_000
	hour  = 3600
	year  = 365 * 24 * hour

	found     = conclavepb.LookupOutcome_LOOKUP_OUTCOME_FOUND
	tooEarly  = conclavepb.LookupOutcome_LOOKUP_OUTCOME_TOO_EARLY
	uncertain = conclavepb.LookupOutcome_LOOKUP_OUTCOME_UNCERTAIN
)

// A history is an index, and what really happened.
type history struct {
	index *Index
	now   int64
	real  []int64 // the real time of each revision from 2 on
	wrong []bool  // whether the clock was wrong then
}

func newHistory() *history { return &history{index: new(Index), now: epoch} }

func (h *history) current() int64 { return int64(len(h.real)) + 1 }

// write writes count revisions, one every interval seconds, by a clock that is off by offset.
func (h *history) write(count int, interval, offset int64) *history {
	for range count {
		h.now += interval
		h.real = append(h.real, h.now)
		h.wrong = append(h.wrong, offset != 0)
		h.index = h.index.Add(h.current(), h.now+offset)
	}
	return h
}

func (h *history) at(second int64) *conclavepb.LookupResponse {
	return h.index.Lookup(&conclavepb.LookupRequest{Time: second}, -1, h.current(), h.now)
}

// times returns the reported times, and checks that they do not decrease.
func (h *history) times(t *testing.T) []int64 {
	t.Helper()
	r := &conclavepb.LookupRequest{}
	for i := range h.real {
		r.Revisions = append(r.Revisions, int64(i)+2)
	}
	times := h.index.Lookup(r, -1, h.current(), h.now).GetTimes()
	if known := slices.DeleteFunc(slices.Clone(times), func(s int64) bool { return s == 0 }); !slices.IsSorted(known) {
		t.Fatalf("the times decrease: %v", known)
	}
	return times
}

// check verifies that each revision of a correct clock has its real time, and that a sample of those times
// map back to their revisions.
func (h *history) check(t *testing.T) {
	t.Helper()
	for i, got := range h.times(t) {
		if h.wrong[i] {
			continue
		}
		if got != h.real[i] {
			t.Fatalf("revision %d has the time %d, want %d", i+2, got, h.real[i])
		}
		if i%97 != 0 {
			continue
		}
		if r := h.at(got); r.GetOutcome() != found || r.GetRevision() != int64(i)+2 {
			t.Fatalf("at the time of revision %d: %v", i+2, r)
		}
	}
}

func TestLookup_clockWrongForAWhile(t *testing.T) {
	for _, offset := range []int64{30, hour, year, -30, -hour, -year} {
		for _, length := range []int{1, 10, 900} { // the longest outnumbers the correct revisions, and lasts more than an hour
			t.Run(fmt.Sprint(offset, "s for ", length), func(t *testing.T) {
				h := newHistory().write(100, 5, 0).write(length, 5, offset).write(100, 5, 0)
				h.check(t)
				h.write(length, 5, offset).write(100, 5, 0).check(t) // the same leader again
				h.write(length, 5, -offset).write(100, 5, 0).check(t)
				h.write(1, 2*year, 0).check(t) // no recorded time is in the future any more
			})
		}
	}
}

func TestLookup_clockWrongInQuietCluster(t *testing.T) {
	for _, offset := range []int64{hour, -hour} {
		newHistory().write(50, 60, 0).write(1, 8*hour, 0).write(100, 60, 0).write(10, 60, offset).
			write(100, 60, 0).write(1, 8*hour, 0).check(t)
	}
}

func TestLookup_clockWrongFromStart(t *testing.T) {
	for _, offset := range []int64{hour, year, -year} {
		newHistory().write(500, 1, offset).write(10, 1, 0).check(t)
	}
}

// While the clock is still wrong, the earlier times stay, and later ones are not guessed.
func TestLookup_clockStillWrong(t *testing.T) {
	for _, offset := range []int64{hour, year, -hour, -year} {
		h := newHistory().write(1000, 5, 0).write(10, 5, offset)
		h.check(t)
		if r := h.at(h.now - 20); r.GetOutcome() != uncertain || r.GetFirstUntimed() != 1002 || r.GetLastUntimed() != 1011 {
			t.Errorf("off by %d: %v", offset, r)
		}
	}
	// An earlier idle period could be the step forward of a clock that was ahead.
	h := newHistory().write(1, 1, 0).write(1, 8*hour, 0).write(100, 60, 0).write(10, 5, -hour)
	if r := h.at(h.now - 600); r.GetOutcome() != uncertain {
		t.Errorf("after an idle period: %v", r)
	}
}

func TestLookup_smallStepBackKeepsTimes(t *testing.T) {
	h := newHistory().write(10, 1, 0).write(10, 1, -maxSkew-1)
	for i, got := range h.times(t) {
		if got > h.real[i] || got < h.real[i]-maxSkew-1 {
			t.Errorf("revision %d has the time %d, want about %d", i+2, got, h.real[i])
		}
	}
}

func TestLookup_neverDecreases(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		h := newHistory()
		for range 12 {
			h.write(1+rng.IntN(5), rng.Int64N(100), []int64{0, 0, 5, -5, 200, -200, year, -year, -2 * epoch}[rng.IntN(9)])
		}
		h.times(t)

		var last int64
		for second := int64(epoch); second < h.now; second += 37 {
			if r := h.at(second); r.GetOutcome() == found {
				if r.GetRevision() < last || r.GetRevisionTime() > second {
					t.Fatalf("seed %d: %v at %d, after revision %d", seed, r, second, last)
				}
				last = r.GetRevision()
			}
		}
	}
}

func TestLookup_outcomes(t *testing.T) {
	// Recording begins at revision 4. Revisions 10 to 19 have no time.
	x := new(Index).Add(5, 100).Add(5, 110).Add(8, 120).Add(10, 0).Add(20, 200)
	for _, c := range []struct {
		second, compacted int64
		outcome           conclavepb.LookupOutcome
		revision          int64
	}{
		{99, -1, tooEarly, 0}, {100, -1, found, 4}, {109, -1, found, 4}, {110, -1, found, 7}, {119, -1, found, 7}, {120, -1, found, 9},
		{121, -1, uncertain, 0}, {199, -1, uncertain, 0}, {200, -1, found, 25}, {300, -1, found, 25},
		{119, 7, found, 7}, {119, 8, tooEarly, 0}, {150, 15, uncertain, 0}, {150, 19, tooEarly, 0}, {300, 25, found, 25},
	} {
		if r := x.Lookup(&conclavepb.LookupRequest{Time: c.second}, c.compacted, 25, 300); r.GetOutcome() != c.outcome || r.GetRevision() != c.revision {
			t.Errorf("%+v: %v", c, r)
		}
	}

	r := x.Lookup(&conclavepb.LookupRequest{Revisions: []int64{-1, 4, 5, 9, 10, 19, 25, 26}}, 8, 25, 300)
	if !slices.Equal(r.GetTimes(), []int64{0, 0, 110, 120, 0, 0, 200, 0}) || r.GetEarliestTime() != 120 {
		t.Errorf("times: %v", r)
	}
}

// records are the stored form of an index.
type records map[string][]byte

func (r records) write(key, value []byte) error {
	if r[string(key)] = value; value == nil {
		delete(r, string(key))
	}
	return nil
}

// The records do not depend on how often changes are written, take about 2 bytes for each second, and
// keep the time of the compacted revision.
func TestIndex_records(t *testing.T) {
	for _, flushEvery := range []int{1, 7, 1000} {
		h := newHistory()
		written := new(Index)
		stored := records{}
		var compacted int64
		for i := 1; i <= 7000; i++ {
			if h.write(1, 1, 0); i%600 == 0 {
				compacted = h.current() - 100
				h.index = h.index.Compact(compacted)
			}
			if i%flushEvery == 0 {
				if err := h.index.Changes(written, stored.write); err != nil {
					t.Fatal(err)
				}
				written = h.index
			}
		}

		loaded := new(Index)
		size := 0
		for _, key := range slices.Sorted(maps.Keys(stored)) {
			if err := loaded.Load([]byte(key), stored[key]); err != nil {
				t.Fatal(err)
			}
			size += len(stored[key])
		}

		if loaded.first != h.index.first || !slices.Equal(loaded.points, h.index.points) || size > 2*(500+chunkPoints) {
			t.Errorf("every %d: loaded %d points from %d bytes, want %d", flushEvery, len(loaded.points), size, len(h.index.points))
		}
		if got := h.times(t)[compacted-2]; got != h.real[compacted-2] {
			t.Errorf("the compacted revision has the time %d", got)
		}
	}
}

// A record that loads can be looked up, and written again.
func FuzzLoad(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	_ = newHistory().write(5, 9, 0).write(5, 9, -hour).index.Changes(new(Index), func(key, value []byte) error {
		f.Add(key, value)
		return nil
	})

	f.Fuzz(func(t *testing.T, key, value []byte) {
		x := new(Index)
		reloaded := new(Index)
		if x.Load(key, value) != nil {
			return
		}
		x.Lookup(&conclavepb.LookupRequest{Time: epoch, Revisions: []int64{3}}, 2, 9, epoch+year)
		if err := x.Changes(&Index{first: x.first}, reloaded.Load); err != nil || !slices.Equal(reloaded.points, x.points) {
			t.Errorf("%v became %v, %v", x.points, reloaded.points, err)
		}
	})
}
