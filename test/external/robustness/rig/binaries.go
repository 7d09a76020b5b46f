//go:build linux

package rig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/faultdisk"
)

// Build compiles the programs that the faults need into bin/rig, once in each process. Start does so
// too; call Build first to keep the time out of a measurement.
func Build(t testing.TB, faults ...Fault) {
	t.Helper()
	for _, f := range append([]Fault{{}}, faults...) {
		firstBinary(t, f)
		if f.NeedsRoot {
			if _, err := faultfsBinary(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// firstBinary returns the binary with which the members start.
func firstBinary(t testing.TB, f Fault) string {
	t.Helper()
	build := currentBinary
	switch {
	case f.released:
		return released.Latest.Binary(t)
	case f.clock:
		build = clockBinary
	}
	path, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var currentBinary = built(func(top, dir string) (string, error) {
	if path := os.Getenv("CONCLAVE_BINARY"); path != "" {
		return filepath.Abs(path)
	}
	return buildConclave(top, filepath.Join(dir, "conclave"))
})

var faultfsBinary = built(func(top, dir string) (string, error) {
	return faultdisk.Build(context.Background(), top, dir)
})

var clockBinary = built(func(top, dir string) (string, error) {
	files := map[string]string{}
	for _, name := range []string{"clock.go", "clock_amd64.s"} {
		files[filepath.Join(top, "cmd/conclave", "rig_"+name)] = filepath.Join(top, "test/external/robustness/rig/testdata/clock", name)
	}
	text, err := json.Marshal(map[string]any{"Replace": files})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "clock.json")
	if err := durable.WriteFile(overlay, text, 0o600); err != nil {
		return "", err
	}
	return buildConclave(top, filepath.Join(dir, "conclave-clock"), "-overlay", overlay, "-ldflags=-w -checklinkname=0")
})

func buildConclave(top, path string, flags ...string) (string, error) {
	cmd := exec.Command("go", append(append([]string{"build", "-trimpath", "-o", path}, flags...), "./cmd/conclave")...)
	cmd.Dir = top
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", path, err, out)
	}
	return path, nil
}

// built returns a function that calls build once, with the top of the repository and the output directory.
func built(build func(top, dir string) (string, error)) func() (string, error) {
	return sync.OnceValues(func() (string, error) {
		top, err := repository()
		if err != nil {
			return "", err
		}
		dir := filepath.Join(top, "bin", "rig")
		if err := os.MkdirAll(dir, 0o750); err != nil {
			return "", err
		}
		return build(top, dir)
	})
}

func repository() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "conclave")); err == nil {
			return dir, nil
		}
	}
	return "", errors.New("the working directory is not in conclave's repository")
}
