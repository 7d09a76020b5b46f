package deploy

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// testTimeout is long, because the machine may be busy.
const testTimeout = 3 * time.Minute

// A testbed is a network and a directory for Kubernetes' programs and the release's binary.
type testbed struct {
	t      *testing.T
	net    *network
	dir    string
	binary string
}

func newTestbed(t *testing.T) *testbed {
	t.Helper()
	needRoot(t)
	if os.Getenv("KUBERNETES") == "" {
		testkit.SkipForSuite(t, "deploy-test", "needs Kubernetes' programs in the directory $KUBERNETES")
	}
	// The kernel kills a testproc process when the thread that started it exits. inNamespace terminates the
	// threads that it runs on, so it must not get this one.
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	bed := &testbed{t: t, net: newNetwork(t), dir: t.TempDir()}
	bed.binary = filepath.Join(bed.etcdImage().root, "usr/local/bin/conclave")
	return bed
}

func (bed *testbed) check(err error) {
	bed.t.Helper()
	if err != nil {
		bed.t.Fatal(err)
	}
}

func (bed *testbed) eventually(what string, condition func() error) {
	bed.t.Helper()
	testkit.UntilNoError(bed.t, testTimeout, what, condition)
}
