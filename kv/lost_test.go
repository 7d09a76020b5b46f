package kv

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// injectDamage gives the record of a revision one kind of value damage. It returns the record's plain form.
func (f *damageFixture) injectDamage(main int64, kind DamageKind) (plain []byte) {
	f.t.Helper()
	plain = f.damageValue(main)
	if kind != DamagedValue {
		f.update(func(tx *bbolt.Tx) error {
			replaced, err := MarkMissing(tx, idOf(main))
			if d := damageIn(VerifyRecord(idOf(main), replaced)); d == nil || d.Kind != DamagedValue {
				f.t.Errorf("the replaced record has damage %v", d)
			}
			return err
		})
	}
	if kind == LostValue {
		f.lose(main, plain)
		f.flushAll()
	}
	return plain
}

func (f *damageFixture) lose(main int64, plain []byte) {
	f.t.Helper()
	f.batch(func(b *Batch) {
		if !b.MarkLost(idOf(main), plain) || b.MarkLost(idOf(main), plain) {
			f.t.Fatalf("revision %d is not marked as lost exactly once", main)
		}
	})
}

func (f *damageFixture) repair(main int64, plain []byte) (repaired bool, err error) {
	err = f.db.Update(func(tx *bbolt.Tx) (err error) {
		repaired, err = RepairValue(tx, idOf(main), plain)
		return err
	})
	return repaired, err
}

func wantDamage(t *testing.T, err error, kind DamageKind, key string, main int64) {
	t.Helper()
	d := damageIn(err)
	if d == nil || d.Kind != kind || string(d.Key) != key || d.Revision != main ||
		errors.Is(err, ErrLost) != (kind == LostValue) || errors.Is(err, ErrCorrupt) == (kind == LostValue) {
		t.Fatalf("error %v, want kind %v for %s at %d", err, kind, key, main)
	}
}

func putOf(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

// eachValueDamage runs fn with the keys a, b and c at revisions 2 to 4. The value of b cannot be read.
func eachValueDamage(t *testing.T, fn func(t *testing.T, f *damageFixture, kind DamageKind, plain []byte)) {
	t.Helper()
	for _, kind := range []DamageKind{DamagedValue, MissingValue, LostValue} {
		t.Run(kind.String(), func(t *testing.T) {
			f := newDamageFixture(t, Options{MaxInline: -1})
			f.put("a", "1", "b", "2", "c", "3")
			f.flushAll()
			plain := f.injectDamage(3, kind)
			fn(t, f, kind, plain)
			if _, err := f.repair(3, plain); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestBatch_resultNeedsUnreadableValue(t *testing.T) {
	eachValueDamage(t, func(t *testing.T, f *damageFixture, kind DamageKind, _ []byte) {
		for _, mode := range []ResponseMode{Full, None, Lazy} {
			v := f.batch(func(b *Batch) {
				_, compareErr := b.Txn(valueIs("b", "", "2"), mode)
				_, putErr := b.Put(&pb.PutRequest{Key: []byte("b"), IgnoreValue: true, PrevKv: true}, mode)
				for _, err := range []error{compareErr, putErr} {
					if wantDamage(t, err, kind, "b", 3); IsRequestError(err) != (kind == LostValue) || errors.Is(err, ErrNoResponse) {
						t.Errorf("mode %d: %v", mode, err)
					}
				}
			})
			if v.Rev() != 4 {
				t.Errorf("mode %d: revision %d", mode, v.Rev())
			}
		}
	})
}

// A compare that ends before an unreadable value does not depend on it, however many keys are read at a time.
func TestBatch_compareEndsBeforeUnreadableValue(t *testing.T) {
	eachValueDamage(t, func(t *testing.T, f *damageFixture, kind DamageKind, _ []byte) {
		f.put("0", "same")
		f.batch(func(b *Batch) {
			if resp, err := b.Txn(valueIs("0", "z", "same"), Full); err != nil || resp.Succeeded {
				t.Fatal(resp, err)
			}
			_, err := b.Txn(valueIs("a", "z", "1"), Full)
			wantDamage(t, err, kind, "b", 3)
		})
	})
}

func TestBatch_onlyResponseNeedsUnreadableValue(t *testing.T) {
	b := []byte("b")
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("b")}}}

	for name, op := range map[string]*pb.RequestOp{
		"put":          putOf(&pb.PutRequest{Key: b, PrevKv: true}),
		"ignore_lease": putOf(&pb.PutRequest{Key: b, PrevKv: true, IgnoreLease: true}),
		"delete":       {Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: b, PrevKv: true}}},
		"range":        get,
	} {
		for _, mode := range []ResponseMode{Full, None, Lazy} {
			t.Run(fmt.Sprint(name, mode), func(t *testing.T) {
				eachValueDamage(t, func(t *testing.T, f *damageFixture, kind DamageKind, plain []byte) {
					var resp *pb.TxnResponse
					var err error
					var deferred *Deferred
					v := f.batch(func(b *Batch) {
						resp, err = b.Txn(&pb.TxnRequest{Success: []*pb.RequestOp{op, putOf(&pb.PutRequest{Key: []byte("last")})}}, mode)
						deferred = b.Deferred()
					})
					defer deferred.Drop()
					if v.Rev() != 5 || v.Count([]byte("last"), nil) != 1 || (mode != Full && err != nil) {
						t.Fatalf("not applied: revision %d, %v", v.Rev(), err)
					}

					if mode == None {
						return
					}
					if mode == Lazy {
						err = deferred.Resolve(nil)
					}
					if wantDamage(t, err, kind, "b", 3); !errors.Is(err, ErrNoResponse) || IsRequestError(err) {
						t.Fatal(err)
					}

					if repaired, _ := f.repair(3, plain); repaired && mode == Lazy {
						if err := deferred.Resolve(nil); err != nil || !strings.Contains(resp.String(), `"2"`) {
							t.Fatalf("after the repair: %v, %v", resp, err)
						}
					}
				})
			})
		}
	}
}

func TestView_servesTheRestBesideUnreadableValue(t *testing.T) {
	eachValueDamage(t, func(t *testing.T, f *damageFixture, kind DamageKind, _ []byte) {
		f.put("b", "new")
		f.flushAll()
		for want, r := range map[string]*pb.RangeRequest{
			"b= 3 3 1 0;false":    {Key: []byte("b"), Revision: 4, KeysOnly: true},
			"a=1 2 2 1 0;true":    {Key: []byte("a"), RangeEnd: []byte("z"), Revision: 4, Limit: 1},
			"b=new 3 5 2 0;false": {Key: []byte("b")},
		} {
			resp, err := f.s.View().Range(r)
			if got := describe(resp.GetKvs()...) + fmt.Sprint(resp.GetMore()); err != nil || got != want {
				t.Errorf("%v: %q, %v", r, got, err)
			}
		}

		if got, err := replayWatch(f.s, Watch{Key: []byte("c"), End: []byte("z"), Start: 1}); err != nil || got != "c=3 4 4 1 0;" {
			t.Errorf("watch of other keys: %q, %v", got, err)
		}
		got, err := replayWatch(f.s, Watch{Key: []byte("a"), End: []byte("z"), Start: 1})
		if wantDamage(t, err, kind, "b", 3); got != "a=1 2 2 1 0;" {
			t.Errorf("watch of all keys: %q", got)
		}

		_, err = f.s.HashKV(0)
		wantDamage(t, err, kind, "b", 3)
		found, err := scrubAll(f.s)
		if err != nil || len(found) != 1 {
			t.Fatal(found, err)
		}
		wantDamage(t, found[0], kind, "b", 3)
	})
}

func TestRepairValue(t *testing.T) {
	eachValueDamage(t, func(t *testing.T, f *damageFixture, kind DamageKind, plain []byte) {
		otherRecord, err := f.s.View().ReadRecord(idOf(2), []byte("a"))
		if err != nil {
			t.Fatal(err)
		}

		if repaired, _ := f.repair(3, otherRecord); repaired {
			t.Error("another record was accepted")
		}

		var foreign record // the same revision in another history
		foreign.decode(plain)
		foreign.key = []byte("x")
		if repaired, _ := f.repair(3, foreign.encode()); repaired {
			t.Error("another key with the same revision was accepted")
		}

		for main, record := range map[int64][]byte{2: otherRecord, 9: plain} { // intact, and absent
			if repaired, err := f.repair(main, record); repaired || err != nil {
				t.Error(main, repaired, err)
			}
		}

		if repaired, err := f.repair(3, plain); err != nil || repaired != (kind != LostValue) {
			t.Fatal(repaired, err)
		}
		if got, err := f.s.View().ReadRecord(idOf(3), []byte("b")); kind != LostValue && !bytes.Equal(got, plain) {
			t.Fatal(got, err)
		}
	})
}

// A lost value is lost on a member that has it in memory, in unwritten changes, or in a saved index.
func TestBatch_lostWhateverIsInMemory(t *testing.T) {
	f := newDamageFixture(t, Options{})
	f.grant(7, 10)
	f.putWithLease(7, "b")
	f.flushAll()
	f.save()
	index := f.index

	plain, err := f.s.View().ReadRecord(idOf(2), []byte("b"))
	if err != nil {
		t.Fatal(err)
	}
	f.lose(2, plain)

	expectLost := func() {
		t.Helper()
		_, getErr := f.s.View().Range(&pb.RangeRequest{Key: []byte("b")})
		_, watchErr := replayWatch(f.s, Watch{Key: []byte("b"), Start: 1})
		wantDamage(t, getErr, LostValue, "b", 2)
		wantDamage(t, watchErr, LostValue, "b", 2)
		v := f.batch(func(b *Batch) {
			_, err := b.Txn(valueIs("b", "", "x"), None)
			wantDamage(t, err, LostValue, "b", 2)
			_, err = b.Txn(&pb.TxnRequest{Success: []*pb.RequestOp{
				putOf(&pb.PutRequest{Key: []byte("a")}), putOf(&pb.PutRequest{Key: []byte("b"), IgnoreValue: true}),
			}}, None)
			wantDamage(t, err, LostValue, "b", 2)
		})
		if v.Rev() != 2 || v.Len() != 1 || len(v.Lost()) != 1 {
			t.Fatalf("revision %d, %d keys, lost %v", v.Rev(), v.Len(), v.Lost())
		}
	}

	expectLost()
	f.flushAll()
	for _, f.saved = range []bool{true, false} {
		f.index = index
		f.open()
		expectLost()
	}

	f.batch(func(b *Batch) { err = b.Revoke(7) })
	if got, watchErr := replayWatch(f.s, Watch{Key: []byte("b"), Start: 3}); err != nil || watchErr != nil || !strings.HasPrefix(got, "b= 0 3 0 0;") {
		t.Fatalf("after revoking the lease: %q, %v, %v", got, err, watchErr)
	}
	_, err = replayWatch(f.s, Watch{Key: []byte("b"), Start: 3, PrevKV: true})
	wantDamage(t, err, LostValue, "b", 2)

	if v := f.compact(3); len(v.Lost()) != 0 {
		t.Errorf("after the compaction: %v", v.Lost())
	}
	f.batch(func(b *Batch) {
		if b.MarkLost(idOf(2), plain) {
			t.Error("a compacted record is marked as lost")
		}
	})
	f.settle()
	f.hash()
}

// A placeholder that the replicated list does not have must not decide a result.
func TestBatch_unlistedLostPlaceholder(t *testing.T) {
	f := newDamageFixture(t, Options{MaxInline: -1})
	f.put("b", "2")
	f.flushAll()

	plain := f.damageValue(2)
	f.update(func(tx *bbolt.Tx) error {
		d, _ := valueDamageAt(tx, idOf(2))
		w, _ := NewRecordWriter(tx, nil)
		d.Kind = LostValue
		return w.PutPlaceholder(d)
	})

	f.batch(func(b *Batch) {
		_, err := b.Txn(valueIs("b", "", "2"), None)
		wantDamage(t, err, MissingValue, "b", 2)
	})
	if repaired, err := f.repair(2, plain); !repaired {
		t.Fatal(err)
	}
}
