package kv

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

func opRangeAll() *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}}}
}

func opDeleteFrom(key string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{
		Key: []byte(key), RangeEnd: []byte{0}, PrevKv: true}}}
}

// A transaction read a value and then replaced it. The response still has the value after a
// compaction of everything before, and the record is kept only until then.
func TestDeferred_compactionWaits(t *testing.T) {
	f := newFixture(t, Options{MaxInline: -1})
	f.put("a", "1", "b", "2", "c", "3")
	f.flushAll()
	r := &pb.TxnRequest{Success: []*pb.RequestOp{
		opPut("a", "4"), opRangeAll(), opDeleteFrom("b"), opRangeAll(),
	}}

	m := newModel()
	for _, q := range [][2]string{{"a", "1"}, {"b", "2"}, {"c", "3"}} {
		if _, err := m.Put(&pb.PutRequest{Key: []byte(q[0]), Value: []byte(q[1])}); err != nil {
			t.Fatal(err)
		}
	}
	want, err := m.Txn(r)
	if err != nil {
		t.Fatal(err)
	}

	var got *pb.TxnResponse
	var deferred *Deferred
	v := f.batch(func(b *Batch) {
		if got, err = b.Txn(r, Lazy); err != nil {
			t.Fatal(err)
		}
		deferred = b.Deferred()
	})
	if deferred == nil || len(deferred.parts) != 2 {
		t.Fatalf("deferred: %+v", deferred)
	}

	f.compact(v.Rev())
	f.settle()
	if f.s.Pruning() || f.s.CompactedOnDisk() >= v.Rev() {
		t.Fatal("compaction removed records that a deferred response needs")
	}

	for range 2 { // the second result replaces the first
		if err := deferred.Resolve(nil); err != nil {
			t.Fatal(err)
		}
	}
	deferred.Drop()
	if !proto.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}

	f.settle()
	if f.s.CompactedOnDisk() != v.Rev() {
		t.Errorf("compacted to %d, want %d", f.s.CompactedOnDisk(), v.Rev())
	}
}

// Neither a dropped response nor a failed request keeps a revision pinned.
func TestDeferred_dropped(t *testing.T) {
	f := newFixture(t, Options{MaxInline: -1})
	f.put("a", "1", "b", "2")
	f.batch(func(b *Batch) {
		if _, err := b.DeleteRange(opDeleteFrom("a").GetRequestDeleteRange(), Lazy); err != nil {
			t.Fatal(err)
		}
		deferred := b.Deferred()
		deferred.Drop()
		deferred.Drop()

		// The transaction fails after it has read.
		r := &pb.TxnRequest{Success: []*pb.RequestOp{opRangeAll(), opDelete("c"), opKeepValue("c")}}
		if _, err := b.Put(&pb.PutRequest{Key: []byte("c")}, None); err != nil {
			t.Fatal(err)
		}
		b.readBudget = 0
		if _, err := b.Txn(r, Lazy); err == nil {
			t.Fatal("the transaction succeeded")
		}
		if deferred := b.Deferred(); deferred != nil {
			t.Errorf("a failed request left the deferred response %+v", deferred)
		}
	})

	if n := len(f.s.pinned.at); n != 0 {
		t.Errorf("%d revisions are still pinned", n)
	}
}

// Short values in memory are read at once, up to a limit for the whole batch.
func TestBatch_lazyReadsAtOnceWhatIsShort(t *testing.T) {
	f := newFixture(t, Options{MaxInline: 100})
	for i := range 50 {
		f.put(fmt.Sprintf("k%02d", i), "v")
	}
	f.put("long", fmt.Sprintf("%01000d", 0))

	get := func(key, end string, limit int64) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{
			Key: []byte(key), RangeEnd: []byte(end), Limit: limit}}}
	}

	for _, c := range []struct {
		name     string
		op       *pb.RequestOp
		deferred bool
	}{
		{"one key", get("k01", "", 0), false},
		{"one key on disk", get("long", "", 0), false},
		{"keys in memory", get("k", "l", 0), false},
		{"a key on disk among others", get("k", "\x00", 0), true},
		{"first keys", get("k", "\x00", 10), false},
		{"an old revision", &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{
			Key: []byte("k"), RangeEnd: []byte("l"), Revision: 3}}}, true},
	} {
		f.batch(func(b *Batch) {
			if _, err := b.Txn(&pb.TxnRequest{Success: []*pb.RequestOp{c.op}}, Lazy); err != nil {
				t.Fatal(err)
			}
			deferred := b.Deferred()
			if (deferred != nil) != c.deferred {
				t.Errorf("%s: deferred %v", c.name, deferred != nil)
			}
			deferred.Drop()
		})
	}

	f.batch(func(b *Batch) {
		puts := 0
		// Put until the batch defers a response.
		for deferred := (*Deferred)(nil); deferred == nil; puts++ {
			if puts > maxEagerKeys {
				t.Fatal("there is no bound")
			}
			if _, err := b.Put(&pb.PutRequest{Key: []byte("k01"), Value: []byte("v"), PrevKv: true}, Lazy); err != nil {
				t.Fatal(err)
			}
			deferred = b.Deferred()
			deferred.Drop()
		}
		if puts != maxEagerKeys+1 {
			t.Errorf("%d keys were read at once, want %d", puts-1, maxEagerKeys)
		}
	})
}
