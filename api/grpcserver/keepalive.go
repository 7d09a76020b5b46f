package grpcserver

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/keepalive"
)

// tooManyPings is how gRPC's clients recognize that they ping too often. They ping less often on
// their next connection.
const tooManyPings = "too_many_pings"

const (
	// ackDelay is how long the response to a ping may wait.
	ackDelay = 100 * time.Millisecond
	// delayedAckBytes is the volume up to which an acknowledgement may be delayed. A client that receives so little
	// gains nothing from estimating the bandwidth-delay product.
	delayedAckBytes = 16 << 10
	// ackSize is the size of a response to a ping, and maxAcks how many may wait.
	ackSize = 9 + 8
	maxAcks = 4
	// maxStrikes is how many pings may come too early.
	maxStrikes = 2
	// idlePingInterval is the minimum time between pings of a client without calls, unless PermitWithoutStream is set.
	idlePingInterval = 2 * time.Hour
)

var errTooManyPings = errors.New("the client sends keepalive pings too often")

// pingGuard keeps a client from pinging more often than Options.ClientPings allows.
type pingGuard struct {
	last    time.Time
	sent    uint64 // what the server had sent by then
	strikes int
}

// handlePing handles a ping. c.mu is held.
func (c *conn) handlePing(f *http2.PingFrame) error {
	if f.IsAck() {
		if f.Data == drainPing {
			c.finishDrain()
		}
		return nil
	}

	c.acknowledge(f.Data)
	serverSent := c.sent != c.pings.sent
	c.pings.sent = c.sent
	if c.pings.tooEarly(time.Now(), serverSent, len(c.calls) > 0, c.opts.ClientPings) {
		return fmt.Errorf("%w: %w", errTooManyPings, http2.ConnectionError(http2.ErrCodeEnhanceYourCalm))
	}
	return nil
}

// acknowledge replies to a ping. To estimate the bandwidth-delay product, gRPC clients ping whenever data arrives
// and no ping is outstanding. That would add a write and a read on both sides to each short call, so after short
// messages the acknowledgement is delayed. c.mu is held.
func (c *conn) acknowledge(data [8]byte) {
	c.acks = append(appendFrame(c.acks, len(data), http2.FramePing, http2.FlagPingAck, 0), data[:]...)
	switch {
	case c.bytesSinceAck > delayedAckBytes || len(c.blocked) > 0 || len(c.acks) > maxAcks*ackSize:
		c.releaseAcks()
	case len(c.acks) > ackSize: // the timer runs
	case c.ackTimer == nil:
		c.ackTimer = time.AfterFunc(ackDelay, c.sendAcks)
	default:
		c.ackTimer.Reset(ackDelay)
	}
}

// releaseAcks puts the responses to pings into the output. c.mu is held.
func (c *conn) releaseAcks() {
	c.out = append(c.out, c.acks...)
	c.acks = c.acks[:0]
	c.bytesSinceAck = 0
}

func (c *conn) sendAcks() {
	c.mu.Lock()
	c.releaseAcks()
	c.mu.Unlock()
	c.flush()
}

// tooEarly counts a ping, and reports whether the client has exceeded maxStrikes. Clients also ping to estimate
// bandwidth, so a ping is always allowed if the server has sent headers or data since the previous one.
func (g *pingGuard) tooEarly(now time.Time, serverSent, hasCalls bool, policy keepalive.EnforcementPolicy) bool {
	interval := now.Sub(g.last)
	g.last = now
	minInterval := policy.MinTime
	if !hasCalls && !policy.PermitWithoutStream {
		minInterval = idlePingInterval
	}

	switch {
	case serverSent:
		g.strikes = 0
	case interval < minInterval:
		g.strikes++
	}
	return g.strikes > maxStrikes
}

// startKeepalive begins to ping a client that is silent.
func (c *conn) startKeepalive() {
	if c.opts.Pings.Timeout <= 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keepaliveTimer = time.AfterFunc(c.opts.Pings.Time, c.checkClient)
}

// age is the connection's time in nanoseconds. Unlike the time of day it never steps back, which would
// make a response look older than its ping.
func (c *conn) age() int64 { return int64(time.Since(c.createdAt)) }

// checkClient pings a client that is silent. Without a response the connection ends.
func (c *conn) checkClient() {
	defer c.flush()
	c.mu.Lock()
	defer c.mu.Unlock()

	lastRead := c.lastRead.Load()
	now := c.age()
	switch silent := time.Duration(now - lastRead); {
	case c.ended:
	case c.lastPing > lastRead:
		c.setCloseReason(fmt.Errorf("the client did not respond to a keepalive ping within %v", c.opts.Pings.Timeout))
		_ = c.net.Close() // the reader notices
	case silent < c.opts.Pings.Time:
		c.keepaliveTimer.Reset(c.opts.Pings.Time - silent)
	default:
		c.lastPing = now
		_ = c.framer.WritePing(false, [8]byte{})
		c.keepaliveTimer.Reset(c.opts.Pings.Timeout)
	}
}
