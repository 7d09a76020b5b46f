package kv

import (
	"bytes"
	"fmt"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// countedPages counts how often a reader enters a revision.
type countedPages struct{ checks int }

func (p *countedPages) Check(_, _ int64) error                   { p.checks++; return nil }
func (*countedPages) Guard(read func() error) error              { return read() }
func (*countedPages) ReadAhead(*bbolt.Tx, int, func(int) []byte) {}

// putHundreds writes revisions of 100 records each.
func (f *fixture) putHundreds(revisions int) {
	f.t.Helper()
	for range revisions {
		txn := &pb.TxnRequest{}
		for i := range 100 {
			put := &pb.PutRequest{Key: fmt.Append(nil, "k", i), Value: []byte("v")}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		f.batch(func(b *Batch) {
			if _, err := b.Txn(txn, Full); err != nil {
				f.t.Fatal(err)
			}
		})
	}
	f.flushAll()
}

func TestHashKV_readsABlockOnce(t *testing.T) {
	const revisions = 50
	pages := &countedPages{}
	f := newDamageFixture(t, Options{Pages: pages})
	f.putHundreds(revisions)
	pages.checks = 0
	if f.hash(); pages.checks > revisions+10 {
		t.Errorf("entered a revision %d times, but there are %d", pages.checks, revisions)
	}
}

// A commit between two steps neither changes the hash nor hides a record that an earlier step has missed.
func TestHashKV_blockChangesBetweenSteps(t *testing.T) {
	f := newDamageFixture(t, Options{})
	f.putHundreds(25)
	want, err := f.s.HashKV(0)
	if err != nil {
		t.Fatal(err)
	}

	write := func() error { f.putHundreds(1); return nil }
	if got, err := f.s.HashKVThrottled(want.Revision, write); err != nil || got.Sum != want.Sum {
		t.Errorf("hash %v, %v; want %v", got, err, want)
	}

	records, _ := f.stored()
	f.set(idOf(3), nil)
	for _, betweenSteps := range []func() error{func() error { return nil }, write} {
		if _, err := f.s.HashKVThrottled(want.Revision, betweenSteps); damageIn(err) == nil {
			t.Errorf("without a record of the first step: %v", err)
		}
	}
	f.set(idOf(3), records[string(idOf(3))])
}

// A copy between checksummed files verifies a record, and does not encode it again.
func TestRecordWriter_copyKeepsEnvelope(t *testing.T) {
	from := newDamageFixture(t, Options{})
	to := newDamageFixture(t, Options{})
	from.put("a", "1")
	from.flushAll()
	records, _ := from.stored()
	stored := records[string(idOf(2))]

	err := from.db.View(func(source *bbolt.Tx) error {
		to.update(func(tx *bbolt.Tx) error {
			w, err := NewRecordWriter(tx, nil)
			if err != nil {
				return err
			}

			r := NewRecordReader(source, &Decompressor{})
			if _, err := w.Copy(r, idOf(2), flipped(stored, 8*len(stored)-1)); damageIn(err) == nil {
				t.Errorf("the copy of a damaged value returned %v", err)
			}

			if _, err := w.Copy(r, idOf(2), stored); err != nil {
				return err
			}
			if got := w.keys.Get(idOf(2)); !bytes.Equal(got, stored) || !isSuffix(got, stored) {
				t.Errorf("%x was encoded again as %x", stored, got)
			}
			return w.Flush()
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	to.open()
}
