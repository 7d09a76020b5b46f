package datadir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// dirOfMode creates a directory with a mode, regardless of the umask.
func dirOfMode(t *testing.T, mode os.FileMode) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Chmod(dir, mode); err != nil {
		t.Fatal(err)
	}
	return dir
}

// A directory to which every user can write is refused if another user has prepared a member's
// files in it. Its mode stays, so that the next start is refused too.
func TestDataDir_preparedByAnotherUser(t *testing.T) {
	for _, c := range []struct {
		flag    string
		create  func(path string) error
		refused bool
	}{
		{"--data-dir", func(path string) error { return os.Mkdir(path, 0o700) }, true},
		{"--data-dir", func(path string) error { return os.Symlink("elsewhere", path) }, true},
		{"--data-dir", func(path string) error { return os.WriteFile(path, nil, 0o600) }, false},
		{"--wal-dir", func(path string) error { return os.WriteFile(path, nil, 0o600) }, true},
	} {
		worldWritable := dirOfMode(t, 0o777)
		path := worldWritable
		wal := ""
		if c.flag == "--wal-dir" {
			path = t.TempDir()
			wal = worldWritable
		}

		entry := filepath.Join(worldWritable, "entry")
		if err := c.create(entry); err != nil {
			t.Fatal(err)
		}

		if err := CheckOwners(path, wal, os.Geteuid()); err != nil {
			t.Errorf("%s with the member's own files: %v", c.flag, err)
		}

		err := CheckOwners(path, wal, os.Geteuid()+1)
		if os.Geteuid() == 0 { // root's files are trusted, but root can create those of another user
			if err := os.Lchown(entry, 12345, -1); err != nil {
				t.Fatal(err)
			}
			Protect(path, wal, func(string) {})
			var d *Dir
			if d, err = Open(path, wal); err == nil {
				_ = d.Close()
			}
		}
		if (err != nil) != c.refused || (err != nil && !strings.Contains(err.Error(), c.flag)) {
			t.Errorf("%s: %v, want refused: %t", c.flag, err, c.refused)
		}
	}
}

// CVE-2020-15113: a member warns about a world-writable directory, and removes that permission unless the directory
// is sticky. The directories that it creates have mode 0700.
func TestCVE202015113_modesOfDirectories(t *testing.T) {
	for mode, want := range map[os.FileMode]os.FileMode{0o777: 0o775, 0o777 | os.ModeSticky: 0o777 | os.ModeSticky} {
		path := dirOfMode(t, mode)
		wal := dirOfMode(t, mode)
		var warnings []string
		Protect(path, wal, func(text string) { warnings = append(warnings, text) })
		d, err := Open(path, wal)
		if err != nil {
			t.Fatal(err)
		}
		_ = d.Close()

		for i, dir := range []string{path, wal} {
			info, err := os.Stat(dir)
			if err != nil || info.Mode() != want|os.ModeDir || len(warnings) != 2 || !strings.Contains(warnings[i], dir) {
				t.Errorf("mode %v became %v, %v; warnings %q", mode, info.Mode(), err, warnings)
			}
		}
	}

	fresh := filepath.Join(t.TempDir(), "a", "b")
	d, err := Open(fresh, "")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()

	for _, path := range []string{fresh, filepath.Dir(fresh)} {
		info, err := os.Stat(path)
		if err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("%s has mode %v, %v", path, info.Mode(), err)
		}
	}
}
