//go:build linux

package rig

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/test/slowhost"
)

const (
	segmentSize = 1448 // of TCP on Ethernet
	chunkSize   = 16 * segmentSize
	maxChunks   = 128 // in flight in one direction of a connection

	// retransmissionTimeout is the minimum of Linux.
	retransmissionTimeout = 200 * time.Millisecond
)

// chunk is data in flight.
type chunk struct {
	data    []byte
	arrival time.Time
}

// poorLink returns an address that relays to a member's peer port with the quality of c.quality. Each
// connection has its own bandwidth and losses, so a message can overtake those of another connection.
func (c *Cluster) poorLink(peer string) (string, error) {
	return c.relays.listen(func(ctx context.Context, _ net.Conn) (net.Conn, gate, error) {
		upstream, err := (&net.Dialer{}).DialContext(ctx, "tcp", peer)
		if err != nil {
			return nil, nil, err
		}

		near, far := net.Pipe()
		c.startCopy(ctx, far, upstream)
		c.startCopy(ctx, upstream, far)
		return near, nil, nil
	})
}

// startCopy starts to copy one direction of a connection.
func (c *Cluster) startCopy(ctx context.Context, from, to net.Conn) {
	inFlight := make(chan chunk, maxChunks)
	c.relays.wg.Go(func() {
		defer close(inFlight)
		c.transmit(from, inFlight)
	})

	c.relays.wg.Go(func() {
		defer to.Close()
		for next := range inFlight {
			_ = sleep(ctx, time.Until(next.arrival)) // when the cluster stops, the queue drains at once
			if _, err := to.Write(next.data); err != nil {
				from.Close()
			}
		}
	})
}

// transmit reads a connection until it closes, and decides when each chunk arrives.
func (c *Cluster) transmit(from net.Conn, inFlight chan<- chunk) {
	var busyUntil time.Time
	buffer := make([]byte, chunkSize)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}

		next := chunk{data: slices.Clone(buffer[:n])}
		if link := c.quality.Load(); link != nil {
			backlog := max(time.Until(busyUntil), 0)
			busyUntil = time.Now().Add(backlog + link.Transmission(n))
			next.arrival = busyUntil.Add(link.RoundTrip/2 + retransmission(link, n))
		}
		inFlight <- next
	}
}

// retransmission returns the delay that loss adds to a chunk, and so to the data behind it. A relay
// cannot drop packets, so it imitates what an application sees of that.
func retransmission(link *slowhost.Link, bytes int) time.Duration {
	for sent := 0; sent < bytes; sent += segmentSize {
		if 100*rand.Float64() < link.LossPercent {
			return link.RoundTrip + retransmissionTimeout
		}
	}
	return 0
}
