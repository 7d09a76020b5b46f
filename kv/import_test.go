package kv

import (
	"bufio"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// recordsOf reads the key bucket.
func recordsOf(t *testing.T, db *bbolt.DB) (records []Record) {
	t.Helper()
	err := db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket(bucketKey).ForEach(func(k, v []byte) error {
			r, err := parseRevKey(k)
			records = append(records, Record{r.main, r.sub, r.tomb, slices.Clone(v)})
			return err
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return records
}

// sameHistory compares the revisions and key counts of two stores, and their hashes at all uncompacted revisions.
func sameHistory(t *testing.T, a, b *Store) {
	t.Helper()
	va, vb := a.View(), b.View()
	if va.Rev() != vb.Rev() || va.CompactRev() != vb.CompactRev() || va.Len() != vb.Len() {
		t.Fatalf("revision, compaction, keys are %d, %d, %d; want %d, %d, %d", vb.Rev(), vb.CompactRev(), vb.Len(), va.Rev(), va.CompactRev(), va.Len())
	}
	for rev := max(va.CompactRev(), 1); rev <= va.Rev(); rev++ {
		ha, errA := a.HashKVThrottled(rev, noPause)
		hb, errB := b.HashKVThrottled(rev, noPause)
		if ha != hb || errA != nil || errB != nil {
			t.Fatalf("hash at revision %d: %+v (%v), want %+v (%v)", rev, hb, errB, ha, errA)
		}
	}
}

// An imported history has the source's hash at each revision, however the import is split,
// whatever the source has compacted, and after restarts.
func TestImport_hasTheHashesOfTheSource(t *testing.T) {
	file, err := os.Open("testdata/hashkv.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	source := newFixture(t, Options{MaxInline: 30})
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	compared := 0
	for n := 1; lines.Scan(); n++ {
		var l goldenLine
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			t.Fatal(err)
		}
		if l.Op != "restart" {
			source.batch(func(b *Batch) { perform(t, b, l) })
		}
		// After every 15th operation, import the whole history into a new store.
		if n%15 != 0 {
			continue
		}

		source.settle()
		records := recordsOf(t, source.db)
		if err := CheckImport(records, 1, WholeRevision); err != nil {
			t.Fatal(err)
		}

		f := newFixture(t, Options{MaxInline: 30, PruneStep: 3})
		// Import in parts of 1 to 7 records, and restart after every 11th part.
		for i, part := 0, 0; i < len(records); part++ {
			end := min(i+1+part%7, len(records))
			f.batch(func(b *Batch) { b.Import(records[i:end]) })
			if i = end; part%11 == 0 {
				f.flushAll()
				f.open()
			}
		}
		f.batch(func(b *Batch) { b.ImportCompaction(source.s.View().CompactRev()) })
		sameHistory(t, source.s, f.s)

		f.settle()
		f.open()
		sameHistory(t, source.s, f.s)
		compared++
	}

	if compared < 5 {
		t.Fatalf("%d histories were compared", compared)
	}
}

// Keys are attached to their leases whichever of the two comes first. A lease that has expired in
// the source removes no keys here.
func TestImport_leases(t *testing.T) {
	source := newFixture(t, Options{})
	source.batch(func(b *Batch) {
		for _, err := range []error{b.Grant(7, 60), b.Grant(8, 30)} {
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, p := range []*pb.PutRequest{{Key: []byte("a"), Lease: 7}, {Key: []byte("b"), Lease: 8}, {Key: []byte("a"), Lease: 8}, {Key: []byte("c"), Lease: 7}} {
			if _, err := b.Put(p, None); err != nil {
				t.Fatal(err)
			}
		}
	})
	source.flushAll()

	f := newFixture(t, Options{})
	records := recordsOf(t, source.db)
	f.batch(func(b *Batch) { b.ImportLease(8, 10); b.Import(records) })
	f.batch(func(b *Batch) { b.ImportLease(7, 60); b.ImportLease(8, 30) })

	// Check before and after a restart.
	for range 2 {
		for _, id := range []int64{7, 8} {
			want, _ := source.s.View().Lease(id)
			got, found := f.s.View().Lease(id)
			if !found || got != want || !slices.EqualFunc(f.s.View().LeaseKeys(id), source.s.View().LeaseKeys(id), slices.Equal) {
				t.Errorf("lease %d is %+v with %q, want %+v with %q", id, got, f.s.View().LeaseKeys(id), want, source.s.View().LeaseKeys(id))
			}
		}
		f.flushAll()
		f.open()
	}

	f.batch(func(b *Batch) { b.ForgetLease(8) })
	if v := f.s.View(); v.LeaseCount() != 1 || v.Len() != 3 || v.Rev() != source.s.View().Rev() {
		t.Errorf("%d leases, %d keys at revision %d are left", v.LeaseCount(), v.Len(), v.Rev())
	}
}

func TestImport_rejectsInvalidHistory(t *testing.T) {
	rec := record{key: []byte("a"), create: 5, mod: 5, version: 1}
	good := Record{Main: 5, Value: rec.encode()}
	for name, records := range map[string][]Record{
		"twice":               {good, good},
		"not newer":           {{Main: 4, Value: good.Value}},
		"of another revision": {{Main: 6, Value: good.Value}},
		"no key":              {{Main: 5, Value: []byte{tagMod, 5}}},
		"noise":               {{Main: 5, Value: []byte{0xff}}},
		"sub revision":        {{Main: 5, Sub: maxSub + 1, Value: good.Value}},
	} {
		if err := CheckImport(records, 4, WholeRevision); !errors.Is(err, ErrNoRecord) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := CheckImport([]Record{good}, 4, WholeRevision); err != nil {
		t.Error(err)
	}
}
