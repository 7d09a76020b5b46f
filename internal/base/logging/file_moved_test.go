package logging

import (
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

// A share that is mounted again leaves a descriptor on which every call fails.
func TestFile_replacesADeadDescriptor(t *testing.T) {
	name := filepath.Join(t.TempDir(), "audit.log")
	f, err := OpenFile(name, Rotation{MaxSize: 1})
	testkit.Must(t, err)
	defer f.Close()
	_, err = f.Write([]byte("before\n"))
	testkit.Must(t, err)

	testkit.Must(t, f.f.file.Close())
	_, err = f.Write([]byte("after\n"))
	testkit.Must(t, err)

	if got, _ := os.ReadFile(name); string(got) != "before\nafter\n" {
		t.Errorf("the file has %q", got)
	}
}
