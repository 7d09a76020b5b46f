package contexts

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSave_refuses(t *testing.T) {
	s, at := Store{t.TempDir()}, []string{"a:1"}
	for _, c := range []Context{
		{Name: "../x", Endpoints: at}, {Name: "", Endpoints: at}, {Name: "x"},
		{Name: "x", Endpoints: at, User: "alice:hunter2"}, {Name: "x", Endpoints: []string{"https://alice:hunter2@a:1"}},
	} {
		if err := s.Save(c); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Save(%+v) = %v", c, err)
		}
	}
	if left, _ := os.ReadDir(s.Dir); len(left) > 0 {
		t.Errorf("files were written: %v", left)
	}
}

func TestSave_deletesReplacedFiles(t *testing.T) {
	s := Store{t.TempDir()}
	dir := filepath.Join(s.Dir, "contexts", "a")
	old := Context{
		Name: "a", DiscoverySRV: "x", CACert: filepath.Join(dir, "kept"), Cert: filepath.Join(dir, "shared"),
		Key: filepath.Join(dir, "key"), KeyPassphraseFile: filepath.Join(s.Dir, "outside"),
	}
	err := errors.Join(s.Save(old), s.Save(Context{Name: "b", DiscoverySRV: "x", Cert: old.Cert}))
	for _, path := range old.files() {
		err = errors.Join(err, os.WriteFile(*path, nil, 0o600))
	}
	if err := errors.Join(err, s.Save(Context{Name: "a", DiscoverySRV: "x", CACert: old.CACert})); err != nil {
		t.Fatal(err)
	}
	for _, path := range old.files() {
		if want := *path != old.Key; exists(*path) != want {
			t.Errorf("%s exists: %t, want %t", *path, !want, want)
		}
	}
}

func TestRemove_keepsFilesOfOthers(t *testing.T) {
	s := Store{t.TempDir()}
	key := filepath.Join(s.Dir, "contexts", "a", "key.pem")
	err := errors.Join(s.Save(Context{Name: "a", DiscoverySRV: "x", Key: key}), s.Save(Context{Name: "b", DiscoverySRV: "x", Key: key}), s.Use("a"))
	if err != nil {
		t.Fatal(err)
	}
	if s.Remove("a") == nil {
		t.Fatal("removed a context whose key another one uses")
	}
	if err := errors.Join(s.Remove("b"), s.Remove("a")); err != nil {
		t.Fatal(err)
	}
	if current, err := s.Current(); current != "" || err != nil {
		t.Errorf("current context: %q, %v", current, err)
	}
}
