package kv

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func (f *fixture) autoCompact() *View {
	f.t.Helper()
	return f.batch(func(b *Batch) {
		if _, err := b.AutoCompact(&pb.CompactionRequest{Revision: b.Rev()}, None); err != nil {
			f.t.Fatal(err)
		}
	})
}

// The store compacts before the hub learns of it.
func TestResume_compactionDuringARead(t *testing.T) {
	f := newFixture(t, Options{})
	f.batch((*Batch).EnableResume)
	seen := f.put("quiet", "1", "busy", "1", "busy", "2")
	hub := NewHub(seen)
	f.put("busy", "3")
	f.autoCompact()
	f.settle()

	events, end, err := hub.replayOrResume(seen, newWatchAt("quiet", 2), defaultReplay)
	if err != nil || len(events) != 1 || end != seen.Rev() {
		t.Errorf("the quiet key: %d events up to revision %d, %v", len(events), end, err)
	}
	if _, _, err := hub.replayOrResume(seen, newWatchAt("busy", 2), defaultReplay); !errors.Is(err, ErrCompacted) {
		t.Errorf("the busy key: %v", err)
	}
}

func TestResume_lostValueAtTheStart(t *testing.T) {
	f := newFixtureOf(t, Options{}, true)
	f.batch((*Batch).EnableResume)
	e := f.put("quiet", "1", "busy", "1", "busy", "2").root.get([]byte("quiet"))
	f.batch(func(b *Batch) { b.MarkLost(appendRevKey(nil, e.rev()), e.enc()) })
	v := f.autoCompact()

	if _, err := v.resume(newWatchAt("quiet", 2), defaultReplay); !errors.Is(err, ErrCompacted) {
		t.Errorf("at the lost value: %v", err)
	}
	if _, err := v.resume(newWatchAt("quiet", 3), defaultReplay); err != nil {
		t.Errorf("after the lost value: %v", err)
	}
}

func newWatchAt(key string, next int64) *watch { return &watch{key: key, single: true, next: next} }
