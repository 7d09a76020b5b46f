package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Only a directory that another process uses is refused with the advice to stop it.
func TestDataDir_lockFails(t *testing.T) {
	dir := t.TempDir()
	first, err := Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}

	const advice = "stop that process"
	if _, err := Open(dir, ""); err == nil || !strings.Contains(err.Error(), advice) {
		t.Errorf("a directory in use: %v", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}

	unlockable := t.TempDir()
	if err := os.Mkdir(filepath.Join(unlockable, ".lock"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(unlockable, ""); err == nil || strings.Contains(err.Error(), advice) {
		t.Errorf("a lock that cannot be opened: %v", err)
	}
}

// A host that rejoins removes the files of its former member. Other files beside the log
// stay.
func TestDataDir_emptiesItsOwnAlone(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "data")
	wal := filepath.Join(dir, "wal")
	d, err := Open(path, wal)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.lock.Unlock() })
	if err := d.Save(Identity{Name: "m1"}); err != nil {
		t.Fatal(err)
	}

	segment := filepath.Join(wal, "00000000000000000001-0000000000000000.wal")
	unrelatedFile := filepath.Join(wal, "backup.db")
	memberFiles := []string{segment, filepath.Join(wal, "log-meta"), d.StatePath(), d.ClaimsPath()}
	for _, name := range append(memberFiles, unrelatedFile) {
		if err := os.WriteFile(name, []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	if err := d.Wipe(); err != nil {
		t.Fatal(err)
	}

	for _, name := range append(memberFiles, d.identityPath()) {
		if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s is still there: %v", name, err)
		}
	}
	if _, err := os.Stat(unrelatedFile); err != nil {
		t.Error(err)
	}
}

// A refused start removes the files that it created, but nothing that a member may need.
func TestDataDir_discard(t *testing.T) {
	for name, c := range map[string]struct {
		file string // what was there, relative to the data directory
		wal  bool   // elsewhere
		gone bool
	}{
		"fresh":                   {gone: true},
		"fresh, log elsewhere":    {wal: true, gone: true},
		"with a log":              {file: "member/wal/segment"},
		"with a log elsewhere":    {file: "wal/segment", wal: true},
		"with a state, empty log": {file: "member/snap/db"},
	} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir()
			wal := ""
			if c.wal {
				wal = filepath.Join(path, "wal")
			}

			d, err := Open(path, wal)
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()

			if err := d.Save(Identity{Format: Format}); err != nil {
				t.Fatal(err)
			}
			if c.file != "" {
				if err := os.WriteFile(filepath.Join(path, c.file), []byte("x"), 0o600); err != nil {
					t.Fatal(err)
				}
			}

			d.Discard()
			_, err = os.Stat(d.identityPath())
			if c.gone != os.IsNotExist(err) {
				t.Fatalf("the identity: %v", err)
			}
			if c.file != "" {
				if _, err := os.Stat(filepath.Join(path, c.file)); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}
