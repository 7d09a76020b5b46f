// Package testcluster runs several members in one process for tests. It uses package daemon as the
// product does, with real files and TLS. If a test fails, it prints the members' logs.
//
// # Fake time
//
// [Run] gives a test a fake clock (testing/synctest) and a network in memory. The clock advances only
// when every goroutine waits, so members keep their default timeouts on any machine, and a test can
// state a tight upper bound:
//
//	testcluster.Run(t, func(t *testing.T) {
//		c := testcluster.Start(t, 3, testcluster.Options{})
//		c.SetLinks(memnet.Link{Latency: 20 * time.Millisecond})
//		client, err := testcluster.NewClient(t, clientv3.Config{Endpoints: c.Endpoints()})
//		...
//	})
//
// Clients must connect through this package, for example with [NewClient], [HTTPClient] or [Dialer].
// Call t.Run outside Run. Goroutines still race, so a run is not deterministic.
//
// Do not call t.Parallel in these tests. They never wait for the real clock, so they would only take
// the processors from the tests that do, which go test starts after the sequential ones.
//
// # If a test hangs
//
// The clock has probably stopped. Run the test with -timeout 20s, and look for a goroutine of the bubble
// that is not marked "(durable)":
//
//   - "runnable": a client sends requests without a pause. Add a pause, or give the links a latency.
//   - "IO wait": it uses a real socket.
//   - "sync.Mutex.Lock": the owner of the mutex waits for the clock.
//   - "select" or "chan receive": the channel was created outside Run.
//
// # Real time
//
// A test that needs real sockets, for example for DNS or another process, calls [RealTime] instead of Run.
// So does a test of how long a computation takes, because computation takes no fake time.
//
// The package must not know how members work inside; it starts, stops and disconnects them. Each Member
// owns one goroutine that runs its daemon. The cluster waits for all of them at the end of the test.
package testcluster
