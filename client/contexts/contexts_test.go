package contexts

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSave_refuses(t *testing.T) {
	s := Store{t.TempDir()}
	endpoints := []string{"a:1"}
	for _, c := range []Context{
		{Name: "../x", Endpoints: endpoints}, {Name: "", Endpoints: endpoints}, {Name: "x"},
		{Name: "x", Endpoints: endpoints, User: "alice:hunter2"}, {Name: "x", Endpoints: []string{"https://alice:hunter2@a:1"}},
	} {
		if err := s.Save(c); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Save(%+v) = %v", c, err)
		}
	}
	if files, _ := os.ReadDir(s.Dir); len(files) > 0 {
		t.Errorf("files were written: %v", files)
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

func TestGet_afterTheStoreHasMoved(t *testing.T) {
	for _, c := range []struct {
		name           string
		released, kept bool // released: version 0.3.0 wrote the file; kept: the old store still exists
	}{{"moved", false, false}, {"copied", false, true}, {"0.3.0 moved", true, false}, {"0.3.0 copied", true, true}} {
		old := Store{t.TempDir()}
		moved := Store{t.TempDir()}
		outside := filepath.Join(t.TempDir(), "ca.pem")

		key := filepath.Join("contexts", "a", "key.pem")
		saved := Context{Name: "a", DiscoverySRV: "x", CACert: outside, Key: filepath.Join(old.Dir, key)}
		err := errors.Join(old.Save(saved), os.WriteFile(saved.Key, nil, 0o600))
		file := filepath.Join(old.Dir, "contexts", "a", settingsFile)
		if text, _ := os.ReadFile(file); !strings.Contains(string(text), saved.Key) {
			t.Errorf("version 0.3.0 needs absolute paths: %s", text)
		}

		if c.released {
			text, _ := json.Marshal(saved)
			err = errors.Join(err, os.WriteFile(file, text, 0o600))
		}
		if err = errors.Join(err, os.CopyFS(moved.Dir, os.DirFS(old.Dir))); !c.kept {
			err = errors.Join(err, os.RemoveAll(old.Dir))
		}

		got, getErr := moved.Get("a")
		if err := errors.Join(err, getErr); err != nil || got.Key != filepath.Join(moved.Dir, key) || got.CACert != outside {
			t.Errorf("%s: %+v, %v", c.name, got, err)
		}
	}
}

// A path into another user's store is not rewritten as if the store had moved.
func TestGet_keepsPathsIntoAnotherStore(t *testing.T) {
	s := Store{t.TempDir()}
	foreignKey := filepath.Join(t.TempDir(), "contexts", "a", "key.pem")
	err := errors.Join(s.Save(Context{Name: "a", DiscoverySRV: "x", Key: foreignKey}), os.WriteFile(filepath.Join(s.Dir, "contexts", "a", "key.pem"), nil, 0o600))
	if got, getErr := s.Get("a"); errors.Join(err, getErr) != nil || got.Key != foreignKey {
		t.Errorf("%+v, %v, %v", got, err, getErr)
	}
}
