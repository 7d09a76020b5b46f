package released

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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

var (
	// All lists the releases, oldest first.
	All = []Release{
		{Version: "0.1.0", Commit: "5e86dc9", Level: 2},
		{Version: "0.2.0", Commit: "16bd07f", Level: 4},
		{Version: "0.3.0", Commit: "95359ce", Level: 6},
		{Version: "0.4.0", Commit: "e61e0356", Level: 7},
		{Version: "0.5.0", Commit: "2297e398", Level: 8},
		{Version: "0.6.0", Commit: "48031f6d", Level: 9},
		{Version: "0.7.0", Commit: "d8c70951", Level: 9},
		{Version: "0.8.0", Commit: "35f86c06", Level: 9},
	}
	// First is the oldest release.
	First = All[0]
	// Latest is the newest release.
	Latest = All[len(All)-1]
)

// Named returns the release with a version, which must be in All.
func Named(version string) Release {
	return All[slices.IndexFunc(All, func(r Release) bool { return r.Version == version })]
}

// Below returns the newest release that does not support a feature level, which must be above First.Level.
func Below(level int) Release {
	newest := First
	for _, r := range All {
		if r.Level < level {
			newest = r
		}
	}
	return newest
}

// Selected returns the releases that this run tests, oldest first. Each one takes up to a minute to
// compile, so that is only the latest, unless TEST_SLOW is set, as in the release check.
func Selected() []Release {
	if os.Getenv("TEST_SLOW") == "" {
		return []Release{Latest}
	}
	return All
}

// SkipUnlessSelected leaves a test of an older release to the release check.
func (r Release) SkipUnlessSelected(t testing.TB) {
	t.Helper()
	if r != Latest {
		testkit.SkipSlow(t, "builds the older release "+r.Version)
	}
}

// Each runs test as a parallel subtest for every selected release, and skips the others.
func Each(t *testing.T, test func(*testing.T, Release)) {
	for _, r := range All {
		t.Run(r.Version, func(t *testing.T) {
			r.SkipUnlessSelected(t)
			t.Parallel()
			test(t, r)
		})
	}
}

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

// Unoptimized saves a third of the time to compile a release. It does not apply to dependencies,
// so that builds with the same versions of them share the build cache.
const Unoptimized = "-gcflags=github.com/conclave-kv/conclave/...=-N -l -dwarf=false"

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
	if _, err := run(r.Source(t), "go", "build", "-race=false", Unoptimized, "-trimpath", "-o", partial, "./cmd/conclave"); err != nil {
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
	if _, err := run(dir, "go", "test", "-race=false", Unoptimized, "-trimpath", "-vet=off", "-c", "-o", path); err != nil {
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
