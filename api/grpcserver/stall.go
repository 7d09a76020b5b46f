package grpcserver

import (
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

const (
	// checkInterval is the time between two checks of a connection that may have memory to give back.
	checkInterval = 250 * time.Millisecond
	// stallChecks is budget.StallTimeout in checks.
	stallChecks = uint32(budget.StallTimeout / checkInterval)
	// idleBuffer is the size up to which a write buffer is part of the fixed cost of a connection.
	idleBuffer = 4 << 10
)

// checker is the state of a connection's checks. Their number is the clock for progress: it costs nothing to
// read, and stands still while the server itself is paused. The conn's mu protects it.
type checker struct {
	checkTimer *time.Timer
	checkDue   bool
	checks     uint32
	dataSentAt uint32 // on any stream
}

// checkSoon makes sure that check runs. c.mu is held.
func (c *conn) checkSoon() {
	if c.checkDue || c.ended || c.opts.Memory.Budget == nil {
		return
	}
	c.checkDue = true
	if c.checkTimer == nil {
		c.checkTimer = time.AfterFunc(checkInterval, c.check)
	} else {
		c.checkTimer.Reset(checkInterval)
	}
}

// check gives back the memory that the connection does not use, or that others need more.
func (c *conn) check() {
	defer c.flush()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return
	}

	b := c.opts.Memory.Budget
	if len(c.blocked) > 0 && b.Contended(budget.Responses, budget.Events, budget.Requests) {
		c.resetStalledResponses(b.Contended(budget.Responses, budget.Events))
	}
	hasRequests := c.holds > 0 || c.requestPool.held > 0 || c.queuedPool.held > 0
	if hasRequests && b.Contended(budget.Requests, budget.Queued) {
		c.resetStalledRequests()
	}

	c.blocked = slices.DeleteFunc(c.blocked, func(call *call) bool { return call.pendingBytes == 0 })
	c.trimPools()
	hasBuffers := c.countWriteBuffers()

	c.checks++
	c.checkDue = false
	if hasRequests || hasBuffers || len(c.blocked) > 0 {
		c.checkSoon()
	}
}

func (c *conn) stalledSince(check uint32) bool { return c.checks-check >= stallChecks }

// resetStalledResponses resets calls whose client does not read: all of them, or those that still have memory
// for their requests. c.mu is held.
func (c *conn) resetStalledResponses(all bool) {
	for _, call := range c.blocked {
		stalled := call.pendingBytes > 0 && c.stalledSince(call.sentAt)
		waitsForItsTurn := call.window > 0 && !c.stalledSince(c.dataSentAt)
		if !stalled || waitsForItsTurn {
			continue
		}
		paced := call.request.method != nil && call.request.method.paced
		hasRequest := call.hold != nil || call.work.bytes > 0
		if hasRequest || (all && !paced) {
			call.interrupt(refusal.Stalled)
		}
	}
}

// resetStalledRequests ends the calls whose client has stopped within a message. c.mu is held.
func (c *conn) resetStalledRequests() {
	unaryStalled := false
	for _, call := range c.calls {
		switch {
		case call.halfClosed || call.waiter != nil || !c.stalledSince(call.receivedAt):
		case call.stream == nil:
			call.rejectExhausted(refusal.Stalled)
			unaryStalled = true
		case len(call.stream.in) < call.admitted:
			call.interrupt(refusal.Stalled)
		}
	}
	if !unaryStalled || time.Duration(c.age()-c.lastRead.Load()) < budget.StallTimeout {
		return
	}

	// The whole client has stopped. Each of its waiting calls would stall in turn.
	for _, call := range c.calls {
		if call.waiter != nil && !call.halfClosed {
			call.rejectExhausted(refusal.Stalled)
		}
	}
}

// countWriteBuffers drops the write buffers of an idle connection, and counts those of a busy one. It reports
// whether there are any to count. c.mu is held.
func (c *conn) countWriteBuffers() bool {
	if len(c.out) == 0 && c.dataSentAt != c.checks {
		c.out = nil
		c.spare = nil
	}
	size := int64(max(cap(c.out)+cap(c.spare)+c.inWrite-2*idleBuffer, 0))
	if delta := size - c.writeBuffers.Bytes(); delta > 0 {
		c.writeBuffers.Force(delta)
	} else {
		c.writeBuffers.Shrink(-delta)
	}
	return size > 0
}
