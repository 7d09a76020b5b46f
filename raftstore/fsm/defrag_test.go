package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// defragment does a whole defragmentation, and calls a function in between.
func defragment(m *Machine, between func()) (old *Replaced, err error) {
	d, err := m.Defragment()
	if err != nil {
		return nil, err
	}
	for more := true; more; {
		between()
		if _, more, err = d.Step(); err != nil {
			return nil, errors.Join(err, d.Abort())
		}
	}
	between()
	if old, err = d.Finish(); err != nil {
		return nil, errors.Join(err, d.Abort())
	}
	return old, d.Abort() // does nothing
}

func mustDefragment(t *testing.T, m *Machine, between func()) {
	t.Helper()
	old, err := defragment(m, between)
	if err != nil {
		t.Fatal(err)
	}
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
}

// assertConsistent commits everything, compares memory and file, and checks that defragmenting left no
// files.
func assertConsistent(t *testing.T, m *Machine) {
	t.Helper()
	commit(t, m)
	f := m.file.Load()
	if err := f.view(f.keys.Check); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(m.Path() + defragSuffix); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the new file is still there: %v", err)
	}
}

// compact compacts up to the newest revision, and removes the compacted history.
func compact(t *testing.T, m *Machine) {
	t.Helper()
	i := m.Applied() + 1
	m.Command(i, 2, 0, entryOf(t, 2, i, KindCompact, &pb.CompactionRequest{Revision: m.View().KV.Rev()}))
	m.Publish()
	for m.Prune() {
		continue
	}
	commit(t, m)
	for range 2 { // transactions that free the pages
		putLargeValues(t, m, "k", m.Applied()+1, m.Applied()+1)
		commit(t, m)
	}
}

// A file that is mostly free becomes small and keeps its content, with everything that was
// written meanwhile. All operations continue with the new file.
func TestDefragment_shrinksFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	m := openMachine(t, path)
	putLargeValues(t, m, "k", 1, 2000)
	commit(t, m)
	compact(t, m)
	before, inUse, err := m.Size()
	if err != nil || inUse > before/10 {
		t.Fatalf("%d of %d bytes are in use, %v", inUse, before, err)
	}

	view := m.View()
	snapshot, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}

	m.defrag.bytes = 3 * largeValueSize
	replaced, err := defragment(m, func() {
		putLargeValues(t, m, "k", m.Applied()+1, m.Applied()+1)
		commit(t, m)
	})
	if err != nil {
		t.Fatal(err)
	}

	after, _, err := m.Size()
	if info, err2 := os.Stat(path); err != nil || err2 != nil || after > inUse+inUse/2+10*largeValueSize || info.Size() != after {
		t.Fatalf("%d bytes became %d, %v bytes of file: %v %v", inUse, after, info.Size(), err, err2)
	}
	t.Logf("%d bytes, %d in use, became %d", before, inUse, after)

	if v, err := get(view, "k3", 0); err != nil || len(v) != largeValueSize {
		t.Errorf("a view from before: %d bytes, %v", len(v), err)
	}
	var sent bytes.Buffer
	if n, err := snapshot.WriteTo(&sent); err != nil || n != before {
		t.Errorf("a snapshot from before: %d bytes of %d, %v", n, before, err)
	}

	if err := errors.Join(snapshot.Close(), replaced.Close()); err != nil {
		t.Fatal(err)
	}
	if v, err := get(view, "k3", 0); err != nil || len(v) != largeValueSize {
		t.Errorf("a view from before, after the old file was closed: %d bytes, %v", len(v), err)
	}

	putLargeValues(t, m, "k", m.Applied()+1, m.Applied()+50)
	assertConsistent(t, m)
	want := hashOf(t, m)
	closeMachine(t, m)

	reopened := openMachine(t, path)
	defer closeMachine(t, reopened)
	if got := hashOf(t, reopened); got != want {
		t.Errorf("opened again\n%s, want\n%s", got, want)
	}
}

// Memory and file end up the same as without a defragmentation, for any entries that are applied
// meanwhile and any division into steps.
func TestDefragment_randomHistories(t *testing.T) {
	t.Parallel()
	rounds := 0
	seeds := testkit.Cases(3, 12)
	for seed := range uint64(seeds) {
		rng := rand.New(rand.NewPCG(seed, 7))
		entries := randomHistory(t, rng, 300)
		m := openMachine(t, filepath.Join(t.TempDir(), "db"))
		reference := openMachine(t, filepath.Join(t.TempDir(), "db"))
		m.defrag.records = 5 + rng.IntN(40)

		next := 0
		// applySome applies up to six entries to both machines, starting with the configuration, and may commit m.
		applySome := func() {
			for n := rng.IntN(6); n >= 0 && next <= len(entries); n-- {
				for _, m := range []*Machine{m, reference} {
					if next == 0 {
						m.Configure(1, 1, members(3, 1, 2))
					} else {
						m.Command(uint64(next+1), 2, 0, entries[next-1])
					}
					m.Publish()
				}
				next++
			}
			if rng.IntN(2) == 0 {
				commit(t, m)
			}
		}

		for ; next <= len(entries); rounds++ {
			applySome()
			mustDefragment(t, m, applySome)
		}
		if got, want := hashOf(t, m), hashOf(t, reference); got != want {
			t.Fatalf("seed %d:\n got %s\nwant %s", seed, got, want)
		}
		assertConsistent(t, m)

		path := m.Path()
		closeMachine(t, m)
		m = openMachine(t, path)
		if got, want := hashOf(t, m), hashOf(t, reference); got != want {
			t.Fatalf("seed %d, opened again:\n got %s\nwant %s", seed, got, want)
		}
		closeMachine(t, m)
		closeMachine(t, reference)
	}

	if rounds < 2*seeds {
		t.Fatalf("it was defragmented %d times", rounds)
	}
}

// Only one defragmentation runs at a time, and an aborted one leaves no file.
func TestDefragment_oneAtATime(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer closeMachine(t, m)
	putLargeValues(t, m, "k", 1, 20)
	commit(t, m)

	d, err := m.Defragment()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.Defragment(); !errors.Is(err, errDefragmenting) {
		t.Fatalf("a second one: %v", err)
	}
	if _, err := d.Finish(); err == nil {
		t.Fatal("Finish succeeded before the copy was complete")
	}

	for range 2 {
		if err := d.Abort(); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := d.Step(); !errors.Is(err, errReplaced) {
		t.Fatalf("a step after the end: %v", err)
	}

	assertConsistent(t, m)
	mustDefragment(t, m, func() {})
	assertConsistent(t, m)
}

// Too many changes between two steps abort the defragmentation, and affect nothing else.
func TestDefragment_outrun(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer closeMachine(t, m)
	m.defrag.pendingBytes = 20 * largeValueSize
	m.defrag.bytes = 4 * largeValueSize
	putLargeValues(t, m, "k", 1, 40)
	commit(t, m)

	writes := func(n uint64) func() {
		return func() {
			putLargeValues(t, m, "k", m.Applied()+1, m.Applied()+n)
			commit(t, m)
		}
	}

	if _, err := defragment(m, writes(30)); !errors.Is(err, ErrOutrun) {
		t.Fatalf("defragmenting with too many concurrent writes: %v", err)
	}
	assertConsistent(t, m)

	mustDefragment(t, m, writes(3))
	assertConsistent(t, m)
}

// A defragmentation never replaces an installed state by a copy of the earlier one, at whatever
// step the install happens.
func TestDefragment_installWins(t *testing.T) {
	dir := t.TempDir()
	sender := openMachine(t, filepath.Join(dir, "sender"))
	defer closeMachine(t, sender)
	putLargeValues(t, sender, "k", 1, 50)
	commit(t, sender)
	want := hashOf(t, sender)

	for _, when := range []string{"before a step", "before the end", "given up after the renaming"} {
		t.Run(when, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "db")
			m := openMachine(t, path)
			m.defrag.bytes = 4 * largeValueSize
			putLargeValues(t, m, "old", 1, 40)
			commit(t, m)

			d, err := m.Defragment()
			if err != nil {
				t.Fatal(err)
			}
			if when != "before a step" {
				for more := true; more; {
					if _, more, err = d.Step(); err != nil {
						t.Fatal(err)
					}
				}
			}

			writeSnapshot(t, sender, path+".part")
			p, err := m.Prepare(path + ".part")
			if err != nil {
				t.Fatal(err)
			}
			if when == "before the end" {
				if _, err := d.Finish(); !errors.Is(err, errReplaced) {
					t.Fatalf("during an install: %v", err)
				}
			}

			if err := os.Rename(path+".part", path); err != nil {
				t.Fatal(err)
			}
			if when == "given up after the renaming" {
				if err := p.Close(); err != nil {
					t.Fatal(err)
				}
			} else if err := p.Install()(); err != nil {
				t.Fatal(err)
			}

			if when == "before a step" {
				_, _, err = d.Step()
			} else {
				_, err = d.Finish()
			}
			if !errors.Is(err, errReplaced) {
				t.Fatalf("after an install: %v", err)
			}
			if err := d.Abort(); err != nil {
				t.Fatal(err)
			}

			if when != "given up after the renaming" {
				mustDefragment(t, m, func() {})
				assertConsistent(t, m)
			}
			closeMachine(t, m)

			reopened := openMachine(t, path)
			defer closeMachine(t, reopened)
			if got := hashOf(t, reopened); got != want {
				t.Errorf("the file holds\n%s, want\n%s", got, want)
			}
		})
	}
}

// All other operations of a member may run during a defragmentation.
func TestDefragment_concurrentOperations(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer closeMachine(t, m)
	m.defrag.bytes = 8 * largeValueSize
	putLargeValues(t, m, "k", 1, 100)
	commit(t, m)

	var pause atomic.Int64 // of the writer, in nanoseconds
	stop := runInBackground(t, m, kv.ErrCompacted, map[string]func() error{
		"view": func() error { _, err := get(m.View(), "k3", 0); return err },
		"write": func() error {
			time.Sleep(time.Duration(pause.Load()))
			if i := m.Applied() + 1; i%50 == 0 {
				m.Command(i, 2, 0, entryOf(t, 2, i, KindCompact, &pb.CompactionRequest{Revision: m.View().KV.Rev() - 20}))
				m.Publish()
			} else {
				putLargeValues(t, m, "k", i, i)
			}
			return nil
		},
	})

	// Complete twelve defragmentations. Whenever the writer outruns one, slow the writer down and retry.
	for done, tries := 0, 0; done < 12 && !t.Failed(); tries++ {
		old, err := defragment(m, func() {})
		switch {
		case errors.Is(err, ErrOutrun) && tries < 100:
			pause.Store(max(10_000, 2*pause.Load())) // whether the writer wins is up to the machine
			continue
		case err == nil:
			err = old.Close()
		}
		if err != nil {
			t.Error(err)
		}
		done++
	}

	stop()
	assertConsistent(t, m)
}

// A crash at any point leaves one complete file, and the log continues from there.
func TestDefragment_crashAnywhere(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "db")
	m := openMachine(t, path)
	m.defrag.bytes = 20 * largeValueSize
	putLargeValues(t, m, "k", 1, 300)
	commit(t, m)
	compact(t, m)

	type point struct {
		name, dir string
		synced    uint64 // index acknowledged as being in the state file
	}
	var points []point
	prevDir := "" // directory as of the point before

	// After each step, copy the files in the states in which a crash there could leave them.
	m.afterStep = func(step string) {
		index, _ := m.Synced().Position()
		save := func(name string, change func(dir string) error) string {
			dir := t.TempDir()
			for _, suffix := range []string{"", defragSuffix} {
				raw, err := os.ReadFile(path + suffix)
				if err == nil {
					err = os.WriteFile(filepath.Join(dir, "db"+suffix), raw, 0o600)
				}
				if err != nil && !errors.Is(err, os.ErrNotExist) {
					t.Fatal(err)
				}
			}
			if err := change(dir); err != nil {
				t.Fatal(err)
			}
			points = append(points, point{fmt.Sprintf("%02d %s%s", len(points), step, name), dir, index})
			return dir
		}

		currentDir := save("", func(string) error { return nil })
		switch step {
		case "switched":
		case "new file renamed": // and the directory not synced: the old file may come back
			save(", undone", func(dir string) error {
				raw, err := os.ReadFile(filepath.Join(prevDir, "db"))
				return errors.Join(err, os.WriteFile(filepath.Join(dir, "db"), raw, 0o600))
			})
		default:
			for _, size := range []int64{0, 100, 5000} {
				save(fmt.Sprintf(", cut to %d", size), func(dir string) error { return os.Truncate(filepath.Join(dir, "db"+defragSuffix), size) })
			}
			save(", missing", func(dir string) error { return os.Remove(filepath.Join(dir, "db"+defragSuffix)) })
		}
		prevDir = currentDir
	}

	mustDefragment(t, m, func() {
		putLargeValues(t, m, "k", m.Applied()+1, m.Applied()+3)
		commit(t, m)
		putLargeValues(t, m, "k", m.Applied()+1, m.Applied()+1) // applied, and not committed
	})
	m.afterStep = nil

	want := hashOf(t, m)
	last := m.Applied()
	closeMachine(t, m)
	if len(points) < 12 {
		t.Fatalf("%d points", len(points))
	}

	for _, p := range points {
		t.Run(p.name, func(t *testing.T) {
			m := openMachine(t, filepath.Join(p.dir, "db"))
			defer closeMachine(t, m)
			index, _ := m.Synced().Position()
			if index < p.synced {
				t.Fatalf("it is at index %d, and was at %d", index, p.synced)
			}

			putLargeValues(t, m, "k", index+1, last)
			if got := hashOf(t, m); got != want {
				t.Fatalf("got %s\nwant %s", got, want)
			}
			mustDefragment(t, m, func() {})
			assertConsistent(t, m)
		})
	}
}

// If a disk fails during a defragmentation, only the copy is lost.
func TestDefragment_diskFull(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer closeMachine(t, m)
	putLargeValues(t, m, "k", 1, 300)
	commit(t, m)
	want := hashOf(t, m)

	d, err := m.Defragment()
	if err != nil {
		t.Fatal(err)
	}
	d.dst.MaxSize = 300 << 10
	for more := true; more && err == nil; {
		_, more, err = d.Step()
	}
	if err == nil {
		t.Fatal("the disk was not full")
	}
	t.Log(err)

	if err := d.Abort(); err != nil {
		t.Fatal(err)
	}
	if got := hashOf(t, m); got != want {
		t.Errorf("the state is %s", got)
	}
	assertConsistent(t, m)

	mustDefragment(t, m, func() {})
	assertConsistent(t, m)
}
