package hosts

import (
	"flag"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var (
	dist   = flag.String("dist", os.Getenv("CONCLAVE_RELEASE"), "folder with the release to test (default: build one)")
	binary = flag.String("binary", "", "absolute path of a statically linked conclave to build the release from")
)

// Repository returns the root of the checkout, which a host has at /src.
func Repository() string {
	dir, _ := os.Getwd() // go test starts in the package's folder
	root, _, _ := strings.Cut(dir, "/test/external/runtimes")
	return root
}

// Release returns the folder with the files of the release, which a host has at /dist.
func Release(t testing.TB) string {
	t.Helper()
	skipUnlessEnabled(t)
	return workPath("dist")
}

// Share returns a writable folder that all hosts have at /share.
func Share() string { return workPath("share") }

func skipUnlessEnabled(t testing.TB) {
	t.Helper()
	if !*enabled {
		testkit.SkipForSuite(t, "runtimes", "needs root and real container runtimes")
	}
}

// prepareFolders creates or links, in dir, the folders that hosts mount.
func prepareFolders(dir string) error {
	for _, tool := range []string{"debian", "containers", "kubernetes"} {
		bin, err := run(filepath.Join(Repository(), ".ci", "tool"), tool)
		if err != nil {
			return err
		}
		if err := os.Symlink(filepath.Dir(bin), filepath.Join(dir, tool)); err != nil {
			return err
		}
	}

	if err := os.Mkdir(filepath.Join(dir, "share"), 0o755); err != nil {
		return err
	}
	if *dist == "" {
		_, err := run("go", "run", "-C", filepath.Join(Repository(), "deploy", "release"), ".",
			"-targets=linux/"+runtime.GOARCH+"="+*binary, "-out="+filepath.Join(dir, "dist"))
		return err
	}

	given, err := filepath.Abs(*dist)
	if err != nil {
		return err
	}
	return os.Symlink(given, filepath.Join(dir, "dist"))
}
