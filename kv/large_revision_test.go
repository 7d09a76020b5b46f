package kv

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// eventsOf reads the events of an update, and compares them with its Size.
func eventsOf(t testing.TB, u Update) (events []*Event) {
	t.Helper()
	var resp pb.WatchResponse
	err := u.Each(func(e *Event) error {
		events = append(events, e)
		if u.PrevKV {
			resp.Events = append(resp.Events, e.WithPrev())
		} else {
			resp.Events = append(resp.Events, e.Proto())
		}
		return nil
	})
	if n, size := u.Size(); err != nil || n != len(events) || size < proto.Size(&resp) {
		t.Fatalf("%d events of %d bytes, announced as %d of %d: %v", len(events), proto.Size(&resp), n, size, err)
	}
	return events
}

func TestLargeRevision_isReadInParts(t *testing.T) {
	for name, tt := range map[string]struct{ keys, size int }{
		"many keys":            {2 * maxPlanned, 0},
		"long previous values": {40, 100 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			f := newDefaultHub(t)
			f.hub.Scale(func(n int64) int64 { return n / 16 })
			var pairs []string
			for i := range tt.keys {
				pairs = append(pairs, fmt.Sprint("k", i), strings.Repeat("v", tt.size))
			}
			f.putAndRoute(pairs...)

			spec := Watch{Key: []byte("k"), End: []byte("l"), PrevKV: tt.size > 0}
			unsplit, w := f.startWatch(spec)
			spec.InParts = true
			s, _ := f.startWatch(spec)

			v := f.del("k", "l")
			f.hub.Publish(v, f.queue[len(f.queue)-1])
			f.hub.Route()
			f.flushAll()

			if p, _ := v.plan(w, v.rev, 1, tt.keys); len(p.records) > maxPlanned {
				t.Errorf("a plan has %d records", len(p.records))
			}
			if u, _, err := unsplit.Next(); err != nil || len(u.Events) != tt.keys {
				t.Errorf("without InParts: %d events, %v", len(u.Events), err)
			}
			u, _, err := s.Next()
			if n := len(eventsOf(t, u)); err != nil || len(u.Events) > 0 || n != tt.keys {
				t.Fatalf("%d events, %d of them in memory: %v", n, len(u.Events), err)
			}

			f.putAndRoute("k", "must not follow the gap")
			f.hub.Publish(f.compact(v.rev+1), f.queue[len(f.queue)-1])
			if err := u.Each(func(*Event) error { return nil }); !errors.Is(err, ErrCompacted) {
				t.Errorf("after a compaction: %v", err)
			}
			if u, _, err := s.Next(); err != nil || u.Kind != Canceled || u.Compacted != v.rev+1 {
				t.Errorf("the next update is %+v, %v", u, err)
			}
		})
	}
}

func TestStream_returnedEventsComeFirst(t *testing.T) {
	f := newDefaultHub(t)
	s, _ := f.startWatch(Watch{Key: []byte("a")})
	if _, err := s.Create(0, Watch{Key: []byte("b"), Start: 1}); err != nil {
		t.Fatal(err)
	}
	f.putAndRoute("a", "", "b", "")

	_, _, _ = s.Next() // Created
	u, _, _ := s.Next()
	id := u.ID
	s.Return(&u)
	if u, _, err := s.Next(); err != nil || u.ID != id || len(u.Events) != 1 {
		t.Errorf("got %+v, %v; want the event of watch %d", u, err, id)
	}
}
