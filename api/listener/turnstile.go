package listener

import "runtime"

// turnBytes is how much an HTTP connection reads between two passes of the turnstile. Decoding that much JSON
// takes about as long as a TLS handshake.
const turnBytes = 32 << 10

// A turnstile keeps clients from filling Go's run queue with expensive work.
//
// Go has no priorities. If 500 goroutines have a TLS handshake or a long JSON message to process, each step of a
// Raft heartbeat or a lease renewal waits for all of them, which takes seconds. So these goroutines wait at the
// turnstile, which lets only a few through in each round of the run queue. On an idle server, a round takes no time.
type turnstile chan struct{}

func newTurnstile() turnstile { return make(turnstile, 2*runtime.GOMAXPROCS(0)) }

func (t turnstile) pass() {
	t <- struct{}{}
	runtime.Gosched()
	<-t
}

// awaitTurn is called after a read of n bytes, before they are processed. Messages of gRPC are cheap, and do not wait.
func (c *conn) awaitTurn(n int) {
	if isGRPC := c.received != nil; isGRPC || c.mux == nil || n == 0 {
		return
	}
	if c.sinceTurn.Add(int64(n)) >= turnBytes || c.handshaking {
		c.sinceTurn.Store(0)
		c.mux.turnstile.pass()
	}
}
