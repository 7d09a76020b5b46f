package durable

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// dirtyFile counts the bytes that wait for a sync.
type dirtyFile struct {
	dirty, mostDirty, syncs int
	syncErr                 error
}

func (f *dirtyFile) Write(p []byte) (int, error) {
	f.dirty += len(p)
	f.mostDirty = max(f.mostDirty, f.dirty)
	return len(p), nil
}

func (f *dirtyFile) Sync() error {
	f.dirty = 0
	f.syncs++
	return f.syncErr
}

func TestSyncAsWritten(t *testing.T) {
	f := &dirtyFile{}
	w := SyncAsWritten(f)
	for range 40 {
		if _, err := w.Write(make([]byte, unsyncedLimit/4)); err != nil {
			t.Fatal(err)
		}
	}
	if f.mostDirty != unsyncedLimit || f.syncs != 10 {
		t.Errorf("up to %d bytes have waited for one of %d syncs", f.mostDirty, f.syncs)
	}

	f.syncErr = errors.New("the disk has failed")
	if _, err := w.Write(make([]byte, unsyncedLimit)); !errors.Is(err, f.syncErr) {
		t.Errorf("a failed sync gives %v", err)
	}
}

func TestRemoveGradually(t *testing.T) {
	const size = 3*freeStep + 1
	for _, linked := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "large")
		f, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()

		want := int64(1) // the rest is freed when the file is closed
		err = f.Truncate(size)
		if linked {
			want = size
			err = errors.Join(err, os.Link(path, path+".kept"))
		}
		if err := errors.Join(err, RemoveGradually(path)); err != nil {
			t.Fatal(err)
		}

		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the name is still there: %v", err)
		}
		if info, err := f.Stat(); err != nil || info.Size() != want {
			t.Errorf("with another name: %v; the file is left with %v, %v; want %d bytes", linked, info.Size(), err, want)
		}
	}
}
