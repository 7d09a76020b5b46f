package kv

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A watch goes through the states in the package doc. At each point, a report says what its
// consumer has not got yet.
func TestWatchState_transitions(t *testing.T) {
	f := newHubFixture(t, hubLimits{streamBytes: 1 << 20, streamEvents: 2, inbox: inboxBytes, hub: hubBytes, replay: defaultReplay})
	s := f.hub.NewStream()
	defer s.Close()
	var changes []string
	s.OnChange(func(r WatchReport) { changes = append(changes, fmt.Sprintf("%s at %d", r.State, r.Revision)) })

	next := func() Update {
		t.Helper()
		u, ok, err := s.Next()
		if err != nil || !ok {
			t.Fatalf("%+v, %t, %v", u, ok, err)
		}
		return u
	}
	wantReport := func(when, want string) {
		t.Helper()
		for r := range s.Watches() {
			if got := fmt.Sprintf("%s at %d, lag %d, waiting %t", r.State, r.Revision, r.Lag, r.Bytes > 0); got != want || r.Owner != "me" || r.Made != 5 || r.Key != "a" || r.End != "b" {
				t.Errorf("%s: %s, want %s; %+v", when, got, want, r)
			}
			return
		}
		t.Fatal("no watch")
	}

	f.putAndRoute("a", "0") // revision 2
	if _, err := s.Create(0, Watch{Key: []byte("a"), End: []byte("b"), Owner: "me", Made: 5}); err != nil {
		t.Fatal(err)
	}
	next()
	wantReport("made", "live at 2, lag 0, waiting false")

	f.putAndRoute("a", "1")
	wantReport("an event waits", "live at 2, lag 1, waiting true")
	next()
	wantReport("it is in the consumer's hand", "live at 2, lag 1, waiting true")

	f.putAndRoute("a", "2")
	f.putAndRoute("a", "3")
	f.putAndRoute("a", "4")
	wantReport("more than may wait", "behind at 2, lag 4, waiting true")

	if got := f.drain(s); len(got) != 3 {
		t.Fatalf("%d events from history", len(got))
	}
	wantReport("level again", "live at 6, lag 0, waiting false")
	if want := []string{"behind at 2", "live at 6"}; !slices.Equal(changes, want) {
		t.Errorf("reported %s, want %s", strings.Join(changes, "; "), want)
	}

	s.Cancel(0)
	if u := next(); u.Kind != Canceled || u.Ended.State != WatchLive || u.Ended.Revision != 6 || u.Ended.Owner != "me" {
		t.Errorf("%+v of %+v", u, u.Ended)
	}
	if n := len(slices.Collect(s.Watches())); n != 0 {
		t.Errorf("%d watches are left", n)
	}
}

// If compaction ends a watch, the report says whether the watch was created too late, or read
// too slowly.
func TestWatchReport_compacted(t *testing.T) {
	f := newHubFixture(t, hubLimits{streamBytes: 1 << 20, streamEvents: 1, inbox: inboxBytes, hub: hubBytes, replay: defaultReplay})
	slow, _ := f.startWatch(Watch{Key: []byte("a")})
	for range 5 {
		f.putAndRoute("a", "v")
	}
	v := f.compact(6)
	f.hub.Publish(v, f.queue[len(f.queue)-1])

	late, _ := f.startWatch(Watch{Key: []byte("a"), Start: 3})
	for s, compacted := range map[*Stream]bool{slow: false, late: true} {
		u, ok, err := s.Next()
		if !ok || err != nil || u.Kind != Canceled || u.Compacted != 6 || u.Ended.Compacted != compacted {
			t.Errorf("made too late %t: %+v of %+v, %t, %v", compacted, u, u.Ended, ok, err)
		}
	}
}
