package cluster_test

import (
	"os"
	"runtime/debug"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// runTests is replaced under the build tag interop, whose tests need the conclave binary.
var runTests = runInProcess

func TestMain(m *testing.M) {
	testcluster.SetConfigHome(os.DevNull)
	os.Exit(runTests(m))
}

func runInProcess(m *testing.M) int {
	if !testkit.Race() { // the race detector multiplies the use of memory
		debug.SetGCPercent(300)
	}

	const memoryDir = "/dev/shm"
	// No member in this process crashes, so syncing to a disk would only cost time.
	if free, err := durable.Free(memoryDir); err == nil && free > 4<<30 && os.Getenv("TMPDIR") == "" {
		os.Setenv("TMPDIR", memoryDir)
	}

	return testkit.RunParallel(m)
}
