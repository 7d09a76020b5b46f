package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"
	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// openWithCompression opens a machine that compresses values or not.
func openWithCompression(t *testing.T, path string, compress bool) *Machine {
	t.Helper()
	m, err := Open(Options{Path: path, Quota: 64 << 20, CompressValues: compress, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// object returns a value that compresses well, of 300 to 6,000 bytes.
func object(n uint64) []byte {
	rng := rand.New(rand.NewPCG(n, 1))
	var b bytes.Buffer
	for range 5 + rng.IntN(90) {
		fmt.Fprintf(&b, `{"containerPort":%d,"protocol":"TCP","name":"port-%x"}`, rng.IntN(1000), rng.IntN(1e6))
	}
	return b.Bytes()
}

// putObjects applies puts of objects, an entry each, and commits them by tens.
func putObjects(t *testing.T, m *Machine, from, to uint64) {
	t.Helper()
	for i := from; i <= to; i++ {
		if i == 1 {
			m.Configure(1, 1, members(1, 2, 3))
			continue
		}
		m.Command(i, 2, 0, entryOf(t, 2, i, KindPut, &pb.PutRequest{Key: fmt.Appendf(nil, "/registry/pods/%d", i%300), Value: object(i)}))
		if i%10 == 0 || i == to {
			m.Publish()
			commit(t, m)
		}
	}
}

// countCompressed returns how many records of the state file have compressed values, and how many
// dictionaries there are.
func countCompressed(t *testing.T, m *Machine) (packed, all, dictionaries int) {
	t.Helper()
	err := m.file.Load().view(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(kv.BucketDictionaries); b != nil {
			dictionaries = b.Stats().KeyN
		}
		return tx.Bucket(kv.BucketKey).ForEach(func(_, v []byte) error {
			all++
			if n, err := kv.PlainLength(v); err != nil || n != len(v) {
				packed++
			}
			return nil
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return packed, all, dictionaries
}

// assertSameHashes compares the histories, and the whole states, of two members.
func assertSameHashes(t *testing.T, when string, a, b *Machine) {
	t.Helper()
	ha, errA := a.HashKV(0)
	hb, errB := b.HashKV(0)
	if errA != nil || errB != nil || ha != hb {
		t.Errorf("%s: HashKV %+v and %+v, %v, %v", when, ha, hb, errA, errB)
	}
	sa, errA := a.Hash()
	sb, errB := b.Hash()
	if errA != nil || errB != nil || sa != sb {
		t.Errorf("%s: Hash %x and %x, %v, %v", when, sa, sb, errA, errB)
	}
}

// Values are compressed only by members that are told to. All members
// have the same hashes, and take over each other's files.
func TestCompressValues_amongMembers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	plain := openWithCompression(t, filepath.Join(dir, "a"), false)
	compressing := openWithCompression(t, filepath.Join(dir, "b"), true)
	for _, m := range []*Machine{plain, compressing} {
		putObjects(t, m, 1, 900)
	}
	if packed, all, dictionaries := countCompressed(t, compressing); packed != all || dictionaries != 1 {
		t.Fatalf("%d of %d records are compressed, with %d dictionaries", packed, all, dictionaries)
	}
	if packed, _, dictionaries := countCompressed(t, plain); packed+dictionaries != 0 {
		t.Errorf("%d records are compressed without the option", packed)
	}
	assertSameHashes(t, "at first", plain, compressing)

	exchange := func(when string, from, to *Machine) {
		path := filepath.Join(t.TempDir(), "sent")
		writeSnapshot(t, from, path)
		p, err := to.Prepare(path)
		if err == nil {
			err = os.Rename(path, to.Path())
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := p.Install()(); err != nil {
			t.Fatal(err)
		}

		i := to.Applied()
		for _, m := range []*Machine{plain, compressing} {
			putObjects(t, m, i+1, i+100)
		}
		assertSameHashes(t, when, plain, compressing)
	}

	exchange("after a plain member got compressed values", compressing, plain)
	if packed, all, _ := countCompressed(t, plain); packed != all-100 {
		t.Errorf("%d of %d records are compressed, of which 100 are new", packed, all)
	}
	exchange("after a member that compresses got some plain ones", plain, compressing)
	closeMachine(t, plain)
	closeMachine(t, compressing)
}

// A defragmentation gives all values the form that the option asks for, while others are written. A
// crash before its end changes nothing.
func TestCompressValues_defragment(t *testing.T) {
	testkit.SkipSlowUnderRace(t, "spends its time compressing values")
	t.Parallel()

	dir := t.TempDir()
	path := filepath.Join(dir, "db")
	reference := openWithCompression(t, filepath.Join(dir, "twin"), false)
	putObjects(t, reference, 1, 1000)
	m := openWithCompression(t, path, false)
	putObjects(t, m, 1, 1000)

	for _, compress := range []bool{true, true, false} {
		closeMachine(t, m)
		m = openWithCompression(t, path, compress)
		m.defrag.records = 300
		before := m.View()

		d, err := m.Defragment() // the first attempt is aborted
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := d.Step(); err != nil {
			t.Fatal(err)
		}
		if err := d.Abort(); err != nil {
			t.Fatal(err)
		}

		mustDefragment(t, m, func() {
			i := m.Applied()
			putObjects(t, m, i+1, i+100)
			putObjects(t, reference, i+1, i+100)
		})

		packed, all, dictionaries := countCompressed(t, m)
		if (compress && (packed != all || dictionaries != 1)) || (!compress && packed+dictionaries != 0) {
			t.Errorf("compress %v: %d of %d records are compressed, with %d dictionaries", compress, packed, all, dictionaries)
		}
		assertSameHashes(t, fmt.Sprint("compress ", compress), m, reference)
		if v, err := get(before, "/registry/pods/7", 0); err != nil || len(v) < 300 {
			t.Errorf("a view from before: %d bytes, %v", len(v), err)
		}
		assertConsistent(t, m)
	}

	closeMachine(t, m)
	closeMachine(t, reference)
}

// A cluster restored from a file with compressed values begins at their feature level. Then no member
// that cannot read them can join.
func TestImport_compressedValues(t *testing.T) {
	dir := t.TempDir()
	m := openWithCompression(t, filepath.Join(dir, "db"), true)
	putObjects(t, m, 1, 900)
	path := filepath.Join(dir, "snapshot")
	writeSnapshot(t, m, path)

	status, err := InspectSnapshot(path)
	if err != nil || status.Keys != 300 {
		t.Fatalf("%+v, %v", status, err)
	}

	hash, err := m.HashKV(0)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := HashSnapshot(path, 0); err != nil || got != hash {
		t.Errorf("the snapshot has the hash %+v, the member %+v, %v", got, hash, err)
	}

	if _, err := Import(path, ImportOptions{Members: members(1)}); err != nil {
		t.Fatal(err)
	}
	restoredMachine := openMachine(t, path)
	if got, err := restoredMachine.HashKV(0); err != nil || got != hash || restoredMachine.View().Level != 4 {
		t.Errorf("restored at level %d with the hash %+v, %v", restoredMachine.View().Level, got, err)
	}
	closeMachine(t, restoredMachine)
	closeMachine(t, m)

	if _, err := Open(Options{Path: path, Level: 3, Log: zerolog.Nop()}); !errors.Is(err, ErrNewerFormat) {
		t.Errorf("opening with a version that does not support the level: %v", err)
	}
}
