package logging

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestFile_continuesAtItsName(t *testing.T) {
	name := filepath.Join(t.TempDir(), "audit.log")
	f, err := OpenFile(name, Rotation{MaxSize: 1})
	testkit.Must(t, err)
	defer f.Close()

	expectWrite := func(line, path, want string) {
		t.Helper()
		_, err := f.Write([]byte(line))
		testkit.Must(t, err)
		if got, _ := os.ReadFile(path); string(got) != want {
			t.Fatalf("%s has %q, want %q", path, got, want)
		}
	}

	testkit.Must(t, os.Remove(name))
	expectWrite("deleted\n", name, "deleted\n")

	testkit.Must(t, os.Rename(name, name+".1"))
	testkit.Must(t, os.WriteFile(name, nil, 0o600))
	expectWrite("replaced\n", name, "replaced\n")

	// If no new file can be opened, the renamed one serves until it is deleted.
	testkit.Must(t, os.Rename(name, name+".2"))
	testkit.Must(t, os.Mkdir(name, 0o700))
	expectWrite("blocked\n", name+".2", "replaced\nblocked\n")

	testkit.Must(t, os.Remove(name+".2"))
	if n, err := f.Write([]byte("lost\n")); n != 0 || err == nil {
		t.Errorf("a write to a deleted file returned %d, %v", n, err)
	}
}

// A share that has failed leaves a descriptor on which every call fails.
func TestFiles_resumeAfterARemount(t *testing.T) {
	for kind, open := range map[string]func(name string) (io.WriteCloser, *os.File){
		"audit log": func(name string) (io.WriteCloser, *os.File) {
			f, err := OpenFile(name, Rotation{MaxSize: 1})
			testkit.Must(t, err)
			return f, f.f.file
		},
		"output": func(name string) (io.WriteCloser, *os.File) {
			f := &outputFile{name: name}
			testkit.Must(t, f.open())
			return f, f.current()
		},
		"rotated output": func(name string) (io.WriteCloser, *os.File) {
			f := &outputFile{name: name, rotation: &Rotation{MaxSize: 1}}
			testkit.Must(t, f.open())
			return f, f.current()
		},
	} {
		name := filepath.Join(t.TempDir(), "log")
		unmounted := filepath.Join(t.TempDir(), "log")
		f, descriptor := open(name)
		defer f.Close()
		_, err := f.Write([]byte("before\n"))
		testkit.Must(t, err)

		testkit.Must(t, descriptor.Close())
		testkit.Must(t, os.Rename(name, unmounted))
		if _, err := f.Write([]byte("hidden\n")); err == nil {
			t.Errorf("%s: a write succeeded while the share was unmounted", kind)
		}

		testkit.Must(t, os.Rename(unmounted, name))
		_, err = f.Write([]byte("after\n"))
		if got, _ := os.ReadFile(name); err != nil || string(got) != "before\nafter\n" {
			t.Errorf("%s: after the mount, the file has %q: %v", kind, got, err)
		}
	}
}
