package cluster_test

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// runTests is replaced under the build tag interop, whose tests need the conclave binary.
var runTests = runInProcess

func TestMain(m *testing.M) {
	testcluster.SetConfigHome(os.DevNull)
	os.Exit(runTests(m))
}

func runInProcess(m *testing.M) int {
	atOnce := 6                        // tests for each processor: clusters wait more than they compute
	if flag.Parse(); testing.Short() { // as under the race detector, which multiplies CPU time and memory
		atOnce = 4
	} else {
		debug.SetGCPercent(300)
	}
	if usual := strconv.Itoa(runtime.GOMAXPROCS(0)); flag.Lookup("test.parallel").Value.String() == usual {
		_ = flag.Set("test.parallel", strconv.Itoa(atOnce*runtime.GOMAXPROCS(0)))
	}
	const memoryDir = "/dev/shm"
	// No member in this process crashes, so syncing to a disk would only cost time.
	if free, err := durable.Free(memoryDir); err == nil && free > 4<<30 && os.Getenv("TMPDIR") == "" {
		os.Setenv("TMPDIR", memoryDir)
	}
	return m.Run()
}
