package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// An indexed is a state file whose index was saved after some of its writes.
type indexed struct {
	t    *testing.T
	path string
	m    *Machine
	at   uint64 // index of the last applied entry
	want string // content at the last close
}

func newIndexed(t *testing.T) *indexed {
	x := &indexed{t: t, path: filepath.Join(t.TempDir(), "db"), at: 1}
	x.m = openMachine(t, x.path)
	x.m.Configure(1, 1, members(1, 2, 3))
	x.write(300)
	x.save()
	x.write(20)
	x.apply(KindCompact, &pb.CompactionRequest{Revision: 310})
	x.write(1)
	x.close()
	return x
}

func (x *indexed) apply(parts ...any) {
	x.at++
	x.m.Command(x.at, 2, 0, entryOf(x.t, 2, x.at, parts...))
	x.m.Publish()
}

func (x *indexed) write(n int) {
	for range n {
		x.apply(KindPut, put(fmt.Sprintf("key-%d", x.at%100), fmt.Sprint("value of ", x.at)))
	}
	commit(x.t, x.m)
}

func (x *indexed) save() {
	x.t.Helper()
	if err := x.m.SaveIndex(77, func() error { return nil }); err != nil {
		x.t.Fatal(err)
	}
}

func (x *indexed) close() {
	x.t.Helper()
	var err error
	if x.want, err = dumpState(x.m); err != nil {
		x.t.Fatal(err)
	}
	closeMachine(x.t, x.m)
}

// reopenAndCount opens the file, compares the content and index with it, and returns how many records were
// read from the file.
func (x *indexed) reopenAndCount() int {
	x.t.Helper()
	x.m = openMachine(x.t, x.path)
	f := x.m.file.Load()
	read := f.keys.Loaded
	if err := f.db.Load().View(f.keys.Check); err != nil {
		x.t.Error(err)
	}
	if got, err := dumpState(x.m); err != nil || (x.want != "" && got != x.want) {
		x.t.Errorf("other content (%v):\n%s\nwant\n%s", err, got, x.want)
	}
	x.close()
	return read
}

const fewRecords = 30 // more than those after the saved index

// A start reads only the records that came after the saved index: again and again, and after a
// defragmentation.
func TestSaveIndex_starts(t *testing.T) {
	x := newIndexed(t)
	for range 3 {
		if n := x.reopenAndCount(); n > fewRecords {
			t.Errorf("%d records were read", n)
		}
	}

	x.m = openMachine(t, x.path)
	x.write(1)
	d, err := x.m.Defragment()
	if err != nil {
		t.Fatal(err)
	}
	for more := true; more; {
		if _, more, err = d.Step(); err != nil {
			t.Fatal(err)
		}
	}
	old, err := d.Finish()
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()

	x.close()
	if n := x.reopenAndCount(); n > fewRecords {
		t.Errorf("%d records were read after a defragmentation", n)
	}
}

// After a crash at any point of a defragmentation, the index fits the file that has the path.
func TestSaveIndex_defragmentationCrash(t *testing.T) {
	x := newIndexed(t)
	x.m = openMachine(t, x.path)

	crashed := map[string]string{}
	x.m.afterStep = func(step string) {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(filepath.Dir(x.path))); err != nil {
			t.Error(err)
		}
		crashed[step] = filepath.Join(dir, "db")
	}

	x.remove("key-3")
	mustDefragment(t, x.m, func() {})
	x.m.afterStep = nil
	x.close()

	if len(crashed) < 5 {
		t.Fatalf("only %d steps", len(crashed))
	}
	for step, path := range crashed {
		y := &indexed{t: t, path: path, want: x.want}
		if n := y.reopenAndCount(); n > fewRecords {
			t.Errorf("%d records were read after a crash with the %s", n, step)
		}
	}
}

// A saved index that is not of this very file is not used.
func TestSaveIndex_distrusted(t *testing.T) {
	for name, change := range map[string]func(*indexed){
		"missing": func(x *indexed) { os.Remove(x.path + indexSuffix) },
		"empty":   func(x *indexed) { os.Truncate(x.path+indexSuffix, 0) },
		"damaged": func(x *indexed) {
			b, _ := os.ReadFile(x.path + indexSuffix)
			b[len(b)/2] ^= 1
			os.WriteFile(x.path+indexSuffix, b, 0o600)
		},
		"written by another program": func(x *indexed) {
			db, err := bbolt.Open(x.path, 0o600, nil)
			if err != nil {
				x.t.Fatal(err)
			}
			err = db.Update(func(tx *bbolt.Tx) error {
				own := tx.Bucket(bucketConclave)
				return own.Put(keyFormat, bytes.Clone(own.Get(keyFormat)))
			})
			if err := errors.Join(err, db.Close()); err != nil {
				x.t.Fatal(err)
			}
		},
		"written and defragmented by another program": func(x *indexed) { x.rewrite() },
		"an older copy of itself": func(x *indexed) {
			old, _ := os.ReadFile(x.path + indexSuffix)

			x.m = openMachine(x.t, x.path)
			x.remove("key-3")
			x.close()
			os.WriteFile(x.path+indexSuffix, old, 0o600)
		},
		"of another member's file": func(x *indexed) {
			y := &indexed{t: x.t, path: filepath.Join(x.t.TempDir(), "db"), at: 1}
			y.m = openMachine(x.t, y.path)
			y.m.Configure(1, 1, members(1, 2, 3))
			y.write(400)
			if err := y.m.SaveIndex(78, func() error { return nil }); err != nil {
				x.t.Fatal(err)
			}

			y.close()
			if err := os.Rename(y.path, x.path); err != nil {
				x.t.Fatal(err)
			}
			x.want = y.want
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newIndexed(t)
			change(x)
			if n := x.reopenAndCount(); n < 100 {
				t.Errorf("only %d records were read", n)
			}
		})
	}
}

// An older copy of the file cannot be used with an index that was saved later.
func TestSaveIndex_newerThanFile(t *testing.T) {
	x := newIndexed(t)
	old, err := os.ReadFile(x.path)
	if err != nil {
		t.Fatal(err)
	}
	want := x.want

	x.m = openMachine(t, x.path)
	x.write(50)
	x.save()
	x.close()

	if err := os.WriteFile(x.path, old, 0o600); err != nil {
		t.Fatal(err)
	}
	x.want = want
	if n := x.reopenAndCount(); n < 100 {
		t.Errorf("only %d records were read", n)
	}
}

// rewrite does what a program does that does not know the index: it defragments the file, and removes a
// record. The new file comes to the same number of transactions as the old one had.
func (x *indexed) rewrite() {
	x.t.Helper()
	from, err := bbolt.Open(x.path, 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		x.t.Fatal(err)
	}
	to, err := bbolt.Open(x.path+".new", 0o600, &bbolt.Options{NoSync: true, NoFreelistSync: true})
	if err != nil {
		x.t.Fatal(err)
	}

	targetTxID := 0
	copyAll := func(old, tx *bbolt.Tx) error {
		targetTxID = old.ID()
		return old.ForEach(func(name []byte, b *bbolt.Bucket) error {
			copied, err := tx.CreateBucket(name)
			if err != nil {
				return err
			}
			return errors.Join(copied.SetSequence(b.Sequence()), b.ForEach(copied.Put))
		})
	}
	err = from.View(func(old *bbolt.Tx) error {
		return to.Update(func(tx *bbolt.Tx) error { return copyAll(old, tx) })
	})

	// Commit until the new file reaches the old one's transaction ID. The last commit deletes a record, and ends the loop.
	for err == nil && targetTxID > 0 {
		err = to.Update(func(tx *bbolt.Tx) error {
			at, err := loadPosition(tx)
			if at.index++; tx.ID() == targetTxID {
				targetTxID = 0
			}
			first, _ := tx.Bucket([]byte("key")).Cursor().First()
			if targetTxID == 0 {
				err = errors.Join(err, tx.Bucket([]byte("key")).Delete(first))
			}
			return errors.Join(err, at.write(tx))
		})
	}

	if err := errors.Join(err, from.Close(), to.Close(), os.Rename(x.path+".new", x.path)); err != nil {
		x.t.Fatal(err)
	}
	x.want = ""
}

// remove deletes a key, and then its history.
func (x *indexed) remove(key string) {
	x.apply(KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte(key)})
	x.write(1)
	x.apply(KindCompact, &pb.CompactionRequest{Revision: x.m.View().KV.Rev()})
	x.write(1)
}

// A crash may come after a commit has appended to the index, and before it has changed the state file. What
// the file then still has stays. Later commits do not overwrite what was appended, so the newer state file
// could come back, too.
func TestSaveIndex_crashBeforeCommit(t *testing.T) {
	x := newIndexed(t)
	before, err := os.ReadFile(x.path)
	if err != nil {
		t.Fatal(err)
	}

	states := map[string][]byte{x.want: before}
	for _, key := range []string{"key-3", "key-4"} {
		if err := os.WriteFile(x.path, before, 0o600); err != nil {
			t.Fatal(err)
		}
		x.m = openMachine(t, x.path)
		if due := x.m.IndexDue(); due != (len(states) > 1) {
			t.Errorf("with %d states before, a new index is due: %v", len(states), due)
		}

		x.at = x.m.Applied()
		x.remove(key)
		x.close()
		after, err := os.ReadFile(x.path)
		if err != nil {
			t.Fatal(err)
		}
		states[x.want] = after

		for want, content := range states {
			if err := os.WriteFile(x.path, content, 0o600); err != nil {
				t.Fatal(err)
			}
			x.want = want
			x.reopenAndCount()
		}
	}
}

// After a crash while an index is saved, the start uses the old one, or none at the moment when the new
// one has its path and the state file does not know it yet.
func TestSaveIndex_crash(t *testing.T) {
	x := newIndexed(t)
	x.m = openMachine(t, x.path)
	x.write(200)

	crashed := map[string]string{}
	x.m.afterStep = func(step string) {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(filepath.Dir(x.path))); err != nil {
			t.Error(err)
		}
		crashed[step] = filepath.Join(dir, "db")
	}

	x.save()
	x.m.afterStep = nil
	if _, err := os.Stat(x.path + indexSuffix + partSuffix); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the unfinished file is still there: %v", err)
	}
	x.close()

	for step, maxRecords := range map[string]int{"index written": 250, "index renamed": 1000} {
		y := &indexed{t: t, path: crashed[step], want: x.want}
		if n := y.reopenAndCount(); n < 200 || n > maxRecords {
			t.Errorf("%d records were read after a crash with the %s", n, step)
		}
	}
	if n := x.reopenAndCount(); n > 1 {
		t.Errorf("%d records were read with the new index", n)
	}
}

// Keys that are deleted after the index was saved do not come back when a compaction has removed
// their deletions too.
func TestSaveIndex_deletedAndCompacted(t *testing.T) {
	x := newIndexed(t)
	x.m = openMachine(t, x.path)
	x.apply(KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("key-2"), RangeEnd: []byte("key-3")})
	x.write(1)
	x.apply(KindCompact, &pb.CompactionRequest{Revision: x.m.View().KV.Rev()})
	x.write(1)
	x.close()
	if n := x.reopenAndCount(); n > fewRecords {
		t.Errorf("%d records were read", n)
	}
}

// A cluster that begins to copy another one gets records with older revisions than its index has. So the index
// is discarded, even one that is being saved.
func TestSaveIndex_copying(t *testing.T) {
	x := newIndexed(t)
	x.m = openMachine(t, x.path)
	f := x.m.file.Load()
	copying := []*changeSet{{following: &Following{Phase: conclavepb.FollowPhase_FOLLOW_PHASE_COPYING}}}

	f.setIndexSaving(true, maxPendingRemovals)
	f.index.appendRemovals(copying)
	if err := f.putIndex(x.m, 1, nil, 0); !errors.Is(err, ErrCopying) {
		t.Errorf("an index from before the copy: %v", err)
	}

	x.write(1)
	x.close()
	if n := x.reopenAndCount(); n < 100 {
		t.Errorf("only %d records were read", n)
	}
}

// An index that cannot be finished leaves nothing behind.
func TestSaveIndex_interrupted(t *testing.T) {
	x := newIndexed(t)
	x.m = openMachine(t, x.path)
	stop := errors.New("stop")
	if err := os.Mkdir(x.path+indexSuffix+partSuffix, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := x.m.SaveIndex(1, func() error { return stop }); err == nil {
		t.Error("saved to a path that is a directory")
	}

	x.save()
	x.close()
	if n := x.reopenAndCount(); n > 1 {
		t.Errorf("%d records were read", n)
	}
}
