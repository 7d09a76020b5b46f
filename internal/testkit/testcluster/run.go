package testcluster

import (
	"path"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit/memnet"
)

// drainTime is how long goroutines may still sleep after their test, for example in a client's backoff.
const drainTime = 5 * time.Minute

var (
	networks      sync.Map // *memnet.Network by the name of each test inside Run
	realTimeTests sync.Map // the names of the running tests that have called RealTime
)

// Run runs test in fake time, with a network in memory. The test fails if it leaves a goroutine behind.
func Run(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	RunAt(t, time.Now(), test) // files get real modification times
}

// RunAt is Run with a clock that starts at a given time, for stored data that expires.
func RunAt(t *testing.T, start time.Time, test func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start)) // from the year 2000

		network := memnet.New()
		networks.Store(t.Name(), network)
		t.Cleanup(func() {
			network.CloseConnections()
			time.Sleep(drainTime)
			networks.Delete(t.Name())
		})

		test(t)
	})
}

// RealTime lets a test and its subtests start clusters outside Run, on real sockets. The reason says
// what the test needs that fake time lacks.
func RealTime(t testing.TB, reason string) {
	t.Helper()
	t.Log("running in real time:", reason)

	realTimeTests.Store(t.Name(), true)
	t.Cleanup(func() { realTimeTests.Delete(t.Name()) })
}

// networkOf returns the network of a test in fake time, or nil.
func networkOf(t testing.TB) *memnet.Network {
	value, _ := networks.Load(t.Name())
	network, _ := value.(*memnet.Network)
	return network
}

// requireRealTime fails the test unless it or one of its parents has called RealTime.
func requireRealTime(t testing.TB) {
	t.Helper()
	for name := t.Name(); name != "."; name = path.Dir(name) {
		if _, ok := realTimeTests.Load(name); ok {
			return
		}
	}
	t.Fatal("create the cluster inside testcluster.Run, or call testcluster.RealTime if the test needs real sockets")
}
