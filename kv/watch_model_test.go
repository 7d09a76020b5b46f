package kv

import (
	"fmt"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A watcher is a client's knowledge of one watch.
type watcher struct {
	id       int64
	spec     Watch
	from     int64 // first revision that the watch must get
	seen     int   // number of its events so far
	last     int64 // revision of its last event
	canceled int64 // compaction
}

// A watchRunner performs random requests, and runs watches and consumers, one step at a time.
// It knows the events that each watch must get.
type watchRunner struct {
	*runner
	hub      *Hub
	streams  []*Stream
	watchers map[*Stream]map[int64]*watcher
}

func (r *watchRunner) publish(fn func(b *Batch)) {
	b := r.s.NewBatch()
	fn(b)
	v, c := b.Freeze()
	r.queue = append(r.queue, c)
	r.marks = append(r.marks, r.mark())
	r.hub.Publish(v, c)
}

// simpleTxn returns a transaction that names no key twice.
func (r *watchRunner) simpleTxn() *pb.TxnRequest {
	q := &pb.TxnRequest{}
	for _, k := range r.rnd.Perm(r.keys)[:r.rnd.IntN(min(r.keys, 4)+1)] {
		key := fmt.Appendf(nil, "k%03d", k)
		if r.rnd.IntN(3) == 0 {
			q.Success = append(q.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}})
			continue
		}
		q.Success = append(q.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: []byte(fmt.Sprint(r.m.rev, "=", r.rnd.IntN(100)))}}})
	}
	return q
}

func (r *watchRunner) write() {
	r.publish(func(b *Batch) {
		for range r.rnd.IntN(6) {
			var err, wantErr error
			switch n := r.rnd.IntN(40); {
			case n == 0:
				q := &pb.CompactionRequest{Revision: r.m.rev - r.rnd.Int64N(30)}
				_, err = b.Compact(q, None)
				_, wantErr = r.m.Compact(q)
			case n < 4:
				q := &pb.DeleteRangeRequest{}
				q.Key, q.RangeEnd = r.span()
				_, err = b.DeleteRange(q, None)
				_, wantErr = r.m.DeleteRange(q)
			default:
				q := r.simpleTxn()
				_, err = b.Txn(q, None)
				_, wantErr = r.m.Txn(q)
			}

			if (err == nil) != (wantErr == nil) {
				r.t.Fatalf("error %v, want %v", err, wantErr)
			}
		}
	})
}

// expected returns the events that the model has for a watch.
func (r *watchRunner) expected(w *watcher) []*mvccpb.Event {
	var all []*mvccpb.Event
	for _, rec := range r.m.recs {
		filteredOut := (rec.tomb && w.spec.NoDelete) || (!rec.tomb && w.spec.NoPut)
		if rec.main < w.from || !within(rec.kv.Key, w.spec.Key, w.spec.End) || filteredOut {
			continue
		}
		ev := &mvccpb.Event{Kv: rec.kv}
		if rec.tomb {
			ev.Type = mvccpb.Event_DELETE
			ev.Kv = &mvccpb.KeyValue{Key: rec.kv.Key, ModRevision: rec.main}
		}
		all = append(all, ev)
	}
	return all
}

func (r *watchRunner) create() {
	s := r.streams[r.rnd.IntN(len(r.streams))]
	if s.Full() {
		return
	}

	spec := Watch{NoPut: r.rnd.IntN(6) == 0, NoDelete: r.rnd.IntN(6) == 0, PrevKV: r.rnd.IntN(3) == 0}
	spec.InParts = r.rnd.IntN(2) == 0
	spec.Key, spec.End = r.span()
	now := r.s.View().Rev()
	switch r.rnd.IntN(3) {
	case 0:
		spec.Start = max(1, now-r.rnd.Int64N(20))
	case 1:
		spec.Start = now + r.rnd.Int64N(8)
	}

	id, err := s.Create(0, spec)
	if err != nil {
		return // Next returns it again
	}

	w := &watcher{id: id, spec: spec, from: spec.Start, canceled: none}
	if w.from == 0 {
		w.from = now + 1
	}
	r.watchers[s][id] = w
}

// consume checks the next update of a stream against the model, and reports whether there was one.
func (r *watchRunner) consume(s *Stream) bool {
	u, ok, err := s.Next()
	if err != nil {
		r.t.Fatal(err)
	}
	if !ok {
		return false
	}

	switch u.Kind {
	case Canceled:
		w := r.watchers[s][u.ID]
		if w != nil && u.Compacted == 0 {
			r.t.Fatalf("watch %d was canceled", u.ID)
		}
		if w != nil {
			if r.next(w) >= u.Compacted {
				r.t.Fatalf("watch %d from %d, at %d, canceled for compaction %d", u.ID, w.from, r.next(w), u.Compacted)
			}
			delete(r.watchers[s], u.ID)
		}
	case Events:
		if len(u.Events) > 0 && r.rnd.IntN(8) == 0 {
			s.Return(&u)
		} else if w := r.watchers[s][u.ID]; w != nil {
			u.Events = eventsOf(r.t, u)
			r.events(w, u)
		}
	case Progress:
		for _, w := range r.watchers[s] {
			if u.ID == allWatches || u.ID == w.id {
				if expected := r.expected(w); w.seen < len(expected) && expected[w.seen].Kv.ModRevision <= u.Rev {
					r.t.Fatalf("progress %d, but watch %d has not received %v", u.Rev, w.id, expected[w.seen])
				}
			}
		}
	}
	return true
}

// next returns the first revision whose events the watch may still lack.
func (r *watchRunner) next(w *watcher) int64 { return max(w.from, w.last+1) }

func (r *watchRunner) events(w *watcher, u Update) {
	r.t.Helper()
	expected := r.expected(w)
	if len(u.Events) == 0 || u.Rev < u.Events[len(u.Events)-1].Rev() {
		r.t.Fatalf("%d events at revision %d", len(u.Events), u.Rev)
	}

	for _, e := range u.Events {
		if w.seen == len(expected) {
			r.t.Fatalf("watch %+v got %v, want no event", w.spec, e.Proto())
		}
		if want := expected[w.seen]; !proto.Equal(e.Proto(), want) {
			r.t.Fatalf("watch %+v got %v, want %v", w.spec, e.Proto(), want)
		}
		if prev := e.WithPrev().PrevKv; w.spec.PrevKV && prev != nil {
			wantPrev := r.m.at(e.Key(), nil, e.Rev()-1)
			if len(wantPrev) != 1 || !proto.Equal(wantPrev[0], prev) {
				r.t.Fatalf("%v before is %v, want %v", e.Proto(), prev, wantPrev)
			}
		}

		w.seen++
		w.last = e.Rev()
	}

	if w.seen < len(expected) && expected[w.seen].Kv.ModRevision == w.last {
		r.t.Fatalf("an update ends inside revision %d", w.last)
	}
}

// replace installs another store with the same content.
func (r *watchRunner) replace() {
	r.runner.write(len(r.queue))
	old := r.s
	r.open()
	r.hub.Reset(r.s.View())
	old.Close()
}

func (r *watchRunner) play(steps int) {
	for range steps {
		switch n := r.rnd.IntN(100); {
		case n < 35:
			r.write()
		case n < 50:
			r.hub.Route()
		case n < 58:
			r.create()
		case n < 62:
			r.runner.write(r.rnd.IntN(len(r.queue) + 1))
		case n < 63:
			r.replace()
		case n < 66:
			if s := r.streams[r.rnd.IntN(len(r.streams))]; !s.Full() {
				s.AskProgress()
			}
		case n < 68:
			s := r.streams[r.rnd.IntN(len(r.streams))]
			// Cancel one arbitrary watch.
			for id := range r.watchers[s] {
				if !s.Full() {
					s.Cancel(id)
					delete(r.watchers[s], id)
				}
				break
			}
		default: // the first stream's consumer is the slowest
			i := r.rnd.IntN(len(r.streams))
			for range r.rnd.IntN(2*i + 1) {
				r.consume(r.streams[i])
			}
		}
	}

	// Drain all streams. Each remaining watch must then have all its events.
	r.hub.Route()
	for _, s := range r.streams {
		for r.consume(s) {
		}
		for _, w := range r.watchers[s] {
			if expected := r.expected(w); w.seen != len(expected) {
				r.t.Fatalf("watch %+v got %d events of %d", w.spec, w.seen, len(expected))
			}
		}
		s.Close()
	}

	if h := r.hub; h.bytes.Load() != 0 || h.watchCount.Load() != 0 || len(h.keyWatches) != 0 || h.ranges.root != nil || len(h.streams) != 0 {
		r.t.Fatalf("the hub keeps %d bytes, %d watches", h.bytes.Load(), h.watchCount.Load())
	}
}

func TestHub_randomAgainstModel(t *testing.T) {
	t.Parallel()
	seeds := testkit.Cases[uint64](1, 8)

	for name, limits := range map[string]hubLimits{
		"wide":   {streamBytes, streamEvents, inboxBytes, hubBytes, defaultReplay},
		"narrow": {60, 3, 300, 500, replayLimits{revisions: 3, bytes: 60, large: eventOverhead}},
	} {
		for _, opts := range []Options{{}, {MaxInline: -1, PruneStep: 3}} {
			for _, keys := range []int{3, 40} {
				for seed := range seeds {
					t.Run(fmt.Sprintf("%s,inline=%d,keys=%d,seed=%d", name, opts.MaxInline, keys, seed), func(t *testing.T) {
						r := &watchRunner{runner: &runner{fixture: newFixtureOf(t, opts, seed%2 == 0), m: newModel(), keys: keys,
							rnd: rand.New(rand.NewPCG(seed, uint64(keys)))}, watchers: map[*Stream]map[int64]*watcher{}}
						r.disk = r.mark()
						r.hub = NewHub(r.s.View())
						r.hub.setLimits(limits)
						for range 5 {
							s := r.hub.NewStream()
							r.streams = append(r.streams, s)
							r.watchers[s] = map[int64]*watcher{}
						}

						r.play(1500)
					})
				}
			}
		}
	}
}
