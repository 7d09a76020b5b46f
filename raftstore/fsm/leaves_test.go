package fsm

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// A lazyCheckFixture is a state file that is large enough for a light check, with a saved index and few newer records.
type lazyCheckFixture struct {
	*indexed
	good   []byte  // content without the empty end
	index  []byte  // content of the saved index
	leaves []int64 // offsets of the key bucket's leaves
}

func newLazyCheckFixture(t *testing.T) *lazyCheckFixture {
	x := &lazyCheckFixture{indexed: &indexed{t: t, path: filepath.Join(t.TempDir(), "db"), at: 1}}
	x.m = openMachine(t, x.path)
	x.m.Configure(1, 1, members(1, 2, 3))
	for range 3 {
		x.write(300)
	}
	x.save()
	x.write(20)
	x.close()

	var err error
	if x.good, err = os.ReadFile(x.path); err != nil {
		t.Fatal(err)
	}
	if x.index, err = os.ReadFile(x.path + indexSuffix); err != nil {
		t.Fatal(err)
	}
	x.restore(func([]byte) {})

	db, err := boltfile.OpenReadOnly(x.path, func(tx *bbolt.Tx) error {
		x.findLeaves(uint64(tx.Bucket([]byte("key")).Root()), int64(tx.DB().Info().PageSize))
		return nil
	})
	if err != nil || db.Close() != nil || len(x.leaves) < 10 {
		t.Fatalf("%d leaves, %v", len(x.leaves), err)
	}
	return x
}

func (x *lazyCheckFixture) findLeaves(id uint64, pageSize int64) {
	p := boltfile.Page(x.good[int64(id)*pageSize:])
	if p.Type() == boltfile.Leaf {
		x.leaves = append(x.leaves, int64(id)*pageSize)
		return
	}
	for i := range p.Count() {
		x.findLeaves(p.Child(i), pageSize)
	}
}

// restore rewrites the file and the index, with a change to the file.
func (x *lazyCheckFixture) restore(change func([]byte)) {
	x.t.Helper()
	content := bytes.Clone(x.good)
	change(content)
	if err := errors.Join(os.WriteFile(x.path, content, 0o600), os.Truncate(x.path, lazyCheckMinBytes),
		os.WriteFile(x.path+indexSuffix, x.index, 0o600)); err != nil {
		x.t.Fatal(err)
	}
}

// leafDamages are ways to damage a leaf page. Each function receives the file's content from the start of the leaf.
// A bbolt page header has the page ID at offset 0, the flags at 8, the element count at 10 and the overflow count at 12.
// A leaf element has its flags at offset 0, the position of its key at 4, the key size at 8 and the value size at 12.
var leafDamages = map[string]func(leaf []byte){
	"zero":               func(b []byte) { clear(b[:4096]) },
	"another number":     func(b []byte) { b[0] ^= 1 },
	"a branch":           func(b []byte) { b[8] = boltfile.Branch },
	"no elements":        func(b []byte) { clear(b[10:12]) },
	"fewer elements":     func(b []byte) { b[10]-- },
	"too many elements":  func(b []byte) { b[11] = 0xff },
	"a further page":     func(b []byte) { b[12] = 1 },
	"many further pages": func(b []byte) { b[15] = 0xff },
	"another position":   func(b []byte) { b[boltfile.ElementAt(1)+6] ^= 0x7f },
	"a shorter value":    func(b []byte) { b[boltfile.ElementAt(1)+12] ^= 8 },
	"a longer value":     func(b []byte) { b[boltfile.ElementAt(1)+15] ^= 0x10 },
	"an element's kind":  func(b []byte) { b[boltfile.ElementAt(1)] ^= boltfile.FlagBucket },
	"another revision": func(b []byte) {
		b[boltfile.HeaderSize+int(b[boltfile.HeaderSize+4])+int(b[boltfile.HeaderSize+5])<<8+6] ^= 0x40
	},
}

// wantDamage fails the test unless err says what is damaged.
func (x *lazyCheckFixture) wantDamage(err error) {
	x.t.Helper()
	if !errors.Is(err, ErrCorrupt) || strings.Count(err.Error(), x.path) == 0 {
		x.t.Errorf("got %v", err)
	}
}

// A damaged leaf that a start does not read is found before a commit reads it, or by CheckPages. The next
// start then fails immediately, like one that needs the leaf.
func TestUnreadLeaves_damage(t *testing.T) {
	testkit.SkipSlowUnderRace(t, "repeats one check for many damaged pages")
	t.Parallel()
	x := newLazyCheckFixture(t)
	old := x.leaves[3]
	newest := x.leaves[len(x.leaves)-1]
	for name, damage := range leafDamages {
		t.Run(name, func(t *testing.T) {
			x.t = t
			// A start reads the newest leaf, and so finds damage there.
			x.restore(func(b []byte) { damage(b[newest:]) })
			_, err := Open(Options{Path: x.path, Quota: 64 << 20})
			x.wantDamage(err)

			// In an old leaf, CheckPages finds the damage, and the next start fails.
			x.restore(func(b []byte) { damage(b[old:]) })
			x.m = openMachine(t, x.path)
			x.wantDamage(x.m.CheckPages(func() error { return nil }))
			x.wantDamage(x.m.CheckPages(func() error { return nil }))
			x.m.file.Load().close()
			_, err = Open(Options{Path: x.path, Quota: 64 << 20})
			x.wantDamage(err)

			// A defragmentation finds it too.
			x.restore(func(b []byte) { damage(b[old:]) })
			x.m = openMachine(t, x.path)
			if _, err := defragment(x.m, func() {}); err == nil {
				t.Error("a copy without the damaged records took the place of the file")
			}
			x.m.file.Load().close()

			// So does the first commit that needs the leaf.
			x.restore(func(b []byte) { damage(b[old:]) })
			x.m = openMachine(t, x.path)
			x.at = x.m.Applied()
			x.apply(KindPut, put("more", "value"))
			commit(t, x.m) // it does not need the leaf
			x.apply(KindCompact, &pb.CompactionRequest{Revision: x.m.View().KV.Rev()})
			for x.m.Prune() {
			}
			x.wantDamage(x.m.Commit())
			x.wantDamage(x.m.Halted())
			if err := x.m.Close(); err != nil {
				t.Errorf("closing a halted machine: %v", err)
			}

			// With a damaged index, the start reads all records.
			x.restore(func(b []byte) { damage(b[old:]) })
			must(t, os.Truncate(x.path+indexSuffix, int64(len(x.index)/2)))
			_, err = Open(Options{Path: x.path, Quota: 64 << 20})
			x.wantDamage(err)
		})
	}
}

// CheckPages accepts leaves that commits rewrite while it reads them.
func TestCheckPages_concurrentCommits(t *testing.T) {
	x := newLazyCheckFixture(t)
	for range 5 {
		x.restore(func([]byte) {})
		x.m = openMachine(t, x.path)
		x.at = x.m.Applied()

		checked := make(chan error)
		go func() { checked <- x.m.CheckPages(func() error { return nil }) }()
		x.apply(KindCompact, &pb.CompactionRequest{Revision: x.m.View().KV.Rev()})
		for x.m.Prune() {
			commit(t, x.m)
		}
		x.write(10)

		if err := <-checked; err != nil {
			t.Error(err)
		}
		x.close()
		x.reopenAndCount()
	}
}
