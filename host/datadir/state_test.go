package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The log in --wal-dir belongs to the original, and would add later writes to a copy of the data directory.
func TestLogAhead_externalLog(t *testing.T) {
	d := At(t.TempDir(), "")
	renamed := filepath.Join(d.Path, "member.old")
	link := filepath.Join(t.TempDir(), "link")
	state := filepath.Join(renamed, "snap", "db")
	if err := errors.Join(os.MkdirAll(filepath.Dir(d.StatePath()), 0o700), os.WriteFile(d.StatePath(), nil, 0o600),
		d.Save(Identity{WALDir: t.TempDir()}), os.Rename(d.memberPath(), renamed), os.Symlink(state, link)); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{state, link} {
		if _, err := LogAhead(path); err == nil || !strings.Contains(err.Error(), "ran with --wal-dir") {
			t.Errorf("%s: %v", path, err)
		}
	}
}
