package admission

import (
	"io"
	"time"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// checksPerTimeout is how often, in each further StallTimeout, a stalled client is checked for contention.
const checksPerTimeout = 10

// watchStall calls stalled repeatedly from StallTimeout on, until that returns true, stop is called, or the call finishes.
func (c *Call) watchStall(stalled func() (done bool)) (stop func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var timer *time.Timer
	stopped := false
	timer = time.AfterFunc(c.opts.StallTimeout, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if !stopped && !c.finished && !stalled() {
			timer.Reset(c.opts.StallTimeout / checksPerTimeout)
		}
	})
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		stopped = true
		timer.Stop()
	}
}

// ReadReserved reads a part of a request that has reserved memory. The read fails as if its deadline had passed
// if the client sends nothing for StallTimeout while other requests wait.
func (c *Call) ReadReserved(r io.Reader, p []byte) (int, error) {
	defer c.watchStall(c.readStalled)()
	return r.Read(p)
}

func (c *Call) readStalled() (done bool) {
	if !c.blocksRequests() {
		return false
	}
	c.opts.Refused.Report(c.peer, refusal.Stalled)
	c.abortRead()
	return true
}

func (c *Call) blocksRequests() bool {
	return c.request.Bytes() > 0 && c.opts.Memory.Contended(budget.Requests)
}
