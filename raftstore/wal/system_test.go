package wal

import (
	"errors"
	"io/fs"
	"os"
	"testing"
)

// The operator learns from the file's name which disk fails. A pipe refuses both calls.
func TestSystemCalls_errorsNameTheFile(t *testing.T) {
	t.Parallel()
	reader, pipe, err := os.Pipe()
	must(t, err)
	defer reader.Close()
	defer pipe.Close()
	for name, err := range map[string]error{"syncData": syncData(pipe), "allocate": allocate(pipe, 1)} {
		if named, ok := errors.AsType[*fs.PathError](err); !ok || named.Path != pipe.Name() {
			t.Errorf("%s: %v, want an error that names %s", name, err, pipe.Name())
		}
	}
}
