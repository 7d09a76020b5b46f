package released

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// Release is a released version.
type Release struct {
	Version string
	Commit  string
	Level   int // the highest feature level that it supports
}

// Latest is the newest release. It is the only one whose members can run beside current ones.
var Latest = Release{Version: "0.8.0", Commit: "35f86c06", Level: 9}

// Check returns an error if the repository lacks the release's commit, as a shallow clone does.
func (r Release) Check() error {
	if _, err := run("", "git", "cat-file", "-e", r.Commit+"^{commit}"); err != nil {
		return fmt.Errorf("this checkout lacks commit %s of version %s; in a shallow clone, run git fetch --unshallow: %w", r.Commit, r.Version, err)
	}
	return nil
}

// Extract writes the release's source tree into the existing directory dir.
func (r Release) Extract(dir string) error {
	top, err := topLevel()
	if err != nil {
		return err
	}
	archive := filepath.Join(dir, ".tar")
	if _, err := run(top, "git", "archive", "--format=tar", "-o", archive, r.Commit); err != nil {
		return err
	}
	if _, err := run(dir, "tar", "-xf", archive); err != nil {
		return err
	}
	return os.Remove(archive)
}

// Source returns a temporary directory with the release's source tree. Without the commit it skips the test.
func (r Release) Source(t testing.TB) string {
	t.Helper()
	r.require(t)
	dir := t.TempDir()
	if err := r.Extract(dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

func (r Release) require(t testing.TB) {
	t.Helper()
	if err := r.Check(); err != nil {
		testkit.SkipHost(t, "cannot build the release: %v", err)
	}
}

// unoptimized saves a third of the time to compile a release. It does not apply to dependencies,
// so that builds with the same versions of them share the build cache.
const unoptimized = "-gcflags=github.com/conclave-kv/conclave/...=-N -l -dwarf=false"

// building makes parallel tests wait for one build instead of starting their own.
var building sync.Mutex

// Binary returns the path of the release's conclave binary. The first call builds it into
// bin/released of the repository.
func (r Release) Binary(t testing.TB) string {
	t.Helper()
	r.require(t)
	top, err := topLevel()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(top, "bin", "released", r.Commit, "conclave")

	building.Lock()
	defer building.Unlock()
	if _, err := os.Stat(path); err == nil {
		return path
	}

	// The rename keeps other processes from running an incomplete file.
	partial := fmt.Sprintf("%s.%d", path, os.Getpid())
	if _, err := run(r.Source(t), "go", "build", "-race=false", unoptimized, "-trimpath", "-o", partial, "./cmd/conclave"); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(partial, path); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestBinary compiles the tests of the release's package in directory pkg together with extra
// files, keyed by name, and returns the path of the test binary.
func (r Release) TestBinary(t testing.TB, pkg string, files map[string]string) string {
	t.Helper()
	dir := filepath.Join(r.Source(t), pkg)
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(dir, "released.test")
	if _, err := run(dir, "go", "test", "-race=false", unoptimized, "-trimpath", "-vet=off", "-c", "-o", path); err != nil {
		t.Fatal(err)
	}
	return path
}

func topLevel() (string, error) { return run("", "git", "rev-parse", "--show-toplevel") }

func run(dir string, argv ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(argv, " "), err, stderr.String())
	}
	return strings.TrimSpace(string(out)), nil
}
