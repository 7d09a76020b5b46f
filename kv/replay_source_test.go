package kv

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// The work of a resuming watch depends on its own events, and hardly on those of other keys.
func TestReplay_skipsTheHistoryOfOtherKeys(t *testing.T) {
	f := newDefaultHub(t)
	for i := range 20_000 {
		f.put(fmt.Sprint("large/", i), "")
	}
	start := f.s.View().rev + 1
	for i := range 200 { // 50 segments
		f.put("other", strings.Repeat("x", 64<<10), fmt.Sprint("busy/", i%10), "")
	}
	f.put("quiet/0", "", "large/0", "")
	f.flushAll()

	prefix := func(p string, start int64) Watch {
		return Watch{Key: []byte(p + "/"), End: []byte(p + "0"), Start: start}
	}
	for _, tt := range []struct {
		name             string
		watch            Watch
		events, segments int
	}{
		{"quiet prefix", prefix("quiet", start), 1, 0},
		{"quiet key", Watch{Key: []byte("quiet/0"), Start: start}, 1, 0},
		{"busy prefix", prefix("busy", start), 200, 1},
		{"busy key", Watch{Key: []byte("busy/0"), Start: start}, 20, 1},
		{"large prefix", prefix("large", start), 1, 4},
		{"large prefix, short history", prefix("large", f.s.View().rev-1), 1, 1},
	} {
		f.hub.Reset(f.s.View())
		s, _ := f.startWatch(tt.watch)
		events := len(f.drain(s))
		segments := len(f.hub.archive.segments)
		if events != tt.events || segments != tt.segments {
			t.Errorf("%s: %d events from %d segments, want %d from %d", tt.name, events, segments, tt.events, tt.segments)
		}
	}
}

// The index and the records give the same events, for any range, filter and limit.
func TestPlan_random(t *testing.T) {
	f := newDefaultHub(t)
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		v := f.randomWrite(rnd)
		from := max(v.compactRev, 1+rnd.Int64N(v.rev))
		if from > v.compactRev && rnd.IntN(50) == 0 {
			v = f.compact(from)
		}
		f.flush(rnd.IntN(len(f.queue) + 1))

		key := 'a' + byte(rnd.IntN(4))
		ends := [][]byte{nil, {0}, {key + 2}}
		w := newWatch(nil, 1, Watch{Key: []byte{key}, End: ends[rnd.IntN(3)], NoPut: rnd.IntN(4) == 0})
		limits := replayLimits{revisions: 1 + rnd.IntN(12), bytes: 1 + rnd.IntN(400)}

		p, _ := v.plan(w, from, limits.revisions, math.MaxInt)
		got, end, err := v.replayPlan(p, from, limits)
		if err != nil || end < from {
			t.Fatalf("from %d up to %d: %v", from, end, err)
		}

		want, _, err := v.replayRange(w, from, replayLimits{revisions: math.MaxInt, bytes: math.MaxInt})
		want = slices.DeleteFunc(want, func(e *Event) bool { return e.Rev() > end })
		same := func(a, b *Event) bool { return a.rev == b.rev && string(a.enc) == string(b.enc) }
		if err != nil || !slices.EqualFunc(got, want, same) {
			t.Fatalf("%+v from %d up to %d: %d events, want %d, %v", w, from, end, len(got), len(want), err)
		}
	}
}
