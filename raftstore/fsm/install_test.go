package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
)

// largeValueSize is more than a view keeps of a value in memory.
const largeValueSize = 8 << 10

// putLargeValues applies puts of large values, an entry each, and publishes them.
func putLargeValues(t *testing.T, m *Machine, name string, from, to uint64) {
	t.Helper()
	for i := from; i <= to; i++ {
		if i == 1 {
			m.Configure(1, 1, members(1, 2, 3))
			continue
		}
		m.Command(i, 2, 0, entryOf(t, 2, i, KindPut, &pb.PutRequest{
			Key: fmt.Appendf(nil, "%s%d", name, i%7), Value: bytes.Repeat([]byte{byte(i)}, largeValueSize),
		}))
	}
	m.Publish()
}

func commit(t *testing.T, m *Machine) {
	t.Helper()
	if err := m.Commit(); err != nil {
		t.Fatal(err)
	}
}

// writeSnapshot writes a snapshot of a machine to a file.
func writeSnapshot(t *testing.T, m *Machine, path string) {
	t.Helper()
	s, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}

	n, err := s.WriteTo(f)
	if err != nil || n != s.Size() {
		t.Fatalf("wrote %d bytes of %d: %v", n, s.Size(), err)
	}
	if info, err := f.Stat(); err != nil || info.Size() != n {
		t.Fatalf("the file has %v, %v", info, err)
	}

	for range 2 {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

func closeMachine(t *testing.T, m *Machine) {
	t.Helper()
	if err := m.Close(); err != nil {
		t.Error(err)
	}
}

// get reads a key from a view, at a revision if that is not 0.
func get(v *View, key string, revision int64) ([]byte, error) {
	resp, err := v.KV.Range(&pb.RangeRequest{Key: []byte(key), Revision: revision})
	if err != nil || len(resp.Kvs) == 0 {
		return nil, err
	}
	return resp.Kvs[0].Value, nil
}

// A state file from another member replaces the one in use, and all operations continue with it.
// No change of the old state gets into it, neither written nor queued.
func TestInstall_replacesEverything(t *testing.T) {
	dir := t.TempDir()
	sender := openMachine(t, filepath.Join(dir, "sender"))
	defer closeMachine(t, sender)
	putLargeValues(t, sender, "k", 1, 50)
	commit(t, sender)
	want := hashOf(t, sender)
	path := filepath.Join(dir, "db")
	writeSnapshot(t, sender, path+".part")

	m := openMachine(t, path)
	sink := &recorder{}
	m.SetSink(sink)
	putLargeValues(t, m, "old", 1, 20)
	commit(t, m)

	p, err := m.Prepare(path + ".part")
	if err != nil {
		t.Fatal(err)
	}
	if index, term := p.Position(); index != 50 || term != 2 {
		t.Fatalf("prepared index %d of term %d", index, term)
	}
	if index, conf := p.Membership(); index != 1 || len(conf.Servers) != 3 {
		t.Fatalf("prepared membership %v at %d", conf, index)
	}

	putLargeValues(t, m, "old", 21, 30) // queued when the other state comes
	before := m.View()
	if err := os.Rename(path+".part", path); err != nil {
		t.Fatal(err)
	}

	drain := p.Install()
	if got := hashOf(t, m); got != want {
		t.Fatalf("installed\n%s, want\n%s", got, want)
	}
	if index, _ := m.Synced().Position(); index != 50 || m.Backlog() != 0 {
		t.Fatalf("synced to %d, %d bytes queued", index, m.Backlog())
	}
	if len(sink.installed) != 1 || sink.installed[0] != m.View() {
		t.Fatalf("the sink was told of %d installs", len(sink.installed))
	}

	if v, err := get(before, "old4", 11); err != nil || len(v) != largeValueSize || v[0] != 11 {
		t.Fatalf("the old view before drain: %d bytes, %v", len(v), err)
	}
	if err := drain(); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"old6", "old1"} {
		if _, err := get(before, key, 18); !errors.Is(err, kv.ErrClosed) {
			t.Fatalf("the old view after drain: %v", err)
		}
	}

	commit(t, m)
	putLargeValues(t, m, "k", 51, 60)
	putLargeValues(t, sender, "k", 51, 60)
	commit(t, m)
	want = hashOf(t, sender)
	writeSnapshot(t, m, filepath.Join(dir, "again"))
	closeMachine(t, m)

	for _, path := range []string{path, filepath.Join(dir, "again")} {
		m := openMachine(t, path)
		if got := hashOf(t, m); got != want {
			t.Errorf("%s holds\n%s, want\n%s", path, got, want)
		}
		if err := m.file.Load().db.Load().View(m.file.Load().keys.Check); err != nil {
			t.Error(err)
		}
		closeMachine(t, m)
	}
}

// A commit that began before an install belongs to the replaced file. It changes neither the
// content nor the position of the new one.
func TestInstall_commitUnderWay(t *testing.T) {
	dir := t.TempDir()
	sender := openMachine(t, filepath.Join(dir, "sender"))
	defer closeMachine(t, sender)
	putLargeValues(t, sender, "k", 1, 50)
	commit(t, sender)

	m := openMachine(t, filepath.Join(dir, "db"))
	defer closeMachine(t, m)
	putLargeValues(t, m, "old", 1, 99)

	old := m.file.Load()
	tx, err := old.db.Load().Begin(true) // holds the commit up
	if err != nil {
		t.Fatal(err)
	}

	writeSnapshot(t, sender, filepath.Join(dir, "part"))
	p, err := m.Prepare(filepath.Join(dir, "part"))
	if err != nil {
		t.Fatal(err)
	}

	committed := make(chan error)
	go func() { committed <- m.Commit() }()
	for n, _ := old.queue.size(); n != 0; n, _ = old.queue.size() { // until the commit took its change sets
		if err := m.file.Load().db.Load().View(m.file.Load().keys.Check); err == nil {
			t.Fatal("nothing was pending")
		}
	}

	drain := p.Install()
	drained := make(chan error)
	go func() { drained <- drain() }()
	if err := tx.Rollback(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(<-committed, <-drained); err != nil {
		t.Fatal(err)
	}

	if index, _ := m.Synced().Position(); index != 50 || hashOf(t, m) != hashOf(t, sender) {
		t.Fatalf("synced to %d, holds %s", index, hashOf(t, m))
	}
}

// installFrom replaces the state at path by that of another member.
func installFrom(t *testing.T, m, sender *Machine, path string) {
	t.Helper()
	writeSnapshot(t, sender, path+".part")
	p, err := m.Prepare(path + ".part")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".part", path); err != nil {
		t.Fatal(err)
	}
	if err := p.Install()(); err != nil {
		t.Fatal(err)
	}
}

// runInBackground repeats a member's operations on its state, and those in extra, until it is stopped. Any
// error except allowed fails the test.
func runInBackground(t *testing.T, m *Machine, allowed error, extra map[string]func() error) (stop func()) {
	t.Helper()
	operations := map[string]func() error{
		"commit":   m.Commit,
		"prune":    func() error { m.Prune(); m.Pending(); m.Backlog(); return nil },
		"hash":     func() error { _, err := m.HashKV(0); return err },
		"size":     func() error { _, _, err := m.Size(); return err },
		"position": func() error { m.Synced().Position(); m.CompactedOnDisk(); return nil },
		"snapshot": func() error {
			s, err := m.Snapshot()
			if err == nil {
				_, err = s.WriteTo(bytes.NewBuffer(nil))
				err = errors.Join(err, s.Close())
			}
			if errors.Is(err, ErrBackupEnded) {
				err = nil // the leader asks again
			}
			return err
		},
	}
	maps.Copy(operations, extra)

	quit := make(chan struct{})
	var work sync.WaitGroup
	for name, operation := range operations {
		work.Go(func() {
			for {
				if err := operation(); err != nil && !errors.Is(err, allowed) {
					t.Errorf("%s: %v", name, err)
					return
				}
				select {
				case <-quit:
					return
				case <-time.After(100 * time.Microsecond): // leave CPU time for the operation under test
				}
			}
		})
	}

	return func() {
		close(quit)
		work.Wait()
	}
}

// All other operations of a member may run during installs.
func TestInstall_concurrentOperations(t *testing.T) {
	dir := t.TempDir()
	sender := openMachine(t, filepath.Join(dir, "sender"))
	defer closeMachine(t, sender)

	path := filepath.Join(dir, "db")
	m := openMachine(t, path)
	putLargeValues(t, m, "k", 1, 2)
	commit(t, m)

	stop := runInBackground(t, m, nil, map[string]func() error{
		"view": func() error {
			_, err := get(m.View(), "k3", 0)
			if errors.Is(err, kv.ErrClosed) {
				err = nil // member takes the next view
			}
			return err
		},
	})

	next := uint64(1)
	for range 15 {
		putLargeValues(t, sender, "k", next, next+20)
		next += 21
		putLargeValues(t, m, "k", m.Applied()+1, next-5) // falls behind a little
		commit(t, sender)
		installFrom(t, m, sender, path)
	}
	stop()

	if got, want := hashOf(t, m), hashOf(t, sender); got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	closeMachine(t, m)
}

// Prepare refuses a file that is not a member's state file, and leaves no trace of it.
func TestPrepare_refuses(t *testing.T) {
	dir := t.TempDir()
	m := openMachine(t, filepath.Join(dir, "db"))
	defer closeMachine(t, m)
	putLargeValues(t, m, "k", 1, 9)
	commit(t, m)
	want := hashOf(t, m)

	fresh := openMachine(t, filepath.Join(dir, "fresh"))
	closeMachine(t, fresh)
	for name, content := range map[string][]byte{"empty": {}, "garbage": bytes.Repeat([]byte("garbage"), 10000)} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for _, name := range []string{"missing", "empty", "garbage", "fresh"} {
		if p, err := m.Prepare(filepath.Join(dir, name)); err == nil {
			t.Errorf("%s was prepared: %v", name, p)
		} else {
			t.Log(err)
		}
	}

	if _, err := os.Stat(filepath.Join(dir, "missing")); !errors.Is(err, os.ErrNotExist) {
		t.Error("a file was created")
	}
	if got := hashOf(t, m); got != want {
		t.Error("the state changed")
	}
}

// A prepared file that is closed instead of installed changes nothing.
func TestPrepare_close(t *testing.T) {
	dir := t.TempDir()
	m := openMachine(t, filepath.Join(dir, "db"))
	defer closeMachine(t, m)
	putLargeValues(t, m, "k", 1, 9)
	commit(t, m)
	writeSnapshot(t, m, filepath.Join(dir, "part"))
	putLargeValues(t, m, "k", 10, 20)
	want := hashOf(t, m)

	p, err := m.Prepare(filepath.Join(dir, "part"))
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}

	commit(t, m)
	if got := hashOf(t, m); got != want {
		t.Error("the state changed")
	}
}
