package kv

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// indexedFixture returns a store with a saved index, and records that are newer than the index.
func indexedFixture(t testing.TB) *fixture {
	f := newFixture(t, Options{MaxInline: 20})
	for i := range 16 {
		f.put(fmt.Sprint("key", min(i, 6)), strings.Repeat("v", 3*i))
	}
	f.del("key2", "")
	f.flushAll()
	f.save()
	f.saves = 1 // the next write saves no newer one
	f.put("key1", "newer", "key9", "new")
	f.flushAll()
	return f
}

// openWith opens the file of a fixture with another index. It returns nil if that is rejected.
func (f *fixture) openWith(t *testing.T, index []byte) (s *Store) {
	err := f.db.View(func(tx *bbolt.Tx) (err error) {
		s, err = Open(f.db, tx, Options{MaxInline: 20, Index: bytes.NewReader(index)})
		return err
	})
	if err != nil && !errors.Is(err, ErrIndex) {
		t.Fatalf("the store would not fall back to the file: %v", err)
	}
	return s
}

// A damaged index is rejected, or the damage does not matter.
func FuzzIndex_damaged(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	fix := indexedFixture(f)
	f.Add(fix.index)
	f.Add([]byte("\x3f\xff\xff\xff\x00\x00\x00\x00")) // a block of 1 GiB
	f.Fuzz(func(t *testing.T, index []byte) {
		if s := fix.openWith(t, index); s != nil {
			if err := fix.db.View(s.Check); err != nil {
				t.Error(err)
			}
		} else if bytes.Equal(index, fix.index) {
			t.Error("the intact index is rejected")
		}
	})
}

// Whatever the blocks contain, an accepted index is a valid tree that can be saved and loaded again.
func FuzzIndex_validChecksums(tf *testing.F) {
	f := testfuzz.New(tf, 500)
	fix := indexedFixture(f)
	r := bytes.NewReader(fix.index)
	head, errHead := readBlock(r, nil)
	entries, err := readBlock(r, nil)
	if err := errors.Join(errHead, err); err != nil {
		f.Fatal(err)
	}

	f.Add(head, entries, []byte{})
	f.Add(head, entries, []byte("\x12\x00\x04key2\x0a\x00\x04key6"))
	f.Add(head, slices.Concat(entries, entries), []byte{})             // keys out of order
	f.Add(head, []byte("\x02\x00\x00\x02\x0a\x09"), []byte{})          // a key longer than its record
	f.Add(head, []byte("\x02\x00\x01\x03\x00\x03\x0a\x01k"), []byte{}) // revisions out of order

	f.Fuzz(func(t *testing.T, head, entries, removed []byte) {
		var index []byte
		for _, content := range [][]byte{head, entries, nil, removed} {
			block := append(make([]byte, blockHeaderLen), content...)
			sealBlock(block)
			index = append(index, block...)
		}

		s := fix.openWith(t, index)
		if s == nil {
			return
		}

		c := checker{v: s.View(), want: map[string]int{}}
		if err := c.node(c.v.root, nil, nil); err != nil || c.inline != s.inline {
			t.Fatalf("%d bytes are inline, %d are accounted for: %v", c.inline, s.inline, err)
		}

		var saved bytes.Buffer
		if err := c.v.SaveIndex(&saved, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		if reloaded := fix.openWith(t, saved.Bytes()); reloaded == nil || reloaded.View().Len() != c.v.Len() {
			t.Error("the index differs after it was saved again")
		}
	})
}

// sealable are the bodies of records at revision 300, by their mark.
var sealable = []struct {
	mark byte
	body []byte
}{
	{markPlain, (&record{key: []byte("new"), value: []byte("value"), create: 300, mod: 300, version: 1}).encode()},
	{markPlain, (&record{key: []byte("old"), value: []byte("value"), create: 7, mod: 300, version: 9, lease: -1}).encode()},
	{markPlain, (&record{key: []byte("empty"), create: 7, mod: 300, version: 2}).encode()},
	{markPlain, []byte("\x2a\x01v\x18\xac\x02\x0a\x01k")}, // fields in another order
	{markPacked, appendBytesField((&record{key: []byte("k"), create: 7, mod: 300, version: 2}).encode(), tagPacked, []byte("frame"))},
	{markMissing, (&record{key: []byte("k"), create: 7, mod: 300, version: 2}).encode()},
	{markLost, (&record{key: []byte("k"), create: 7, mod: 300, version: 2}).encode()},
}

// A record comes out of its envelope byte for byte, and only at its own revision.
func FuzzEnvelope_roundTrip(tf *testing.F) {
	f := testfuzz.New(tf, 500)
	for i, s := range sealable {
		f.Add(s.body, uint8(i), false)
	}
	f.Add([]byte("\x0a\x01k"), uint8(0), true)

	f.Fuzz(func(t *testing.T, body []byte, kind uint8, tomb bool) {
		mark := sealable[int(kind)%len(sealable)].mark
		r := revision{main: 300, sub: 1, tomb: tomb}
		stored, err := appendSealed(nil, r, mark, body)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) {
				t.Error(err)
			}
			return
		}

		var e envelope
		if err := e.open(r, stored); err != nil {
			t.Fatal(err)
		}
		if err := e.verifyValue(r); (err != nil) != (mark == markMissing || mark == markLost) {
			t.Errorf("mark %d: %v", mark, err)
		}

		if mark == markPacked {
			body = append([]byte{packedMark}, body...)
		}
		if got := e.unsealed(nil); !bytes.Equal(got, body) {
			t.Errorf("%x became %x", body, got)
		}

		if r.sub++; e.open(r, stored) == nil {
			t.Error("the record is accepted at another revision")
		}
	})
}

// Only the records that were written pass verification.
func FuzzEnvelope_damaged(tf *testing.F) {
	f := testfuzz.New(tf, 500)
	r := revision{main: 300}
	written := map[string]bool{}
	for _, s := range sealable {
		stored, err := appendSealed(nil, r, s.mark, s.body)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(stored)
		written[string(stored)] = s.mark != markMissing && s.mark != markLost
	}

	f.Fuzz(func(t *testing.T, stored []byte) {
		err := VerifyRecord(appendRevKey(nil, r), stored)
		if _, isDamage := errors.AsType[*Damage](err); (err == nil) != written[string(stored)] || (err != nil && !isDamage) {
			t.Errorf("written: %t, error: %v", written[string(stored)], err)
		}
	})
}

// The records of leases, renewals and lost values are rejected as corrupt, or load as the file has them.
func FuzzOpen_otherRecords(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	fix := newFixture(f, Options{})
	lease := Lease{ID: 7, TTL: 60, Deadline: 61000}
	rows := []struct{ bucket, key, value []byte }{
		{bucketLease, leaseKey(lease.ID), lease.encode()},
		{bucketLease, leaseKey(8), []byte("\x08\x08\x10\x3c\x18\x1e")}, // by etcd
		{bucketRenewals, make([]byte, 8), (&renewalList{clock: 5000, ids: []int64{7, 9}}).encode()},
		{bucketMeta, metaRenewals, renewals{next: 1}.encode()},
		{bucketMeta, metaLeaseClock, make([]byte, 8)},
		{bucketMeta, metaLost, lostList{{revision{main: 300}, sealable[2].body}}.encode()},
	}

	for i, row := range rows {
		f.Add(row.value, uint8(i))
	}

	f.Fuzz(func(t *testing.T, value []byte, rowIndex uint8) {
		tx, err := fix.db.Begin(true)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = tx.Rollback() }()

		for i, row := range rows {
			if i == int(rowIndex)%len(rows) {
				row.value = value
			}
			b, err := tx.CreateBucketIfNotExists(row.bucket)
			if err != nil || b.Put(row.key, row.value) != nil {
				t.Fatalf("cannot write to bucket %s: %v", row.bucket, err)
			}
		}

		s, err := Open(fix.db, tx, Options{})
		if errors.Is(err, ErrCorrupt) && !bytes.Equal(value, rows[int(rowIndex)%len(rows)].value) {
			return
		}
		if err == nil {
			err = s.Check(tx)
		}
		if err != nil {
			t.Fatal(err)
		}

		if l, err := decodeLease(value, 1); err == nil {
			if decoded, err := decodeLease(l.encode(), 2); err != nil || decoded != l {
				t.Errorf("%+v became %+v, %v", l, decoded, err)
			}
		}
	})
}
