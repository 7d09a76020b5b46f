package cluster_test

import (
	"flag"
	"os"
	"runtime"
	"strconv"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// atOnce is how many tests run at the same time for each processor: clusters wait more than
// they compute.
const atOnce = 3

// runTests is replaced under the build tag interop, whose tests need the conclave binary.
var runTests = runInProcess

func TestMain(m *testing.M) {
	testcluster.SetConfigHome(os.DevNull)
	os.Exit(runTests(m))
}

func runInProcess(m *testing.M) int {
	flag.Parse()
	if usual := strconv.Itoa(runtime.GOMAXPROCS(0)); flag.Lookup("test.parallel").Value.String() == usual {
		_ = flag.Set("test.parallel", strconv.Itoa(atOnce*runtime.GOMAXPROCS(0)))
	}
	return m.Run()
}
