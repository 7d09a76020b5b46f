package kv

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
	"github.com/conclave-kv/conclave/kv/compressed"
)

// compressibleText returns text that compresses well, and differs for each number.
func compressibleText(n, size int) string {
	rnd := rand.New(rand.NewPCG(uint64(n), 7))
	var b strings.Builder
	for b.Len() < size {
		fmt.Fprintf(&b, `{"name":"app-%d","node":"host-%d.example.com","restartPolicy":"Always"}`, rnd.IntN(1e6), rnd.IntN(500))
	}
	return b.String()[:size]
}

// stored returns the records of the file by their keys, and how many of them are packed.
func (f *fixture) stored() (recs map[string][]byte, packed int) {
	f.t.Helper()
	recs = map[string][]byte{}
	err := f.db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket(bucketKey).ForEach(func(k, v []byte) error {
			recs[string(k)] = bytes.Clone(v)
			if _, p := unmark(v); p {
				packed++
			}
			return nil
		})
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return recs, packed
}

func (f *fixture) hash() Hash {
	f.t.Helper()
	h, err := f.s.HashKV(0)
	if err != nil {
		f.t.Fatal(err)
	}
	return h
}

// A store with compressed values answers as one without, before and after a restart, and has the
// same hash.
func TestStore_packed(t *testing.T) {
	plain := newFixture(t, Options{})
	packed := newFixture(t, Options{})
	packed.compress = true
	packed.open()

	for _, f := range []*fixture{plain, packed} {
		for i := range 300 {
			f.put(fmt.Sprintf("/registry/%s/%d", []string{"pods", "nodes"}[i%2], i%200), compressibleText(i, 10*i))
			if i%10 == 0 {
				f.flushAll()
			}
		}
		f.del("/registry/pods/4", "")
		f.compact(50)
		f.settle()
	}

	recs, n := packed.stored()
	if n < 200 {
		t.Fatalf("%d of %d records are packed", n, len(recs))
	}

	for _, f := range []*fixture{plain, packed} {
		f.put("/registry/pods/again", compressibleText(1, 5000))
		f.flushAll()
		f.open()
	}
	if a, b := plain.hash(), packed.hash(); a != b {
		t.Errorf("hash %+v with compressed values, %+v without", b, a)
	}

	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	for all.Revision = 50; all.Revision < 300; all.Revision += 50 {
		a, errA := plain.s.View().Range(all)
		b, errB := packed.s.View().Range(all)
		if errA != nil || errB != nil || !proto.Equal(a, b) {
			t.Fatalf("responses at revision %d differ (%v, %v)", all.Revision, errA, errB)
		}
	}

	nodesOnly, err := Open(packed.db, begin(t, packed.db), Options{Within: &pb.RangeRequest{Key: []byte("/registry/nodes/"), RangeEnd: []byte("/registry/nodes0")}})
	if err != nil || nodesOnly.View().Len() != 100 {
		t.Errorf("%d of 100 keys within a range, %v", nodesOnly.View().Len(), err)
	}
}

func begin(t *testing.T, db *bbolt.DB) *bbolt.Tx {
	t.Helper()
	tx, err := db.Begin(false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tx.Rollback() })
	return tx
}

// Damage to a compressed value or to a dictionary is an error, and no wrong response.
func TestStore_packedDamage(t *testing.T) {
	f := newFixture(t, Options{MaxInline: -1})
	f.compress = true
	f.open()
	for i := range 100 {
		f.put(fmt.Sprint("/a/b/", i), compressibleText(i, 1000))
		f.flushAll()
	}

	overwrite := func(bucket, key []byte, value []byte) (previous []byte) {
		err := f.db.Update(func(tx *bbolt.Tx) error {
			previous = bytes.Clone(tx.Bucket(bucket).Get(key))
			return tx.Bucket(bucket).Put(key, value)
		})
		if err != nil {
			t.Fatal(err)
		}
		return previous
	}

	key := appendRevKey(nil, revision{main: f.s.View().Rev()})
	recs, _ := f.stored()
	intact := recs[string(key)]
	if _, packed := unmark(intact); !packed {
		t.Fatal("the newest record is plain")
	}

	get := &pb.RangeRequest{Key: []byte("/a/b/99")}
	want, err := f.s.View().Range(get)
	if err != nil {
		t.Fatal(err)
	}

	// Flip a bit in each byte of the compressed frame. The read must fail or return the original value.
	_, frame, _ := packedValue(intact[1:])
	for i := len(intact) - len(frame); i < len(intact); i++ {
		bad := bytes.Clone(intact)
		bad[i] ^= 0x10
		overwrite(bucketKey, key, bad)
		if got, err := f.s.View().Range(get); !errors.Is(err, ErrCorrupt) && !proto.Equal(got, want) {
			t.Fatalf("byte %d changed: error %v, and another value", i, err)
		}
	}
	overwrite(bucketKey, key, intact)

	// A damaged dictionary is detected when the store is opened.
	var dictKey, dict []byte
	_ = f.db.View(func(tx *bbolt.Tx) error {
		dictKey, dict = tx.Bucket(compressed.Bucket).Cursor().First()
		dictKey, dict = bytes.Clone(dictKey), bytes.Clone(dict)
		return nil
	})
	bad := bytes.Clone(dict)
	bad[len(bad)/2]++
	overwrite(compressed.Bucket, dictKey, bad)
	_, err = Open(f.db, begin(t, f.db), Options{})
	if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "dictionary 00000001") {
		t.Errorf("with a damaged dictionary: %v", err)
	}
}

// FuzzDecompressor_survives reads damaged records. It must not panic or allocate much.
func FuzzDecompressor_survives(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	db, err := bbolt.Open(f.TempDir()+"/db", 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = db.Close() })

	c := &Compressor{values: compressed.NewWriter(compressed.Limits{Value: 1, Dictionary: 2000})}
	for i := range 50 {
		rec := record{key: []byte("/a/b/c"), value: []byte(compressibleText(i, 700)), create: 5, mod: 300, version: 2, lease: int64(i % 2)}
		err := db.Update(func(tx *bbolt.Tx) error {
			if err := c.Begin(tx, true); err != nil {
				return err
			}
			packed := c.Pack(rec.encode())
			f.Add(packed)
			return nil
		})
		if err != nil {
			f.Fatal(err)
		}
	}
	// A zstd frame header that declares 4 GiB of content.
	f.Add(append([]byte{packedMark, tagPacked, 9}, "\x28\xb5\x2f\xfd\xa0\xff\xff\xff\xff"...))

	f.Fuzz(func(t *testing.T, stored []byte) {
		var d Decompressor
		_ = db.View(func(tx *bbolt.Tx) error {
			n, errLength := PlainLength(stored)
			plain, err := d.Plain(tx, stored, nil)
			if err != nil {
				if !errors.Is(err, ErrCorrupt) {
					t.Errorf("%x: %v", stored, err)
				}
				return nil
			}

			if errLength != nil || len(plain) != n {
				t.Errorf("%x has %d bytes, announced %d, %v", stored, len(plain), n, errLength)
			}
			var kv mvccpb.KeyValue
			if _, packed := unmark(stored); packed && proto.Unmarshal(plain, &kv) != nil {
				t.Errorf("%x became %x, which is not a valid record", stored, plain)
			}
			return nil
		})
	})
}

// Records that other programs encode in their own way stay as they are, since members hash them.
func TestCompressor_keepsForeignRecords(t *testing.T) {
	f := newFixture(t, Options{})
	c := NewCompressor()
	if err := f.db.Update(func(tx *bbolt.Tx) error { return c.Begin(tx, true) }); err != nil {
		t.Fatal(err)
	}

	r := record{key: []byte("k"), value: []byte(compressibleText(1, 2000)), mod: 3, create: 3, version: 1}
	own := r.encode()
	if got := c.Pack(own); len(got) > len(own)/2 {
		t.Errorf("%d bytes became %d", len(own), len(got))
	}

	for name, b := range map[string][]byte{
		"unknown field": append(bytes.Clone(own), 15<<3, 1),
		"other order":   append(appendIntField(nil, tagVersion, 1), (&record{key: r.key, value: r.value, mod: 3, create: 3}).encode()...),
	} {
		if got := c.Pack(b); !bytes.Equal(got, b) {
			t.Errorf("%s: it was packed", name)
		}
	}
}
