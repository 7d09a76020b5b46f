package outbox

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/api/jsongateway"
	"github.com/conclave-kv/conclave/internal/base/budget"
)

const (
	// minCounted is the size, in bytes, from which a message is counted. Smaller ones are part of the
	// fixed cost of a stream.
	minCounted = 4 << 10
	// The gateway receives a message, decodes it, and encodes it again with base64. That takes jsonWeight
	// times its size, and jsonPerRecord bytes for each key in it.
	jsonWeight    = 6
	jsonPerRecord = 1 << 10
)

// An Outbox sends all messages of one stream. One goroutine uses it.
type Outbox struct {
	stream grpc.ServerStream
	memory *budget.Budget
	client func() budget.Client
	json   *jsongateway.Caller // nil for a gRPC client

	sent     int64        // messages
	reserved *reservation // for the next message; nil: none

	mu   sync.Mutex
	open map[*reservation]struct{} // of messages that are not written yet
}

// A reservation is the memory of one message.
type reservation struct {
	outbox *Outbox
	hold   budget.Hold
	bytes  int64
}

// New returns an Outbox. Each reservation calls client to learn whom to charge. The caller must close the Outbox.
func New(stream grpc.ServerStream, memory *budget.Budget, client func() budget.Client) *Outbox {
	return &Outbox{
		stream: stream, memory: memory, client: client, json: jsongateway.CallerOf(stream.Context()),
		open: make(map[*reservation]struct{}),
	}
}

// Close releases all memory. If a connection closes, grpc-go drops its buffers without returning them.
func (o *Outbox) Close() {
	o.Unreserve()
	if o.json != nil { // the gateway may still be writing
		o.json.AfterResponse(o.releaseAll)
		return
	}
	o.releaseAll()
}

func (o *Outbox) releaseAll() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for r := range o.open {
		r.hold.Release()
	}
	clear(o.open)
}

// Cost returns the memory that it takes to send a number of records with a total size in bytes.
func (o *Outbox) Cost(records, size int) int64 {
	switch {
	case size < minCounted:
		return 0
	case o.json != nil:
		return jsonWeight*int64(size) + jsonPerRecord*int64(records)
	}
	return int64(bufferSize(size))
}

// TryReserve makes sure that at least n bytes are reserved, if that is possible without waiting.
func (o *Outbox) TryReserve(n int64) bool {
	if n == 0 || (o.reserved != nil && o.reserved.bytes >= n) {
		return true
	}
	r := o.replaceReservation(n)
	if !r.hold.TryGrow(n) {
		return false
	}
	o.reserved = r
	return true
}

// Reserve waits until n bytes are reserved. Errors: those of budget.Hold.Grow.
func (o *Outbox) Reserve(ctx context.Context, n int64) error {
	r := o.replaceReservation(n)
	if err := r.hold.Grow(ctx, n); err != nil {
		return err
	}
	o.reserved = r
	return nil
}

// replaceReservation ends the reservation, and returns one whose hold has yet to grow.
func (o *Outbox) replaceReservation(n int64) *reservation {
	o.Unreserve()
	return &reservation{outbox: o, hold: o.memory.Hold(budget.Events, o.client()), bytes: n}
}

// Unreserve releases memory that no message has taken. Call it before the stream becomes idle.
func (o *Outbox) Unreserve() {
	if o.reserved != nil {
		o.reserved.hold.Release()
		o.reserved = nil
	}
}

// Send sends a message. Messages are written in order, so the reservation of a later one may cover it.
func (o *Outbox) Send(m any) error {
	o.sent++
	return o.stream.SendMsg(m)
}

// SendReserved sends a message that keeps the reserved memory until it is written.
func (o *Outbox) SendReserved(m *Message) error {
	r := o.reserved
	if r == nil {
		return o.Send(m)
	}

	o.reserved = nil
	o.mu.Lock()
	o.open[r] = struct{}{}
	o.mu.Unlock()

	if o.json != nil {
		o.json.AfterMessage(o.sent+1, r.release)
	} else {
		m.reservation = r
	}
	return o.Send(m)
}

func (r *reservation) release() {
	r.hold.Release()
	r.outbox.mu.Lock()
	defer r.outbox.mu.Unlock()
	delete(r.outbox.open, r)
}
