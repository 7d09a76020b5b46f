package fsm

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
)

// newestMeta returns the meta page that bbolt will use.
func newestMeta(t *testing.T, path string) boltfile.Meta {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	m, err := boltfile.NewestMeta(f)
	must(t, err)
	return m
}

// checkFreelist runs bbolt's check of the free pages against those in use.
func checkFreelist(t *testing.T, db *bbolt.DB) {
	t.Helper()
	err := db.View(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		return nil
	})
	must(t, err)
}

// The file gets its list of free pages before bbolt opens it, so that bbolt does not search for
// them. Commits continue with that list and drop it.
func TestOpen_freelist(t *testing.T) {
	path := fileWithAllPageKinds(t)
	if newestMeta(t, path).Freelist != boltfile.NoFreelist {
		t.Fatal("the file had a list of free pages before")
	}

	m := openMachine(t, path)
	if newestMeta(t, path).Freelist == boltfile.NoFreelist {
		t.Error("the file was opened without a list of free pages")
	}
	checkFreelist(t, m.file.Load().db.Load())

	before, err := dumpState(m)
	must(t, err)
	for range 3 {
		at, term := m.Synced().Position()
		m.Command(at+1, term, 0, entryOf(t, term, at+1, KindPut, put("more", strings.Repeat("x", 50_000))))
		m.Publish()
		commit(t, m)
		checkFreelist(t, m.file.Load().db.Load())
	}

	if newestMeta(t, path).Freelist != boltfile.NoFreelist {
		t.Error("a commit wrote a list of free pages")
	}
	if after, err := dumpState(m); err != nil || after == before {
		t.Errorf("nothing was written (%v)", err)
	}
	closeMachine(t, m)
}

// A crash may lose the end of what boltfile.Check wrote: the meta page, or the list too. The file then
// opens as it was. Files whose free pages lie apart, and those without any, get the list at their
// end.
func TestStoreFreelist_crash(t *testing.T) {
	source := fileWithAllPageKinds(t)
	good, err := os.ReadFile(source)
	must(t, err)
	old := newestMeta(t, source)

	for _, written := range []string{"nothing", "the list", "a part of the meta page"} {
		path := filepath.Join(t.TempDir(), "db")
		must(t, os.WriteFile(path, good, 0o600))
		if _, err := checkFile(path, boltfile.CheckOptions{Write: true}); err != nil {
			t.Fatal(err)
		}

		m := newestMeta(t, path)
		if m.Txn != old.Txn+boltfile.FreelistTxStep || m.Root != old.Root {
			t.Fatalf("%d follows %d, of the root %d after %d", m.Txn, old.Txn, m.Root, old.Root)
		}

		content, err := os.ReadFile(path)
		must(t, err)
		// Undo the writes that the crash lost. The meta record has 64 bytes after the page header.
		slot := int(m.Txn%2) * int(m.PageSize)
		end := slot + boltfile.HeaderSize + 64
		torn := slot + boltfile.HeaderSize + 36
		switch written {
		case "nothing":
			content = good
		case "the list":
			copy(content[slot:end], good[slot:])
		default:
			copy(content[torn:end], good[torn:])
		}
		must(t, os.WriteFile(path, content, 0o600))

		opened := openMachine(t, path)
		checkFreelist(t, opened.file.Load().db.Load())
		closeMachine(t, opened)
	}
}
