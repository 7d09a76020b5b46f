package kv

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// countingBudget returns an unlimited budget that counts the reserved bytes.
func countingBudget(n *int64, measure bool) *Budget {
	return &Budget{Take: func(bytes int64) bool { *n += bytes; return true }, Measure: measure, Longest: math.MaxInt64}
}

// A response within a budget is the same as without one. It reserves the measured size, and is rejected if the
// budget is one byte smaller.
func TestBudget_randomResponses(t *testing.T) {
	r := &runner{fixture: newFixture(t, Options{MaxInline: 20}), m: newModel(), keys: 3000, rnd: rand.New(rand.NewPCG(8, 8))}
	r.run(100)
	v := r.s.View()

	for range 300 {
		q := r.rangeReq()
		if q.Revision > 0 { // at older revisions the reserved size is an estimate
			q.Revision = v.Rev()
		}

		want, wantErr := v.Range(q)
		var reserved, measured int64
		got, err := v.RangeWithin(q, countingBudget(&reserved, false))
		r.wantSame(q, got, err, want, wantErr)

		empty, err := v.RangeWithin(q, countingBudget(&measured, true))
		if !errors.Is(err, wantErr) || (err == nil && len(empty.Kvs) != 0) {
			t.Fatalf("%v: measured with %d keys, %v", q, len(empty.GetKvs()), err)
		}
		if reserved != measured {
			t.Fatalf("%v: took %d bytes, measured %d", q, reserved, measured)
		}

		remaining := reserved - 1
		_, err = v.RangeWithin(q, &Budget{Take: func(n int64) bool { remaining -= n; return remaining >= 0 }})
		if reserved > 0 && !errors.Is(err, ErrOverBudget) {
			t.Fatalf("%v: got %v with a budget of %d bytes, but it needs %d", q, err, reserved-1, reserved)
		}
	}
}

// The bound on the length is for the whole response, whether it is measured or built.
func TestBudget_tooLong(t *testing.T) {
	f := newFixture(t, Options{MaxInline: 1})
	f.put("a", "111", "b", "222", "c", "333")
	f.flushAll()

	a, end := []byte("a"), []byte{0}
	for _, r := range []*pb.RangeRequest{
		{Key: a},
		{Key: a, KeysOnly: true},
		{Key: a, RangeEnd: end},
		{Key: a, RangeEnd: end, Limit: 3},
		{Key: a, RangeEnd: end, KeysOnly: true, Revision: 3},
		{Key: a, RangeEnd: end, MinModRevision: 3},
		{Key: a, RangeEnd: end, Limit: 1, SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_MOD},
	} {
		single, err := f.s.View().Range(r)
		if err != nil {
			t.Fatal(err)
		}

		length := 3 * int64(proto.Size(&pb.RangeResponse{Kvs: single.Kvs}))
		op := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
		for _, measure := range []bool{true, false} {
			budget := countingBudget(new(int64), measure)
			for longest, want := range map[int64]error{length: nil, length - 1: ErrTooLong} {
				budget.Longest = longest
				if _, err := f.s.View().ReadTxn(&pb.TxnRequest{Success: []*pb.RequestOp{op, op, op}}, budget); !errors.Is(err, want) {
					t.Errorf("%v, measure %t, at most %d of %d bytes: %v, want %v", r, measure, longest, length, err, want)
				}
			}
		}
	}
}

// withLongValues returns a store with the keys k00 to k15, whose values of chunkBytes are in the file.
func withLongValues(t *testing.T) *hubFixture {
	f := newHubFixture(t, hubLimits{streamBytes, streamEvents, inboxBytes, hubBytes, defaultReplay})
	for i := range 16 {
		f.putAndRoute(fmt.Sprintf("k%02d", i), strings.Repeat("x", chunkBytes))
	}
	f.flushAll()
	return f
}

// Long values are accounted for one at a time, and compares hold one at a time.
func TestBudget_longValuesLoadOneByOne(t *testing.T) {
	v := withLongValues(t).s.View()
	for _, measure := range []bool{true, false} {
		largestReservation := int64(0)
		budget := &Budget{Measure: measure, Take: func(n int64) bool { largestReservation = max(largestReservation, n); return true }}
		if _, err := v.RangeWithin(opRangeAll().GetRequestRange(), budget); err != nil || largestReservation > 3*chunkBytes {
			t.Errorf("measure %t: %d bytes were read before they were accounted for, %v", measure, largestReservation, err)
		}
	}

	c := comparer{state: &v.state, remaining: MaxCompared}
	ok, err := c.compare(&pb.Compare{Key: []byte("k"), RangeEnd: []byte("l"), Target: pb.Compare_VALUE, Result: pb.Compare_GREATER})
	if !ok || err != nil || len(c.kvs) != 1 || c.remaining != MaxCompared-16*valueWeight {
		t.Errorf("compare: %t, %v, %d values in memory, %d keys left", ok, err, len(c.kvs), c.remaining)
	}
}

// A write defers reading every long value of its response, and holds none while it waits for memory.
func TestBudget_deferredValues(t *testing.T) {
	f := withLongValues(t)

	var resp *pb.TxnResponse
	var deferred *Deferred
	f.batch(func(b *Batch) {
		var err error
		if resp, err = b.Txn(&pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("k00")}}},
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k01"), PrevKv: true, IgnoreLease: true}}},
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k02"), PrevKv: true}}},
			{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("k03"), PrevKv: true}}},
		}}, Lazy); err != nil {
			t.Fatal(err)
		}
		deferred = b.Deferred()
	})
	defer deferred.Drop()
	if n := proto.Size(resp) / chunkBytes; n != 0 {
		t.Errorf("%d values were kept while the request was applied", n)
	}

	remaining := int64(7 * chunkBytes)
	err := deferred.Resolve(&Budget{Take: func(n int64) bool { remaining -= n; return remaining >= 0 }})
	if n := proto.Size(resp) / chunkBytes; n != 0 || !errors.Is(err, ErrOverBudget) {
		t.Errorf("%d values are kept after %v", n, err)
	}

	if err := deferred.Resolve(nil); err != nil || proto.Size(resp)/chunkBytes != 4 {
		t.Errorf("the complete response has %d bytes, %v", proto.Size(resp), err)
	}
}

// Short events with long previous values come in bounded updates, all of them and in order.
func TestStream_longPreviousValues(t *testing.T) {
	f := withLongValues(t)
	first := f.s.View().Rev() + 1
	live, _ := f.startWatch(Watch{Key: []byte("k"), End: []byte("l"), PrevKV: true})
	for i := range 16 {
		f.putAndRoute(fmt.Sprintf("k%02d", i), "short")
	}

	behind, _ := f.startWatch(Watch{Key: []byte("k"), End: []byte("l"), PrevKV: true, Start: first})
	for _, s := range []*Stream{live, behind} {
		s.AskProgress()
		// Read up to the progress notification, which must follow all 16 events.
		for next := first; ; {
			u, ok, err := s.Next()
			if !ok || err != nil || len(u.Events) > 2 {
				t.Fatalf("at revision %d: %d events, %t, %v", next, len(u.Events), ok, err)
			}
			for _, e := range u.Events {
				if e.Rev() != next || len(e.WithPrev().GetPrevKv().GetValue()) != chunkBytes {
					t.Fatalf("revision %d, want %d with its previous value", e.Rev(), next)
				}
				next++
			}
			if u.Kind == Progress {
				if next != first+16 {
					t.Errorf("progress up to %d before revision %d", u.Rev, next)
				}
				break
			}
		}
	}

	for _, c := range f.hub.archive.segments {
		for _, e := range c.events {
			if e.WithPrev().GetPrevKv() != nil {
				t.Errorf("the archive keeps the previous value of revision %d", e.Rev())
			}
		}
	}
}
