//go:build interop

package cluster_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// conclave is the binary under test.
var conclave string

func init() { runTests = runWithBinary }

// runWithBinary runs the tests, or acts as systemctl if a test started this binary under that name.
func runWithBinary(m *testing.M) int {
	if filepath.Base(os.Args[0]) == systemctl {
		if err := runSystemctl(os.Args[1:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return 0
	}
	var err error
	if conclave, err = testproc.FindBinary(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

var etcdControl = flag.Bool("etcd", false, "tries faults of disks and what Kubernetes relies on with etcd too: what fails for both is the trial's fault")

// skipUnlessEtcdControl marks a control run against etcd, which only validates the test itself and is skipped by default.
func skipUnlessEtcdControl(t *testing.T) {
	t.Helper()
	if !*etcdControl {
		testkit.SkipForSuite(t, "trials", "checks the test itself against etcd, and needs -etcd")
	}
}

// requireProgram returns the path of one of Debian's programs. If it is missing, the test
// fails: a run with the tag interop must not skip it.
func requireProgram(t *testing.T, name string) string {
	t.Helper()
	for _, dir := range append(filepath.SplitList(os.Getenv("PATH")), "/usr/sbin", "/sbin") {
		path := filepath.Join(dir, name)
		if info, err := os.Stat(path); err == nil && info.Mode()&0o111 != 0 {
			return path
		}
	}
	t.Fatalf("%s is not installed; run .ci/install", name)
	return ""
}

// needRoot fails the test unless it runs as root.
func needRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("this test needs root to create network namespaces; run make interop as root")
	}
}

var loopbacks atomic.Uint32

// loopback returns a loopback address for one member. The middle bytes derive from the PID, which keeps concurrent test
// processes apart.
func loopback() string {
	n := loopbacks.Add(1)
	return fmt.Sprintf("127.%d.%d.%d", 64+os.Getpid()%64, os.Getpid()/64%250+1, n%250+1)
}

// freePort reserves a port for a process that listens on any loopback address.
func freePort(t testing.TB) string {
	t.Helper()
	return testkit.Ports(t, 1)[0]
}

// writeFile writes a file only its owner may read.
func writeFile(t testing.TB, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// wantContains fails for every part that text lacks.
func wantContains(t testing.TB, what, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%s: no %q in\n%s", what, part, text)
		}
	}
}
