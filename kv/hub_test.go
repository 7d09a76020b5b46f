package kv

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A hubFixture is a store that publishes its changes to a hub.
type hubFixture struct {
	*fixture
	hub *Hub
}

func newHubFixture(t testing.TB, limits hubLimits) *hubFixture {
	f := &hubFixture{fixture: newFixture(t, Options{})}
	f.hub = NewHub(f.s.View())
	f.hub.setLimits(limits)
	return f
}

// putAndRoute puts keys, and routes the changes.
func (f *hubFixture) putAndRoute(pairs ...string) {
	f.t.Helper()
	v := f.put(pairs...)
	f.hub.Publish(v, f.queue[len(f.queue)-1])
	f.hub.Route()
}

// startWatch creates a stream with one watch, and takes the update about its creation.
func (f *hubFixture) startWatch(spec Watch) (*Stream, *watch) {
	f.t.Helper()
	s := f.hub.NewStream()
	f.t.Cleanup(s.Close)
	id, err := s.Create(0, spec)
	if err != nil {
		f.t.Fatal(err)
	}
	if u, ok, err := s.Next(); !ok || err != nil || u.Kind != Created {
		f.t.Fatalf("%+v, %t, %v", u, ok, err)
	}
	return s, s.watches[id]
}

// drain drains a stream, and returns the events of all its updates.
func (f *hubFixture) drain(s *Stream) (all []*Event) {
	f.t.Helper()
	for {
		u, ok, err := s.Next()
		if err != nil {
			f.t.Fatal(err)
		}
		if !ok {
			return all
		}
		all = append(all, u.Events...)
	}
}

// Events that wait for stalled consumers, or that consumers hold, are bounded for all of them
// together. A consumer that reads need not read history because of them.
func TestHub_stalledStreams(t *testing.T) {
	const streams, size = 200, 1000
	limits := hubLimits{streamBytes: 20 * size, streamEvents: 100, inbox: inboxBytes, hub: 500 * size, replay: replayLimits{revisions: 100, bytes: 20 * size}}
	f := newHubFixture(t, limits)
	bound := 2*limits.hub + streams*(size+50) // and one revision each

	heldBytes := make(map[*Stream]int)
	checkBound := func(when string) {
		t.Helper()
		sum := 0
		for s := range f.hub.streams {
			sum += s.pendingBytes + heldBytes[s]
		}
		if n := f.hub.bytes.Load(); n != int64(sum) {
			t.Fatalf("%s: %d bytes are pending or held by consumers, but the hub counts %d", when, sum, n)
		}
		if n := f.hub.bytes.Load(); n > bound {
			t.Fatalf("%s: %d bytes are pending or held by consumers, want at most %d", when, n, bound)
		}
	}

	var stalled []*Stream
	for i := range streams {
		spec := Watch{Key: []byte("k")}
		if i%2 == 0 {
			spec.End = []byte("l")
		}
		s, _ := f.startWatch(spec)
		stalled = append(stalled, s)
	}
	reader, w := f.startWatch(Watch{Key: []byte("k")})

	value := strings.Repeat("v", size)
	seen := 0
	for round, puts := range []int{10, 30, 40, 40} { // at first they are not behind
		for range puts {
			f.putAndRoute("k", value)
			checkBound("routed")
			if w.state != WatchLive {
				t.Fatalf("round %d: the reader fell behind because of others", round)
			}
			seen += len(f.drain(reader))
		}

		for _, s := range stalled { // takes one update, and is busy with it
			u, _, err := s.Next()
			if err != nil {
				t.Fatal(err)
			}
			heldBytes[s] = sizeOf(u.Events)
			checkBound("taken")
		}
	}

	if seen != 120 {
		t.Errorf("the reader got %d events of 120", seen)
	}
	if n := f.hub.bytes.Load(); n < limits.hub/2 {
		t.Errorf("only %d bytes are pending, too few for this test", n)
	}

	for _, s := range stalled {
		s.Close()
	}
	f.drain(reader)
	if n := f.hub.bytes.Load(); n != 0 {
		t.Errorf("the hub still counts %d bytes", n)
	}
}

// If watches of ranges resume at similar revisions, history is read once for all of them.
func TestHub_sharedHistory(t *testing.T) {
	f := newHubFixture(t, hubLimits{streamBytes, streamEvents, inboxBytes, hubBytes, replayLimits{revisions: 50, bytes: 1 << 20}})
	const puts = 400
	for i := range puts {
		f.put(fmt.Sprintf("k%d", i%4), fmt.Sprint(i))
	}
	f.flush(puts / 2) // the other half is read from memory
	f.hub.Reset(f.s.View())

	var first []*Event
	for i := range 40 {
		s, _ := f.startWatch(Watch{Key: []byte("k"), End: []byte("l"), Start: int64(2 + i)})
		events := f.drain(s)
		if len(events) != puts-i {
			t.Fatalf("watch %d got %d events, want %d", i, len(events), puts-i)
		}
		for j, e := range events {
			if e.Rev() != int64(2+i+j) {
				t.Fatalf("watch %d: event %d is of revision %d", i, j, e.Rev())
			}
		}

		if i == 0 {
			first = events
			continue
		}
		for j, e := range events {
			if e != first[i+j] {
				t.Fatalf("watch %d read revision %d again instead of sharing it", i, e.Rev())
			}
		}
	}
}

// The same holds for watches of one key, whether they are far behind or not.
func TestHub_sharedHistoryOfKey(t *testing.T) {
	for name, revisions := range map[string]int{"near": 1000, "far": 10} {
		t.Run(name, func(t *testing.T) {
			limits := hubLimits{streamBytes, streamEvents, inboxBytes, hubBytes, defaultReplay}
			limits.replay.revisions = revisions
			f := newHubFixture(t, limits)

			const puts = 100
			for i := range puts {
				f.put("k", fmt.Sprint(i))
				f.put("other", "")
			}
			f.flush(puts) // the other half is read from memory
			f.hub.Reset(f.s.View())

			var streams []*Stream
			for i := range minSharedWatches {
				s, _ := f.startWatch(Watch{Key: []byte("k"), Start: int64(2 + 2*i)})
				streams = append(streams, s)
			}

			first := f.drain(streams[0])
			if len(first) != puts {
				t.Fatalf("%d events of %d", len(first), puts)
			}

			for i, s := range streams[1:] {
				events := f.drain(s)
				if len(events) != puts-1-i {
					t.Fatalf("watch %d got %d events, the first %d", i+1, len(events), puts)
				}
				for j, e := range events {
					if string(e.Key()) != "k" || e != first[1+i+j] {
						t.Fatalf("watch %d read revision %d of %s again instead of sharing it", i+1, e.Rev(), e.Key())
					}
				}
			}
		})
	}
}

// Watches of single keys do not evict the history that watches of ranges have read.
func TestHub_keysDoNotEvictRanges(t *testing.T) {
	limits := hubLimits{streamBytes, streamEvents, inboxBytes, hubBytes, defaultReplay}
	limits.replay.revisions = 10
	f := newHubFixture(t, limits)
	const keys = 2 * archiveSegments
	for i := range keys {
		f.put(fmt.Sprint("k", i), "")
	}
	f.flushAll()
	f.hub.Reset(f.s.View())

	firstEvent := func(w Watch) *Event {
		s, _ := f.startWatch(w)
		u, ok, err := s.Next()
		if !ok || err != nil || len(u.Events) == 0 {
			t.Fatalf("%+v, %t, %v", u, ok, err)
		}
		return u.Events[0]
	}

	before := firstEvent(Watch{Key: []byte("k"), End: []byte("l"), Start: 2})
	for i := range keys - limits.replay.revisions {
		for n := range minSharedWatches {
			w := Watch{Key: fmt.Append(nil, "k", i), Start: 2, NoDelete: n == 0}
			if firstEvent(w).Rev() != int64(2+i) {
				t.Fatalf("watch %d of key %d does not see revision %d first", n, i, 2+i)
			}
		}
	}

	if after := firstEvent(Watch{Key: []byte("k"), End: []byte("l"), Start: 2}); after != before {
		t.Error("a second range watch did not use the shared history")
	}
}

// A watch learns the value before an event. A later watch does not get that value if the
// revision was compacted meanwhile, although they share the event.
func TestHub_sharedEventBeforeCompaction(t *testing.T) {
	f := newDefaultHub(t)
	f.put("k", "1") // revision 2
	f.put("k", "2")
	f.put("k", "3")
	f.hub.Reset(f.s.View())

	prevValues := func() (values []string) {
		s, _ := f.startWatch(Watch{Key: []byte("k"), Start: 3, PrevKV: true})
		for _, e := range f.drain(s) {
			values = append(values, string(e.WithPrev().GetPrevKv().GetValue()))
		}
		return values
	}

	if got := prevValues(); !slices.Equal(got, []string{"1", "2"}) {
		t.Fatalf("before the compaction: %q", got)
	}

	f.hub.Publish(f.compact(3), f.queue[len(f.queue)-1])
	f.hub.Route()
	if got := prevValues(); !slices.Equal(got, []string{"", "2"}) {
		t.Errorf("after it: %q", got)
	}
}

// The history in memory is bounded, and compacted revisions are not served from it.
func TestHub_sharedHistoryBounded(t *testing.T) {
	f := newHubFixture(t, hubLimits{streamBytes, streamEvents, inboxBytes, hubBytes, replayLimits{revisions: 2, bytes: 1 << 20}})
	const puts = 3 * archiveSegments
	value := strings.Repeat("v", 400<<10)
	for i := range puts {
		f.put("k", value[:(i%2)*len(value)]) // 200 KiB on average: 64 segments are 25 MiB
	}
	f.flushAll()
	f.hub.Reset(f.s.View())

	s, _ := f.startWatch(Watch{Key: []byte("k"), End: []byte("l"), Start: 2})
	if n := len(f.drain(s)); n != puts {
		t.Fatalf("%d events of %d", n, puts)
	}

	a := &f.hub.archive
	sum := 0
	for _, c := range a.segments {
		sum += c.bytes
	}
	if sum != a.bytes || sum > archiveBytes || sum < archiveBytes/2 || len(a.segments) > archiveSegments {
		t.Errorf("%d bytes are kept in %d segments, but the archive counts %d", sum, len(a.segments), a.bytes)
	}

	last := a.segments[len(a.segments)-1].from
	v := f.compact(last + 1)
	f.hub.Publish(v, f.queue[len(f.queue)-1])
	f.hub.Route()
	late, _ := f.startWatch(Watch{Key: []byte("k"), End: []byte("l"), Start: last})
	if u, ok, err := late.Next(); !ok || err != nil || u.Kind != Canceled || u.Compacted != last+1 {
		t.Errorf("a watch from before the compaction: %+v, %t, %v", u, ok, err)
	}
}

// A stream knows the range of a watch as long as that exists.
func TestStream_range(t *testing.T) {
	s := newDefaultHub(t).hub.NewStream()
	defer s.Close()
	for _, w := range [][2]string{{"k", ""}, {"k", "l"}, {"k", "\x00"}, {"\x00", "\x00"}} {
		id, err := s.Create(0, Watch{Key: []byte(w[0]), End: []byte(w[1])})
		if err != nil {
			t.Fatal(err)
		}
		key, end, ok := s.Range(id)
		if string(key) != w[0] || string(end) != w[1] || !ok || !s.Has(id) || len(s.IDs()) != 1 {
			t.Errorf("watch of %q: got %q to %q, %t, of %v", w, key, end, ok, s.IDs())
		}
		s.Cancel(id)
		if _, _, ok := s.Range(id); ok || s.Has(id) || len(s.IDs()) != 0 {
			t.Errorf("watch of %q is there after it was canceled", w)
		}
	}
}

// Only control responses wake a lingering consumer. It finds the events later.
func TestStream_linger(t *testing.T) {
	f := newDefaultHub(t)
	s, _ := f.startWatch(Watch{Key: []byte("k")})
	woken := func() bool {
		select {
		case <-s.Wake():
			return true
		default:
			return false
		}
	}

	woken() // discards any earlier signal
	f.putAndRoute("k", "1")
	if !woken() || s.Ready() != 1 || len(f.drain(s)) != 1 {
		t.Error("not woken for an event")
	}

	s.Linger(true)
	f.putAndRoute("k", "2")
	if woken() || s.Ready() != 1 {
		t.Error("woken for an event")
	}

	if _, err := s.Create(7, Watch{Key: []byte("l")}); err != nil {
		t.Fatal(err)
	}
	if !woken() || s.Ready() != 0 {
		t.Error("not woken for a response")
	}
	if u, ok, err := s.Next(); !ok || err != nil || u.Kind != Created {
		t.Errorf("%+v, %t, %v", u, ok, err)
	}

	s.Linger(false)
	f.putAndRoute("k", "3")
	if !woken() || len(f.drain(s)) != 2 {
		t.Error("not woken after lingering stopped")
	}
}

// Events of an ended watch are recognized, even if another watch has its ID.
func TestStream_lost(t *testing.T) {
	f := newDefaultHub(t)
	s := f.hub.NewStream()
	defer s.Close()

	next := func(want Kind) Update {
		t.Helper()
		u, ok, err := s.Next()
		if err != nil || !ok || u.Kind != want {
			t.Fatalf("%+v, %t, %v", u, ok, err)
		}
		return u
	}
	create := func(key string) {
		t.Helper()
		if _, err := s.Create(5, Watch{Key: []byte(key)}); err != nil {
			t.Fatal(err)
		}
		next(Created)
	}

	create("k")
	f.putAndRoute("k", "v")
	u := next(Events)
	if s.Lost(u) {
		t.Error("an update of an active watch is reported as lost")
	}

	s.End(5, ErrEmptyRange)
	if ended := next(Canceled); !s.Lost(u) || s.Lost(ended) {
		t.Error("after the cancellation, want only the earlier events reported as lost")
	}

	create("l")
	if !s.Lost(u) {
		t.Error("the events are attributed to a new watch with the same ID")
	}
}

// The creation of a watch is reported before its first event, even if the watch is created
// while the consumer looks for updates. If an event comes first, etcd's client does not know
// the watch, and cancels it.
func TestStream_createdComesFirst(t *testing.T) {
	f := newHubFixture(t, hubLimits{streamBytes, streamEvents, inboxBytes, hubBytes, replayLimits{revisions: 50, bytes: 1 << 20}})
	for i := range 5 {
		f.put("k", fmt.Sprint(i))
	}
	f.hub.Reset(f.s.View())
	s := f.hub.NewStream()
	t.Cleanup(s.Close)

	const watches = 1000
	served := make(chan int64, 1)
	// Create one watch at a time, and cancel it once the loop below has received its events.
	var creating sync.WaitGroup
	creating.Go(func() {
		for range watches {
			id, err := s.Create(0, Watch{Key: []byte("k"), Start: 2})
			if err != nil {
				t.Error(err)
				return
			}
			if got, open := <-served; !open || got != id {
				return
			}
			s.End(id, nil)
		}
	})
	defer creating.Wait()
	defer close(served)

	created := int64(-1)
	for ended := 0; ended < watches; {
		u, ok, err := s.Next() // without a pause, so that creations come anywhere
		if err != nil {
			t.Fatal(err)
		}
		switch {
		case !ok:
		case u.Kind == Created:
			created = u.ID
		case u.Kind == Canceled:
			ended++
		case u.ID != created || len(u.Events) != 5:
			t.Fatalf("%d events of watch %d, the last one created is %d", len(u.Events), u.ID, created)
		default:
			served <- u.ID
		}
	}
}

// Responses come in order, and a burst of them leaves no memory allocated.
func TestStream_answersTakenLeaveNoRoom(t *testing.T) {
	f := newDefaultHub(t)
	s := f.hub.NewStream()
	defer s.Close()

	for _, burst := range []int{1, maxReplies, 1} {
		var want []int64
		for range burst {
			id, err := s.Create(0, Watch{Key: []byte("k")})
			if err != nil {
				t.Fatal(err)
			}
			want = append(want, id)
		}

		for _, id := range want {
			if u, ok, err := s.Next(); !ok || err != nil || u.Kind != Created || u.ID != id {
				t.Fatalf("got %+v, %t, %v; want the creation of %d", u, ok, err, id)
			}
		}
		if n := cap(s.replies); n > keptReplies {
			t.Errorf("after %d responses the queue still has capacity %d", burst, n)
		}
	}
}

// Stats count pending events, watches that are behind, and all events that were ever delivered, including
// those of closed streams.
func TestHub_stats(t *testing.T) {
	f := newHubFixture(t, hubLimits{streamBytes: 1 << 20, streamEvents: 3, inbox: inboxBytes, hub: hubBytes, replay: defaultReplay})
	want := func(when string, want Stats) {
		t.Helper()
		if got := f.hub.Stats(); got != want {
			t.Errorf("%s: %+v, want %+v", when, got, want)
		}
	}

	want("at the start", Stats{})
	slow, _ := f.startWatch(Watch{Key: []byte("k")})
	quick, _ := f.startWatch(Watch{Key: []byte("k")})
	want("two watches", Stats{Streams: 2, Watches: 2})

	f.putAndRoute("k", "1", "k", "2")
	want("two events", Stats{Streams: 2, Watches: 2, Pending: 4})
	f.drain(quick)
	want("one has read", Stats{Streams: 2, Watches: 2, Pending: 2, Sent: 2})

	f.putAndRoute("k", "3", "k", "4")
	want("one is behind", Stats{Streams: 2, Watches: 2, Behind: 1, Pending: 2, Sent: 2})
	f.drain(slow)
	f.drain(quick)
	want("all is read", Stats{Streams: 2, Watches: 2, Sent: 8})

	slow.Close()
	slow.Close()
	want("one is closed", Stats{Streams: 1, Watches: 1, Sent: 8})
}
