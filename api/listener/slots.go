package listener

import (
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/refusal"
)

const (
	// stalledAfter is how long a TLS handshake counts as progressing after the server's last response.
	stalledAfter = 5 * time.Second
	// evictAfter is how long a client may take for its preface or ClientHello while others wait for a slot.
	evictAfter = time.Second
	// minSlots is how many handshakes a socket may have when the pool is full, so that one port cannot
	// lock out another.
	minSlots = 4
	// slotRetry is the time between two attempts to get a slot, unless this socket frees one sooner.
	slotRetry = 20 * time.Millisecond
)

// handshakeSlots returns the most handshakes of a socket. They may take 1/32 of the memory.
func handshakeSlots(o Options) int {
	if o.Budget == nil || o.Budget.Limit() == 0 {
		return o.MaxHandshakes
	}
	affordable := max(o.Budget.Limit()/32/handshakeMemory, minSlots)
	return int(min(int64(o.MaxHandshakes), affordable))
}

// handshakeProgress tracks how long a handshake has waited for its client. The time in which the server
// computes, or is not ready, does not count. Single bytes are not progress; a step is complete
// when the server responds.
type handshakeProgress struct {
	responded atomic.Bool
	reading   atomic.Bool
	since     atomic.Pointer[time.Time] // the first read of this step; nil before it
}

func (p *handshakeProgress) beginRead() {
	p.since.CompareAndSwap(nil, new(time.Now()))
	p.reading.Store(true)
}

func (p *handshakeProgress) endRead() { p.reading.Store(false) }

// respond begins the next step, and reports whether this is the server's first response.
func (p *handshakeProgress) respond() (first bool) {
	p.since.Store(nil)
	return !p.responded.Swap(true)
}

// abandon keeps a connection that is only waiting to be closed from counting as progress.
func (p *handshakeProgress) abandon() { p.responded.Store(false) }

// waited returns how long the server has waited for the client in this step, or 0 if it is not waiting.
func (p *handshakeProgress) waited(now time.Time) time.Duration {
	since := p.since.Load()
	if since == nil || !p.reading.Load() {
		return 0
	}
	return now.Sub(*since)
}

// reserveSlot waits until c may begin its handshake. It returns false at shutdown.
func (a *acceptor) reserveSlot(c *conn) bool {
	for {
		taken := int(a.slotsTaken.Load())
		if taken < a.slots && a.mux.pool.add(c, taken < minSlots) {
			a.slotsTaken.Add(1)
			return true
		}
		if stalled := a.takeStalled(time.Now()); stalled != nil {
			stalled.refuse(refusal.Handshakes)
		}
		select {
		case <-a.slotFreed:
		case <-time.After(slotRetry):
		case <-a.mux.ctx.Done():
			return false
		}
	}
}

// Congested reports whether more than half of the slots were taken when ExtraProtocol.Serve got a connection.
// Serve should then return as soon as it can, because the connection keeps its slot.
func Congested(served net.Conn) bool {
	if t, ok := served.(*tls.Conn); ok {
		served = t.NetConn()
	}
	c, ok := served.(*conn)
	return ok && c.congested
}

func (a *acceptor) congested() bool {
	return int(a.slotsTaken.Load()) > a.slots/2 || a.mux.pool.congested()
}

// takeStalled removes and returns the pending connection that has been stalled longest, or nil.
//
// It takes none while any handshake progresses. A slot will then be free soon, and the late clients are
// probably short of CPU, which repeating their handshakes would make worse.
func (a *acceptor) takeStalled(now time.Time) (stalled *conn) {
	a.mu.Lock()
	defer a.mu.Unlock()

	var longest time.Duration
	for c, p := range a.pending {
		waited := p.waited(now)
		if p.responded.Load() && waited <= stalledAfter {
			return nil
		}
		if waited > longest {
			stalled = c
			longest = waited
		}
	}

	if longest <= evictAfter {
		return nil
	}
	delete(a.pending, stalled)
	return stalled
}
