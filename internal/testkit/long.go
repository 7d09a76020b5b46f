package testkit

import (
	"flag"
	"os"
	"runtime"
	"strconv"
	"testing"
)

// Long reports whether TEST_LONG is set, as it is in CI. Tests then use their full number of cases.
func Long() bool { return os.Getenv("TEST_LONG") != "" }

// Cases returns all if TEST_LONG is set, and few otherwise. It also returns few with -short, which the
// race detector's run sets, unless it is called for the default of a flag.
func Cases[T any](few, all T) T {
	if !Long() || (flag.Parsed() && testing.Short()) {
		return few
	}
	return all
}

// RunParallel runs a package whose parallel tests wait in real time more than they compute. It sets the
// default of -parallel, which is the one bound on how many servers or clusters such tests run at once.
func RunParallel(m *testing.M) int {
	perCPU := 4
	if Race() { // the same work takes several times as long, but the timeouts stay
		perCPU = 2
	}

	_ = flag.Set("test.parallel", strconv.Itoa(perCPU*runtime.GOMAXPROCS(0))) // m.Run then parses the command line
	return m.Run()
}
