package merge

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/repair"
)

var seeds = flag.Int("seeds", testkit.Cases(4, 12), "number of seeds for each arrangement of members")

// injectFault applies a random fault to a file.
func injectFault(r *rand.Rand, data []byte) []byte {
	pages := len(data) / testPage
	page := pageOf(data, r.IntN(pages))
	switch r.IntN(9) {
	case 0, 1:
		page[r.IntN(testPage)] ^= 1 << r.IntN(8)
	case 2, 3:
		page[r.IntN(64)] ^= 1 << r.IntN(8)
	case 4, 5:
		clear(page)
	case 6, 7: // misdirected, or stale if the source is a free page
		copy(page, pageOf(data, r.IntN(pages)))
	default:
		return data[:len(data)-r.IntN(len(data)/20)]
	}
	return data
}

// Whatever the faults, a merge yields a state that the member had, or fails. With faults in different
// places, one of three members nearly always succeeds.
func TestMerge_seededFaults(t *testing.T) {
	for name, plans := range map[string][]plan{
		"stopped":    {{34, 0, false}, {34, 0, true}, {34, 0, false}},
		"killed":     {{24, 0, false}, {21, 0, true}, {25, 0, false}},
		"compacting": {{33, 30, false}, {compactAt - 1, 0, false}, {31, 0, true}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			images := []image{build(t, plans[0]), build(t, plans[1]), build(t, plans[2])}

			firstMemberRecovered := 0
			clustersRecovered := 0
			for seed := range *seeds {
				r := rand.New(rand.NewPCG(uint64(seed), 1))
				var files [][]byte
				for _, img := range images {
					files = append(files, injectFault(r, injectFault(r, injectFault(r, bytes.Clone(img.data)))))
				}

				// Try each member in turn until one recovers.
				for i := range images {
					own := (seed + i) % 3
					state, err := restore(t, dir, Options{}, slices.Concat(files[own:], files[:own])...)
					if err != nil {
						t.Logf("seed %d, member %d: %v", seed, own, err)
						continue
					}

					if !images[own].hadState(state) {
						t.Fatalf("seed %d, member %d: it never had this state", seed, own)
					}
					if clustersRecovered++; i == 0 {
						firstMemberRecovered++
					}
					break
				}
			}

			t.Logf("of %d seeds, the first member recovered in %d and some member in %d", *seeds, firstMemberRecovered, clustersRecovered)
			// Random faults sometimes destroy all copies, and bbolt's layout differs from run to run.
			if clustersRecovered < *seeds-*seeds/20-4 {
				t.Errorf("only %d of %d clusters recovered", clustersRecovered, *seeds)
			}
		})
	}
}

// expect checks that a merge of the files yields the state want.
func expect(t *testing.T, name, want string, files ...[]byte) {
	t.Helper()
	if got, err := restore(t, t.TempDir(), Options{}, files...); err != nil || got != want {
		t.Errorf("%s: the state differs, error %v", name, err)
	}
}

// A flip in the structure of the file leaves all data on the disk, even without free pages.
func TestMerge_aloneAfterAFlipInAHeader(t *testing.T) {
	img := build(t, plan{24, 0, false})
	f := img.layout(t)
	clean := img.withZeroedPages(t)
	r := rand.New(rand.NewPCG(1, 1))
	for _, bucket := range []string{"key", "still"} {
		for _, page := range []int{f.leafPages(bucket)[1], int(boltfile.BucketRoot(f.versions[0].buckets[bucket]))} {
			for range *seeds / 2 {
				data := bytes.Clone(clean)
				at := r.IntN(boltfile.ElementAt(2))
				bit := r.IntN(8)
				pageOf(data, page)[at] ^= 1 << bit
				expect(t, fmt.Sprintf("%s, page %d, byte %d, bit %d", bucket, page, at, bit), img.newest(), data)
			}
		}
	}
}

// A wrong position can lead to an intact record on another page. That must not hide the right one.
func TestRecords_positionLeadsToAnotherPage(t *testing.T) {
	img := build(t, plan{5, 0, false})
	leaf := pageOf(img.data, img.layout(t).leafPages("key")[0])
	data := slices.Concat(leaf, make([]byte, 7*testPage), leaf)
	first, _, _ := parse(data).element(0, asStored)
	// Move the position of the first element by eight pages, to the second copy of the leaf.
	data[boltfile.HeaderSize+5] ^= 8 * testPage >> 8
	found := false
	intact := parse(data).records(func(id, _ []byte) { found = found || &id[0] == &first[0] })
	if !found || intact == 0 || intact > testPage {
		t.Errorf("found the record: %v; %d bytes are intact", found, intact)
	}
}

func TestMerge_alone(t *testing.T) {
	img := build(t, plan{24, 0, true})
	f := img.layout(t)
	dir := t.TempDir()
	root := func(bucket string) int { return int(boltfile.BucketRoot(f.versions[0].buckets[bucket])) }

	expect(t, "the branch of the keys", img.newest(), img.withZeroedPages(t, root("key")))
	expect(t, "the branch of another bucket", img.newest(), img.withZeroedPages(t, root("still")))

	data := bytes.Clone(img.data)
	clear(data[:2*testPage])
	expect(t, "both meta pages", img.newest(), data)

	for _, v := range [][]byte{f.rows(f.versions[0], digest.TotalBucket)[0].Value, f.rows(f.versions[0], digest.RowsBucket)[6].Value} {
		data = img.withZeroedPages(t)
		data[bytes.Index(data, v)+12] ^= 4
		expect(t, "the total or a row", img.newest(), data)
	}

	// The newest records are gone, but the log has them.
	data = bytes.Clone(img.data)
	keys := f.leafPages("key")
	clear(pageOf(data, keys[len(keys)-1]))
	expect(t, "the last leaf", img.states[len(img.states)-2], data)
	if _, err := restore(t, dir, Options{MinIndex: 24}, data); err == nil {
		t.Error("accepted a state that the log does not continue")
	}

	data = img.withZeroedPages(t, keys[3])
	if _, err := restore(t, dir, Options{Peers: []uint64{9}}, data); err == nil || !strings.Contains(err.Error(), "block 0") || !strings.Contains(err.Error(), "member 9 did not respond") {
		t.Errorf("a lost leaf: %v", err)
	}

	check(os.WriteFile(filepath.Join(dir, "0.damaged"), img.withZeroedPages(t, keys[5]), 0o600))
	if got, err := restore(t, dir, Options{}, data); err != nil || got != img.newest() {
		t.Errorf("with a file that was set aside: %v", err)
	}

	for _, data := range [][]byte{nil, []byte("text"), make([]byte, 9000)} {
		if _, err := restore(t, dir, Options{}, data); !errors.Is(err, ErrNoDigests) {
			t.Errorf("%d bytes: %v", len(data), err)
		}
	}
}

// All members have lost a page of the same block or bucket, and are at different positions.
func TestMerge_damageSideBySide(t *testing.T) {
	for name, plans := range map[string][]plan{
		"behind":    {{20, 0, true}, {22, 0, true}, {23, 0, false}},
		"compacted": {{30, 0, false}, {27, 0, true}, {26, 0, false}},
		"pruning":   {{32, 40, false}, {27, 0, false}, {27, 0, true}},
	} {
		images := []image{build(t, plans[0]), build(t, plans[1]), build(t, plans[2])}

		for _, bucket := range []string{"key", "still"} {
			var files [][]byte
			for i, img := range images {
				leaves := img.layout(t).leafPages(bucket)
				lost := leaves[i : i+1]
				if bucket == "key" && i == 0 {
					lost = leaves[:len(leaves)/2]
				}
				files = append(files, img.withZeroedPages(t, lost...))
			}
			expect(t, name+", "+bucket, images[0].newest(), files...)
		}
	}
}

func TestMerge_dictionaryAndChangingBucket(t *testing.T) {
	own := build(t, plan{20, 0, true})
	peer := build(t, plan{21, 0, true})
	f := own.layout(t)
	data := own.withZeroedPages(t, f.leafPages("conclave_dictionaries")[0], f.leafPages("busy")[1])
	if _, err := restore(t, t.TempDir(), Options{}, own.withZeroedPages(t, f.leafPages("conclave_dictionaries")[0])); err == nil {
		t.Error("values were read without their dictionary")
	}
	expect(t, "with peers", own.newest(), data, peer.data, build(t, plan{19, 0, false}).data)
}

// An unused page with intact records of another history replaces no record of the key bucket.
func TestMerge_recordsOfAnotherHistory(t *testing.T) {
	img := build(t, plan{5, 0, false})
	f := img.layout(t)
	copies := f.block(0)
	victim := copies[slices.IndexFunc(copies, func(s storedRecord) bool { return len(s.record) > 300 })]

	path := filepath.Join(t.TempDir(), "other")
	db := must(bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, PageSize: testPage}))
	check(db.Update(digest.Enable))
	check(db.Update(func(tx *bbolt.Tx) error {
		b := must(kv.Open(db, tx, kv.Options{})).NewBatch()
		for b.Rev() < int64(mainOf(copies[len(copies)-1].id)) {
			must(b.Put(&pb.PutRequest{Key: []byte("/other"), Value: []byte("history")}, kv.None))
		}
		_, changes := b.Freeze()
		return changes.Write(tx, nil)
	}))
	check(db.Close())

	otherHistory := image{data: must(os.ReadFile(path))}
	data := img.withZeroedPages(t)
	for _, page := range otherHistory.layout(t).leafPages("key") {
		data = append(data, pageOf(otherHistory.data, page)...)
	}

	expect(t, "intact records", img.newest(), data)
	data[bytes.Index(data, victim.record)+200] ^= 1
	if state, err := restore(t, t.TempDir(), Options{}, data); err != nil || !img.hadState(state) {
		t.Errorf("a damaged value: the member never had this state; %v", err)
	}
}

func TestMerge_valueThatNobodyHas(t *testing.T) {
	img := build(t, plan{5, 0, false})
	f := img.layout(t)
	data := img.withZeroedPages(t)
	dir := t.TempDir()
	copies := f.block(0)
	victim := copies[slices.IndexFunc(copies, func(s storedRecord) bool { return len(s.record) > 300 })]
	data[bytes.Index(data, victim.record)+200] ^= 1

	state, err := restore(t, dir, Options{}, data, data)
	if err != nil || strings.Count(state, missingText) != 1 || !img.hadState(state) {
		t.Errorf("no placeholder: %v", err)
	}

	if _, err := restore(t, dir, Options{Needed: victim.id}, data); err == nil {
		t.Error("a needed value got a placeholder")
	}

	gaveUp := func(id []byte, index uint64) bool { return bytes.Equal(id, victim.id) && index == 5 }
	for name, files := range map[string][][]byte{"nobody": {data}, "this member": {img.data}, "a peer": {data, img.data}} {
		if got, err := restore(t, t.TempDir(), Options{Needed: victim.id, GaveUp: gaveUp}, files...); err != nil || got != state {
			t.Errorf("a value that was given up, and that %s has, got no placeholder: %v", name, err)
		}
	}

	db := must(bbolt.Open(filepath.Join(dir, "0"), 0o600, &bbolt.Options{NoFreelistSync: true}))
	check(db.Update(func(tx *bbolt.Tx) error {
		store := must(kv.Open(db, tx, kv.Options{}))
		b := store.NewBatch()
		b.MarkLost(victim.id, repair.ValueDamage(kv.VerifyRecord(victim.id, tx.Bucket(kv.BucketKey).Get(victim.id))).Head)
		_, changes := b.Freeze()
		return changes.Write(tx, nil)
	}))
	lost := dump(db)
	check(db.Close())

	expect(t, "a lost value", lost, must(os.ReadFile(filepath.Join(dir, "0"))))
	expect(t, "a lost value of which a copy turns up", lost, must(os.ReadFile(filepath.Join(dir, "0"))), img.data)

	r := NewReader(filepath.Join(dir, "0"), filepath.Join(dir, "aside"))
	defer r.Close()
	if got := r.Value(t.Context(), victim.id); got != nil {
		t.Errorf("read a damaged value: %x", got)
	}
	check(os.WriteFile(filepath.Join(dir, "aside"), img.data[:len(img.data)-1], 0o600))
	if got := r.Value(t.Context(), victim.id); got == nil || !strings.Contains(img.newest(), fmt.Sprintf("%x %x\n", victim.id, got)) {
		t.Errorf("read %x from the file that was set aside", got)
	}
}
