package durable_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// Only a failed first write empties the file.
func TestInitialize(t *testing.T) {
	full := &fs.PathError{Op: "write", Err: syscall.ENOSPC}
	path := filepath.Join(t.TempDir(), "db")
	for i, step := range []struct {
		err  error
		want string
	}{{full, ""}, {full, ""}, {errors.New("in use"), "page"}, {full, "page"}, {nil, "page"}} {
		err := durable.Initialize(path, func() error { return errors.Join(os.WriteFile(path, []byte("page"), 0o600), step.err) })
		if got, _ := os.ReadFile(path); string(got) != step.want || !errors.Is(err, step.err) {
			t.Errorf("step %d: %q, %v; want %q, %v", i, got, err, step.want, step.err)
		}
	}
}
