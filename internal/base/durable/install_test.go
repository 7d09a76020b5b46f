package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// CreateFile also works on file systems without hard links, and without renaming that does not
// replace. It never replaces another file.
func TestInstall_withoutHardLinks(t *testing.T) {
	refuse := func(from, to string) error {
		return &os.LinkError{Op: "link", Old: from, New: to, Err: syscall.EPERM}
	}

	for name, rename := range map[string]func(string, string) error{"rename": renameNoReplace, "neither": refuse} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "f")
			for i, want := range []error{nil, fs.ErrExist} {
				tmp, err := writeTemp(path, []byte{byte('1' + i)}, 0o600)
				if err != nil {
					t.Fatal(err)
				}
				if err := install(tmp, path, refuse, rename); !errors.Is(err, want) {
					t.Fatalf("install %d: %v, want %v", i+1, err, want)
				}
				if want != nil {
					_ = os.Remove(tmp)
				}

				if got, err := os.ReadFile(path); err != nil || string(got) != "1" {
					t.Fatalf("content %q, %v", got, err)
				}
				assertOnlyFile(t, path)
			}
		})
	}
}
