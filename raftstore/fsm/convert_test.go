package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// openLegacy opens a machine of one member at the newest level. Its file is a legacy one.
func openLegacy(t *testing.T, compress bool) *Machine {
	t.Helper()
	m := openWithCompression(t, filepath.Join(t.TempDir(), "db"), compress)
	t.Cleanup(func() { _ = m.Close() })
	m.Configure(1, 1, members(1))
	applyNext(m, entryOf(t, 2, 0, KindAttributes, attributes(1, NewestLevel), KindFeatureLevel, &conclavepb.FeatureLevel{Level: NewestLevel}))
	return m
}

func applyNext(m *Machine, entry []byte) {
	m.Command(m.at.index+1, 2, 0, entry)
	m.Publish()
}

var must = testkit.Must

// startConversion begins a conversion and copies everything. It calls between before each step.
func startConversion(t *testing.T, m *Machine, between func()) *Defrag {
	t.Helper()
	d, err := m.Convert()
	must(t, err)
	t.Cleanup(func() { _ = d.Abort() })
	for more := true; more; {
		between()
		_, more, err = d.Step()
		must(t, err)
	}
	return d
}

func mustFinishDefrag(t *testing.T, d *Defrag) {
	t.Helper()
	old, err := d.Finish()
	must(t, err)
	must(t, old.Close())
}

// The copy has the fingerprint of a member that pruned at other times, exactly at the mark. Afterwards
// every kind of entry keeps the digests right, also during a defragmentation.
func TestConvert_randomHistories(t *testing.T) {
	for seed := range uint64(3) {
		rng := rand.New(rand.NewPCG(seed, 3))
		entries := slices.Concat(randomHistory(t, rng, 300), authHistory(t, rng, 100))
		rng.Shuffle(len(entries), func(i, j int) { entries[i], entries[j] = entries[j], entries[i] })

		m := openLegacy(t, seed == 1)
		peer := openLegacy(t, false)
		m.defrag.records = 40
		peer.file.Load().eagerFingerprintBytes = 0
		if seed == 2 {
			m.defrag.pendingBytes = 1 << 20 // so the new file takes changes while it is read
		}

		applyToBoth := func(entry []byte) {
			applyNext(m, entry)
			peer.Command(peer.at.index+1, 2, 0, entry) // in larger batches
		}
		applySome := func(n int) {
			for ; n > 0 && len(entries) > 0; n, entries = n-1, entries[1:] {
				applyToBoth(entries[0])
			}
			peer.Publish()
			commit(t, m)
		}

		for i := range uint64(20) {
			applyToBoth(entryOf(t, 2, 0, KindPut, &pb.PutRequest{Key: fmt.Appendf(nil, "/pods/%d", i), Value: object(i)}))
		}
		applySome(150)
		d := startConversion(t, m, func() { applySome(4) })

		done := m.ExpectMark()
		peerDone := peer.ExpectMark()
		applyToBoth(entryOf(t, 2, 0, KindCompact, &pb.CompactionRequest{Revision: m.View().KV.Rev() - 3}))
		for m.Prune() {
			continue
		}
		applyToBoth(entryOf(t, 2, 0, KindCompare, &emptypb.Empty{}))
		index := m.at.index
		applySome(20)

		got, err := d.Fingerprint(index, func() error { applySome(2); return nil })
		must(t, err)
		want, err := peer.Fingerprint(index, noThrottle)
		if err != nil || !got.Verified || want.Verified || len(got.Buckets) < 6 || !maps.Equal(got.Buckets, want.Buckets) {
			t.Fatalf("seed %d: the copy has %v, the peer %v, %v", seed, got, want, err)
		}
		done()
		peerDone()

		mustFinishDefrag(t, d)
		mustDefragment(t, m, func() { applySome(4) })
		applySome(len(entries))
		commit(t, peer)

		closeMachine(t, m)
		m = openMachine(t, m.Path())
		if got, want := hashOf(t, m), hashOf(t, peer); got != want || !m.Checksummed() || peer.OpenReads() != 0 {
			t.Errorf("seed %d: checksummed %v, %d open reads\n got %s\nwant %s", seed, m.Checksummed(), peer.OpenReads(), got, want)
		}
		closeMachine(t, m)
	}
}

func TestDefragment_addsNoChecksums(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer closeMachine(t, m)
	if mustDefragment(t, m, func() {}); m.Checksummed() {
		t.Error("a defragmentation added checksums")
	}
}

// newChecksummedMachine returns a machine with a checksummed file that has leases, a user and several pages of keys.
func newChecksummedMachine(t *testing.T) *Machine {
	t.Helper()
	m := openLegacy(t, false)
	applyNext(m, entryOf(t, 2, 0, KindUserAdd, &pb.AuthUserAddRequest{Name: "alice"}))
	for i := range int64(300) {
		applyNext(m, entryOf(t, 2, 0, KindLeaseGrant, &pb.LeaseGrantRequest{ID: i + 1, TTL: 60}, KindPut, put(fmt.Sprint("k", i), "value")))
	}
	mustFinishDefrag(t, startConversion(t, m, func() {}))
	return m
}

// Open refuses a file with a changed record in any bucket.
func TestOpen_verifiesAllBuckets(t *testing.T) {
	m := newChecksummedMachine(t)
	closeMachine(t, m)
	for _, bucket := range []string{"auth", "authUsers", "conclave", "lease", "members", "meta", "checksums", "total"} {
		path := copyOf(t, m.Path())
		must(t, editSnapshotUnchecked(path, func(tx *bbolt.Tx) error { return flipStored(tx, bucket, nil) }))
		if opened, err := openAtLevel(path, 0); !errors.Is(err, ErrCorrupt) || !errors.Is(err, digest.ErrMismatch) {
			t.Errorf("bucket %s: %v", bucket, err)
			if err == nil {
				closeMachine(t, opened)
			}
		}
	}
}

func editSnapshotUnchecked(path string, edit func(*bbolt.Tx) error) error {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		return err
	}
	return errors.Join(db.Update(edit), db.Close())
}

// A defragmentation never gives damaged data new checksums.
func TestDefragment_refusesDamage(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(*bbolt.Tx) error
		halts  bool
	}{
		"value":          {func(tx *bbolt.Tx) error { return flipStored(tx, "key", nil) }, false},
		"missing record": {func(tx *bbolt.Tx) error { return tx.Bucket(kv.BucketKey).Delete(recordKeyOf(7, 0, false)) }, true},
		"changed user":   {func(tx *bbolt.Tx) error { return flipStored(tx, "authUsers", nil) }, true},
		"missing bucket": {func(tx *bbolt.Tx) error { return tx.DeleteBucket([]byte("lease")) }, true},
	} {
		m := newChecksummedMachine(t)
		reported := false
		m.kvOptions.OnDamage = new(func(*kv.Damage) { reported = true })
		must(t, m.file.Load().db.Load().Update(c.damage))

		old, err := defragment(m, func() {})
		if !errors.Is(err, kv.ErrCorrupt) || (m.Halted() != nil) != c.halts || reported == c.halts {
			t.Errorf("%s: %v; halted: %v; reported: %v", name, err, m.Halted(), reported)
		}
		if old != nil {
			must(t, old.Close())
		}
	}
}

// A commit that meets a page that was damaged after the start fails, with little memory.
func TestCommit_damagedPage(t *testing.T) {
	setUint32 := func(offset int, v uint32) func(page []byte) {
		return func(page []byte) { binary.NativeEndian.PutUint32(page[offset:], v) }
	}

	for name, c := range map[string]struct {
		bucket string // "": the newest meta page
		leaf   bool   // the last one; otherwise the root
		damage func(page []byte)
	}{
		"size of a value":  {"key", true, setUint32(boltfile.HeaderSize+12, 1<<30)},
		"size of a lease":  {"lease", true, setUint32(boltfile.HeaderSize+12, 1<<30)},
		"small overflow":   {"key", false, setUint32(12, 1)},
		"large overflow":   {"lease", false, setUint32(12, 1<<27)},
		"zeroed leaf":      {"key", true, func(page []byte) { clear(page) }},
		"newest meta page": {"", false, setUint32(boltfile.HeaderSize+20, 77)},
		"cycle": {"key", false, func(page []byte) {
			// Make the last child of the branch page point to the page itself.
			last := int(binary.NativeEndian.Uint16(page[10:])) - 1
			copy(page[boltfile.HeaderSize+last*boltfile.ElementSize+8:], page[:8])
		}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newChecksummedMachine(t)
			applyNext(m, entryOf(t, 2, 0, KindPut, put("k", "v")))
			commit(t, m)
			damagePage(t, m, c.bucket, c.leaf, c.damage)
			applyNext(m, entryOf(t, 2, 0, KindPut, put("new", "v"), KindLeaseGrant, &pb.LeaseGrantRequest{ID: 1000, TTL: 60}))

			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := m.Commit()
			runtime.ReadMemStats(&after)
			if allocated := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, ErrCorrupt) || allocated > 64<<20 {
				t.Errorf("allocated %d MiB: %v", allocated>>20, err)
			} else if name == "small overflow" && !strings.Contains(err.Error(), "invalid overflow") {
				t.Errorf("the page was not checked before bbolt freed its neighbor: %v", err)
			}
		})
	}
}

// damagePage changes a page of the file that a machine has open.
func damagePage(t *testing.T, m *Machine, bucket string, leaf bool, damage func([]byte)) {
	t.Helper()
	content, err := os.ReadFile(m.Path())
	must(t, err)

	meta := newestMeta(t, m.Path())
	id := meta.Txn % 2
	page := func() boltfile.Page { return bytes.Clone(content[int64(id)*meta.PageSize:][:meta.PageSize]) }
	if bucket != "" {
		must(t, m.file.Load().view(func(tx *bbolt.Tx) error { id = uint64(tx.Bucket([]byte(bucket)).Root()); return nil }))
	}
	for p := page(); leaf && p.Type() == boltfile.Branch; p = page() {
		id = p.Child(p.Count() - 1)
	}

	p := page()
	damage(p)
	file, err := os.OpenFile(m.Path(), os.O_WRONLY, 0)
	must(t, err)
	_, err = file.WriteAt(p, int64(id)*meta.PageSize)
	must(t, errors.Join(err, file.Close()))
}

// Records that were taken over from etcd may differ between intact members in some fields.
func TestReplicatedPart(t *testing.T) {
	user := func(password, credential string) []byte {
		part, _ := replicatedPart([]byte("authUsers"), []byte("u"), []byte("\x0a\x01u\x12\x01"+password+credential))
		return part
	}
	const one, two = "\xc8\xb5\x03\x01", "\xc8\xb5\x03\x02" // field 7001
	if !bytes.Equal(user("a", ""), user("b", "")) || !bytes.Equal(user("a", one), user("b", two)) {
		t.Error("intact users differ")
	}
	if bytes.Equal(user("a", "\x1a\x01r"+one), user("a", "\x1a\x01s"+one)) {
		t.Error("a changed role is ignored")
	}
}
