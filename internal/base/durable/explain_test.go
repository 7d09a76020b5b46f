package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestExplain_namesTheCause(t *testing.T) {
	dir := t.TempDir()
	readOnlyFile := filepath.Join(dir, "own")
	if err := os.WriteFile(readOnlyFile, nil, 0o400); err != nil {
		t.Fatal(err)
	}

	// A directory that a first start would create.
	missing := filepath.Join(dir, "a", "b")
	pathError := func(op, path string, errno syscall.Errno) error {
		return fmt.Errorf("open log: %w", &fs.PathError{Op: op, Path: path, Err: errno})
	}

	for _, c := range []struct {
		name string
		err  error
		want []string
	}{
		{"full", pathError("write", missing, syscall.ENOSPC), []string{"no space left", "the disk is full", dir, "bytes free", "free up space", "without deleting"}},
		{"full, no file named", fmt.Errorf("sync: %w", syscall.ENOSPC), []string{dir, "bytes free"}},
		{"read-only", pathError("open", missing, syscall.EROFS), []string{dir, "read-only", "remount it read-write"}},
		{"mode", pathError("open", readOnlyFile, syscall.EACCES), []string{readOnlyFile + " belongs to user", "mode 0400", "chmod u+w " + readOnlyFile}},
		{"disk", pathError("read", readOnlyFile, syscall.EIO), []string{"the disk of " + dir + " reports I/O errors"}},
	} {
		got := Explain(c.err, dir)
		for _, part := range c.want {
			if !strings.Contains(got.Error(), part) {
				t.Errorf("%s: %q does not say %q", c.name, got, part)
			}
		}
		if strings.Contains(got.Error(), "stop that process") || !errors.Is(got, errors.Unwrap(c.err)) {
			t.Errorf("%s: %q", c.name, got)
		}
		if reexplained := Explain(fmt.Errorf("more: %w", got), dir); reexplained.Error() != "more: "+got.Error() {
			t.Errorf("%s: explained twice: %q", c.name, reexplained)
		}
	}

	for _, err := range []error{nil, errors.New("other"), os.NewSyscallError("bind", syscall.EACCES), pathError("open", missing, syscall.ENOENT)} {
		if got := Explain(err, dir); got != err { //nolint:errorlint // the same one
			t.Errorf("%v became %v", err, got)
		}
	}
}

// The advice for a directory that cannot be created must not make users give away its parent
// directory.
func TestExplain_otherUsers(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.SkipHost(t, "only root can make a file another user's")
	}

	dir := t.TempDir()
	theirs := filepath.Join(dir, "theirs")
	if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755), os.Mkdir(theirs, 0o700), os.Chown(theirs, 4242, -1)); err != nil {
		t.Fatal(err)
	}

	if err := syscall.Seteuid(4243); err != nil {
		t.Fatal(err)
	}
	got := [3]error{}
	got[0] = Explain(&fs.PathError{Op: "open", Path: theirs, Err: syscall.EACCES}, dir)
	got[1] = Explain(&fs.PathError{Op: "mkdir", Path: filepath.Join(theirs, "new"), Err: syscall.EACCES}, dir)
	got[2] = Explain(&fs.PathError{Op: "open", Path: filepath.Join(theirs, "new.log"), Err: syscall.EACCES}, dir)
	if err := syscall.Seteuid(0); err != nil {
		t.Fatal(err)
	}

	for i, want := range []string{
		"runs as user 4243: run conclave as its owner, or use another directory", "runs as user 4243: use a directory",
		"runs as user 4243: run conclave as its owner, or use another directory",
	} {
		if text := got[i].Error(); !strings.Contains(text, "belongs to user 4242") || !strings.Contains(text, want) {
			t.Errorf("%s, want %s", text, want)
		}
	}
}
