//go:build linux

package slowhost

import (
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// routerBuffer is how long a packet may wait for a busy link. Further packets are dropped.
	routerBuffer = 50 * time.Millisecond
	// maxPackets bounds the packets in flight in one direction. It suffices for 1,000 Mbit/s at 150 ms.
	maxPackets = 1 << 14
)

// Link describes the connection between two hosts. The zero value is a perfect link.
type Link struct {
	RoundTrip   time.Duration
	LossPercent float64 // of the packets in each direction
	Mbit        int     // per second in each direction; 0 is unlimited
}

// Transmission returns for how long so many bytes occupy the link.
func (l Link) Transmission(bytes int) time.Duration {
	if l.Mbit == 0 {
		return 0
	}
	return time.Duration(8*bytes) * time.Microsecond / time.Duration(l.Mbit)
}

// route is one direction of a link.
type route struct {
	link     atomic.Pointer[Link]
	inFlight chan packet

	// Only the sender's goroutine uses these.
	random    *rand.Rand
	busyUntil time.Time
}

type packet struct {
	data    []byte
	arrival time.Time
}

func newRoute(source rand.Source) *route {
	r := &route{inFlight: make(chan packet, maxPackets), random: rand.New(source)}
	r.link.Store(&Link{})
	return r
}

// send queues a copy of a packet, or drops it.
func (r *route) send(data []byte) {
	link := r.link.Load()
	now := time.Now()
	backlog := max(r.busyUntil.Sub(now), 0)

	lost := 100*r.random.Float64() < link.LossPercent
	if lost || backlog > routerBuffer {
		return
	}

	r.busyUntil = now.Add(backlog + link.Transmission(len(data)))
	select {
	case r.inFlight <- packet{data: slices.Clone(data), arrival: r.busyUntil.Add(link.RoundTrip / 2)}:
	default:
	}
}

// deliver writes each packet to the receiver's device when it is due.
func (r *route) deliver(ctx context.Context, device io.Writer) {
	for {
		select {
		case p := <-r.inFlight:
			time.Sleep(time.Until(p.arrival))
			_, _ = device.Write(p.data) // a failure is one more lost packet
		case <-ctx.Done():
			return
		}
	}
}
