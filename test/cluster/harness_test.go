package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// failedTest is a test that has failed, and whose log is recorded.
type failedTest struct {
	testing.TB
	log *testkit.Buffer
}

func (failedTest) Failed() bool                      { return true }
func (f failedTest) Logf(format string, args ...any) { fmt.Fprintf(f.log, format, args...) }

func TestHarness_failedTestPrintsLogs(t *testing.T) {
	var log testkit.Buffer
	testcluster.Run(t, func(t *testing.T) {
		testcluster.Start(failedTest{t, &log}, 2, testcluster.Options{})
	})

	for _, name := range []string{"m1", "m2"} {
		if log.Count(`"log-of":"`+name, "ready to serve client requests") == 0 {
			t.Errorf("the output lacks the log of %s:\n%s", name, log.String())
		}
	}
}

// An open watch of etcd's client does not stop the fake clock.
func TestHarness_timePassesDuringAWatch(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		cl := client(t, c.Endpoints()...)
		events := createdWatch(t.Context(), t, cl, "k")

		time.Sleep(time.Minute)
		putThrough(t, cl, "k", "v")
		wantEvent(t, events, "v")
	})
}
