package merge

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/repair"
	"github.com/conclave-kv/conclave/mesh"
)

const testPage = 1024 // small pages make deep trees of little data

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// A plan says how far a member has applied the common log, and how it stores its state.
type plan struct {
	entries, pruneStep int
	compress           bool
}

// An image is a member's file, and the states that its last transactions have left.
type image struct {
	data   []byte
	states []string
}

// compactAt is the entry that compacts.
const compactAt = 28

// apply applies one entry of a log that all members share.
func apply(entry int, b *kv.Batch, tx *bbolt.Tx) {
	r := rand.New(rand.NewPCG(uint64(entry), 0))
	for range 12 {
		key := fmt.Appendf(nil, "/k/%d", r.IntN(90))
		if r.IntN(8) == 0 {
			must(b.DeleteRange(&pb.DeleteRangeRequest{Key: key}, kv.Full))
		} else {
			size := []int{0, 2, 3, 5, 8, 40, 200}[r.IntN(7)]
			must(b.Put(&pb.PutRequest{Key: key, Value: bytes.Repeat(fmt.Appendf(nil, "%08x", r.Uint32()), size)}, kv.Full))
		}
	}
	if entry == compactAt {
		must(b.Compact(&pb.CompactionRequest{Revision: b.Rev() - 40}, kv.Full))
	}

	put := func(bucket, key string, value []byte) {
		must(digest.Create(tx, []byte(bucket)))
		check(digest.Put(tx, []byte(bucket), []byte(key), value))
	}

	put(bucketMeta, keyIndex, binary.BigEndian.AppendUint64(nil, uint64(entry)))
	// Bucket "busy" changes with every entry. "still" and "small" are written only by the first.
	for range 4 {
		put("busy", fmt.Sprint("row", r.IntN(150)), fmt.Appendf(nil, "%040d", r.Uint64()))
	}
	for i := 0; i < 40 && entry == 1; i++ {
		put("still", fmt.Sprint("user", i), fmt.Appendf(nil, "%040d", r.Uint64()))
		put("small", fmt.Sprint(i%2), []byte("inline"))
	}
}

// build applies the shared log to a new database as p specifies, and returns the resulting image.
func build(t testing.TB, p plan) (img image) {
	path := filepath.Join(t.TempDir(), "db")
	db := must(bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoGrowSync: true, NoFreelistSync: true, PageSize: testPage, InitialMmapSize: 16 << 20}))
	defer db.Close()
	check(db.Update(digest.Enable))

	var store *kv.Store
	check(db.View(func(tx *bbolt.Tx) (err error) {
		store, err = kv.Open(db, tx, kv.Options{PruneStep: p.pruneStep})
		return err
	}))

	var compressor *kv.Compressor
	if p.compress {
		compressor = kv.NewCompressor()
		check(db.Update(func(tx *bbolt.Tx) error { return compressor.Begin(tx, false) }))
		for i := range 300 { // samples for a dictionary that no other member has
			value := bytes.Repeat(fmt.Appendf(nil, "%08d", i*p.entries), 256)
			// The prefix encodes a KeyValue with the key /k/x, up to the tag of its value.
			compressor.Pack(append(binary.AppendUvarint([]byte("\x0a\x04/k/x\x2a"), uint64(len(value))), value...))
		}
	}

	for entry := 1; entry <= p.entries; entry++ {
		var changes *kv.Changes
		check(db.Update(func(tx *bbolt.Tx) error {
			b := store.NewBatch()
			apply(entry, b, tx)
			_, changes = b.Freeze()
			check(compressor.Begin(tx, true))
			return changes.Write(tx, compressor)
		}))
		changes.Done()
		if entry > p.entries-maxVersions {
			img.states = append(img.states, dump(db))
		}
	}

	img.data = must(os.ReadFile(path))
	return img
}

// dump verifies a file, and returns its state as text.
func dump(db *bbolt.DB) string {
	var out strings.Builder
	check(db.View(func(tx *bbolt.Tx) error {
		check(digest.Verify(tx))
		check(digest.Buckets(tx, func(name []byte, _ digest.Sum) error {
			if bytes.Equal(name, kv.BucketDictionaries) {
				return nil
			}
			return tx.Bucket(name).ForEach(func(k, v []byte) error {
				fmt.Fprintf(&out, "%s %s %s\n", name, k, v)
				return nil
			})
		}))

		records := kv.NewRecordReader(tx, &kv.Decompressor{})
		return kv.WalkRecords(tx, nil, func(id, stored []byte) (bool, error) {
			plain, err := records.Plain(id, stored, nil)
			if d := repair.ValueDamage(err); d != nil && d.Kind != kv.DamagedValue {
				plain = []byte(strings.ToUpper(d.Kind.String()))
				err = nil
			}
			fmt.Fprintf(&out, "%x %x\n", id, plain)
			return true, err
		})
	}))
	return out.String()
}

// fakeMesh connects to members by their number. One without a handler is unreachable.
type fakeMesh struct {
	handlers map[uint64]mesh.Handler
	next     uint64 // the member for which Handle registers a handler
}

func (w *fakeMesh) Handle(_ mesh.Kind, h mesh.Handler) { w.handlers[w.next] = h }

func (w *fakeMesh) Call(ctx context.Context, peer uint64, _ mesh.Kind, payload []byte) ([]byte, error) {
	if h := w.handlers[peer]; h != nil {
		return h(ctx, 0, payload)
	}
	return nil, errors.New("unreachable")
}

// restore merges the first of some files with the others as peers, and returns the new state.
func restore(t *testing.T, dir string, o Options, files ...[]byte) (string, error) {
	w := &fakeMesh{handlers: map[uint64]mesh.Handler{}}
	for i, data := range files {
		path := filepath.Join(dir, fmt.Sprint(i))
		check(os.WriteFile(path, data, 0o600))
		if i > 0 {
			r := NewReader(path, path+".damaged")
			defer r.Close()
			w.next = uint64(i)
			r.limit = 2000
			r.Serve(w)
			o.Peers = append(o.Peers, w.next)
		}
	}

	o.State = filepath.Join(dir, "0")
	o.Aside = filepath.Join(dir, "0.damaged")
	o.Out = filepath.Join(dir, "out")
	o.Mesh = w
	o.txBytes = 30 << 10

	if err := Run(t.Context(), o); err != nil {
		if _, statErr := os.Stat(o.Out); statErr == nil {
			t.Errorf("a file is left after %v", err)
		}
		return "", err
	}

	db := must(bbolt.Open(o.Out, 0o600, &bbolt.Options{ReadOnly: true}))
	defer db.Close()
	defer os.Remove(o.Out)
	return dump(db), nil
}

// hadState reports whether the member had a state, except for values that are marked as missing.
func (img image) hadState(state string) bool {
	got := strings.Split(state, "\n")
	return slices.ContainsFunc(img.states, func(s string) bool {
		return slices.EqualFunc(strings.Split(s, "\n"), got, func(want, got string) bool {
			id, missing := strings.CutSuffix(got, missingText)
			return want == got || (missing && strings.HasPrefix(want, id))
		})
	})
}

var missingText = fmt.Sprintf("%x", "MISSING")

func (img image) newest() string { return img.states[len(img.states)-1] }

// layout returns an intact image as a file.
func (img image) layout(t testing.TB) *file {
	path := filepath.Join(t.TempDir(), "db")
	check(os.WriteFile(path, img.data, 0o600))
	f := must(open(t.Context(), path))
	t.Cleanup(f.close)
	return f
}

// leafPages returns the leaves of a bucket in the newest version.
func (f *file) leafPages(bucket string) (pages []int) {
	f.walk(f.versions[0].buckets[bucket], func(page uint64, _ node) { pages = append(pages, int(page)) })
	return pages
}

func pageOf(data []byte, page int) []byte { return data[page*testPage:][:testPage] }

// withZeroedPages returns an image's file with some pages zeroed, and all free pages too.
func (img image) withZeroedPages(t testing.TB, pages ...int) []byte {
	path := filepath.Join(t.TempDir(), "db")
	check(os.WriteFile(path, img.data, 0o600))
	db := must(bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, PreLoadFreelist: true}))
	defer db.Close()

	data := bytes.Clone(img.data)
	check(db.View(func(tx *bbolt.Tx) error {
		// Pages 0 and 1 are bbolt's meta pages.
		for page := 2; page < int(tx.Size()/testPage); page++ {
			if info := must(tx.Page(page)); info.Type == "free" || slices.Contains(pages, page) {
				clear(pageOf(data, page))
			}
		}
		return nil
	}))
	return data
}
