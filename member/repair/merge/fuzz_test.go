package merge

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/mesh"
)

// Any page can be parsed without guard. It yields only records that were written.
func FuzzPage(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	img := build(f, plan{entries: 2})
	written := map[string][]byte{}
	layout := img.layout(f)
	for _, page := range layout.leafPages("key") {
		data := img.data[page*testPage:]
		intact := parse(data).records(func(id, stored []byte) { written[string(id)] = stored })
		f.Add(data[:intact])
	}
	f.Add(pageOf(img.data, int(boltfile.BucketRoot(layout.versions[0].buckets["key"])))) // a branch

	f.Fuzz(func(t *testing.T, data []byte) {
		n := parse(data)
		for i := range n.count {
			_, _ = n.page.Child(i), n.isBucket(i)
			if key, value := n.row(i, asStored); len(key)+len(value) > len(data) {
				t.Errorf("row %d is larger than the page", i)
			}
		}

		intact := n.records(func(id, stored []byte) {
			if want := written[string(id)]; want == nil || (kv.VerifyRecord(id, stored) == nil && !bytes.Equal(stored, want)) {
				t.Errorf("record %x was never written as %x", id, stored)
			}
		})
		if intact > len(data) {
			t.Errorf("%d of %d bytes are intact", intact, len(data))
		}
	})
}

// A merge of a damaged file fails, or yields a state that the member had.
func FuzzMerge_damagedFile(tf *testing.F) {
	f := testfuzz.New(tf, 20)
	f.MaxAlloc = 256 << 20
	img := build(f, plan{entries: 2})
	dir := f.TempDir()

	f.Add([]byte{5, 0, 10, 1, 9, 0, 24, 0x80, 13, 0, 20, 4})
	f.Add([]byte{17, 0, 8, 3, 21, 0, 28, 0x10, 25, 0, 90, 1, 29, 0, 16, 1})
	f.Fuzz(func(t *testing.T, edits []byte) {
		state, err := restore(t, dir, Options{}, testfuzz.Edit(img.data, testPage, edits))
		if err == nil && !img.hadState(state) {
			t.Error("the member never had this state")
		}
	})
}

// servePeer returns a wire to member 1, which has an image.
func servePeer(t testing.TB, img image) *fakeMesh {
	path := filepath.Join(t.TempDir(), "db")
	w := &fakeMesh{handlers: map[uint64]mesh.Handler{}, next: 1}
	check(os.WriteFile(path, img.data, 0o600))
	r := NewReader(path, path+".damaged")
	t.Cleanup(r.Close)
	r.limit = 2000
	r.Serve(w)
	return w
}

// A merge with damaged responses fails, or yields a state that the member had.
func FuzzMerge_damagedResponses(tf *testing.F) {
	f := testfuzz.New(tf, 20)
	f.MaxAlloc = 256 << 20
	img := build(f, plan{entries: 2})
	dir := f.TempDir()
	peer := servePeer(f, img)
	layout := img.layout(f)
	o := Options{State: filepath.Join(dir, "db"), Aside: filepath.Join(dir, "none"), Out: filepath.Join(dir, "out"), Peers: []uint64{1}}
	check(os.WriteFile(o.State, img.withZeroedPages(f, layout.leafPages("key")[0], layout.leafPages("still")[0]), 0o600))

	f.Add([]byte{0, 0, 20, 0}, uint8(0))
	f.Add([]byte{0, 0, 60, 1}, uint8(255))
	f.Add([]byte{0, 0, 90, 2, 0, 1, 30, 1}, uint8(5))

	f.Fuzz(func(t *testing.T, edits []byte, callMask uint8) {
		calls := 0
		damaged := false
		o.Mesh = &fakeMesh{handlers: map[uint64]mesh.Handler{1: func(ctx context.Context, _ uint64, request []byte) ([]byte, error) {
			raw, err := peer.Call(ctx, 1, kindMerge, request)
			// The bits of callMask select, cyclically, which responses are damaged.
			if calls++; callMask>>(calls%8)&1 == 1 && len(raw) > 100 && calls < 100 {
				raw = testfuzz.Edit(raw, len(raw), edits)
				damaged = true
			}
			return raw, err
		}}}

		if err := Run(t.Context(), o); err != nil {
			if !damaged {
				t.Error(err)
			}
			return
		}

		db := must(bbolt.Open(o.Out, 0o600, &bbolt.Options{ReadOnly: true}))
		defer db.Close()
		if !img.hadState(dump(db)) {
			t.Error("the member never had this state")
		}
	})
}

// The response to any query continues after the previous one, and is bounded.
func FuzzServe_query(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	w := servePeer(f, build(f, plan{entries: 2}))
	id := []byte("\x00\x00\x00\x00\x00\x00\x00\x05_\x00\x00\x00\x00\x00\x00\x00\x00")
	f.Add(0, "still", []byte{}, uint64(0), uint64(0), []byte("user2"))
	f.Add(0, "", id, uint64(0), uint64(0), []byte{})
	f.Add(0, "", []byte{}, uint64(0), uint64(9), id)

	f.Fuzz(func(t *testing.T, file int, bucket string, id []byte, from, to uint64, after []byte) {
		q := query{File: file, Bucket: bucket, From: from, To: to, After: after}
		if len(id) > 0 {
			q.IDs = [][]byte{id}
		}

		var resp response
		check(json.Unmarshal(must(w.Call(t.Context(), 1, kindMerge, must(json.Marshal(q)))), &resp))
		noProgress := resp.More && len(resp.Items) == 0
		if !slices.IsSortedFunc(resp.Items, byKey) || len(resp.Items) > 2000/itemOverhead+1 || noProgress {
			t.Errorf("response %+v", resp)
		}

		for _, it := range resp.Items {
			otherRecord := bucket == "" && len(id) > 0 && !bytes.Equal(it.Key, id)
			if bytes.Compare(it.Key, after) <= 0 || otherRecord {
				t.Errorf("key %q was not requested", it.Key)
			}
		}
	})
}
