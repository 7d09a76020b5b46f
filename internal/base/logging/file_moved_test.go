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

// kindsOfLog open a log, and also return its descriptor. A test closes that to imitate a share that has failed.
var kindsOfLog = map[string]func(t *testing.T, name string) (io.WriteCloser, *os.File){
	"audit log": func(t *testing.T, name string) (io.WriteCloser, *os.File) {
		f, err := OpenFile(name, Rotation{MaxSize: 1})
		testkit.Must(t, err)
		awaitFirstCleanup(t, f.f)
		return f, f.f.file
	},
	"output": func(t *testing.T, name string) (io.WriteCloser, *os.File) {
		f := &outputFile{name: name}
		testkit.Must(t, f.open())
		return f, f.current()
	},
	"rotated output": func(t *testing.T, name string) (io.WriteCloser, *os.File) {
		f := &outputFile{name: name, rotation: &Rotation{MaxSize: 1}}
		testkit.Must(t, f.open())
		rotating, _ := f.out.(*rotatingFile)
		awaitFirstCleanup(t, rotating)
		return f, f.current()
	},
}

// awaitFirstCleanup waits until a new file has listed its directory. A later write would report a failure of that.
func awaitFirstCleanup(t *testing.T, f *rotatingFile) {
	t.Helper()
	testkit.Until(t, "the first cleanup", func() bool { return f.cleanupErr.Load() != nil })
}

func TestFiles_resumeAfterARemount(t *testing.T) {
	for kind, open := range kindsOfLog {
		dir := t.TempDir()
		name := filepath.Join(dir, "log")
		unmounted := filepath.Join(t.TempDir(), "share")
		f, descriptor := open(t, name)
		defer f.Close()
		_, err := f.Write([]byte("before\n"))
		testkit.Must(t, err)

		testkit.Must(t, descriptor.Close())
		testkit.Must(t, os.Rename(dir, unmounted))
		if _, err := f.Write([]byte("hidden\n")); err == nil {
			t.Errorf("%s: a write succeeded while the share was unmounted", kind)
		}

		testkit.Must(t, os.Rename(unmounted, dir))
		_, err = f.Write([]byte("after\n"))
		if got, _ := os.ReadFile(name); err != nil || string(got) != "before\nafter\n" {
			t.Errorf("%s: after the mount, the file has %q: %v", kind, got, err)
		}
	}
}

func TestFile_continuesALineAfterARemount(t *testing.T) {
	for deleted, want := range map[bool]string{false: "first\nsecond\n", true: "second\n"} {
		name := filepath.Join(t.TempDir(), "audit.log")
		f, err := OpenFile(name, Rotation{MaxSize: 1})
		testkit.Must(t, err)
		defer f.Close()
		_, err = f.Write([]byte("fir"))
		testkit.Must(t, err)

		testkit.Must(t, f.f.file.Close())
		if deleted {
			testkit.Must(t, os.Remove(name))
		}

		const rest = "st\nsecond\n"
		n, err := f.Append([]byte(rest))
		if got, _ := os.ReadFile(name); n != len(rest) || err != nil || string(got) != want {
			t.Errorf("Append returned %d, %v, and the file has %q, want %q", n, err, got, want)
		}
	}
}
