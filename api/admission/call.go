package admission

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// A Call tracks the memory of one HTTP request or gRPC call. One goroutine may handle its requests while
// another handles its responses. Its errors are gRPC statuses, and are already reported.
type Call struct {
	// Inbound has the messages of a stream that its handler has not received yet, and Outbound those
	// that are not written to the client yet.
	Inbound, Outbound Backlog

	opts   *Options
	peer   context.Context // names the client in reports
	client budget.Client
	class  Class

	fixed, request, response budget.Hold

	abortRead func() // makes a blocked read of the request fail

	mu       sync.Mutex
	finished bool
}

type callKey struct{}

// CallOf returns the Call of an HTTP request that has passed Controller.Handler, or nil.
func CallOf(ctx context.Context) *Call {
	c, _ := ctx.Value(callKey{}).(*Call)
	return c
}

// ReserveRequest waits for n more bytes for the request, up to the timeout.
func (c *Call) ReserveRequest(ctx context.Context, n int64) error {
	defer c.releaseIfFinished()

	held := c.request.Bytes()
	// n is only an upper bound. Cap the total, so that the request can succeed if it is the only one.
	total := min(held+n, c.opts.Memory.Largest()/2)
	if limit := c.opts.Memory.Limit(); limit > 0 {
		total = min(total, limit/2)
	}
	if c.request.TryGrow(total - held) {
		return nil
	}

	if held > 0 { // count these bytes as Queued during the wait, or two requests could deadlock
		parked := c.opts.Memory.Hold(budget.Queued, c.client)
		if !parked.TryGrow(held) {
			return c.refuse(ctx, refusal.Memory)
		}
		defer parked.Release()
		c.request.Release()
	}

	if c.await(ctx, &c.request, total) != nil {
		return c.refuse(ctx, refusal.Memory)
	}
	return nil
}

// ShrinkRequest gives back what is reserved for the request above n bytes.
func (c *Call) ShrinkRequest(n int64) { c.request.Shrink(c.request.Bytes() - n) }

// ReleaseRequest gives back all that is reserved for the request.
func (c *Call) ReleaseRequest() { c.request.Release() }

// ReserveResponse waits for n bytes for a message of a stream, for as long as they may become available.
func (c *Call) ReserveResponse(ctx context.Context, n int64) error {
	defer c.releaseIfFinished()
	// Retry after each timeout. Only cancellation, or a size that can never fit, is an error.
	for {
		switch err := c.await(ctx, &c.response, n); {
		case err == nil:
			return nil
		case ctx.Err() != nil || errors.Is(err, budget.ErrTooLarge):
			return c.refuse(ctx, refusal.Memory)
		}
	}
}

// ReleaseResponse gives back what ReserveResponse has taken.
func (c *Call) ReleaseResponse() { c.response.Release() }

// await grows a hold within the timeout.
func (c *Call) await(ctx context.Context, h *budget.Hold, n int64) error {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	return h.Grow(ctx, n)
}

// refuse returns the error for a call that got no memory. A client that has given up was not refused.
func (c *Call) refuse(ctx context.Context, lacking refusal.Resource) error {
	if err := ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	c.opts.Refused.Report(c.peer, lacking)
	return c.opts.Refusal
}

// grpcRefusal changes the refusal of a long-lived call to Unavailable, the code on which etcd's client resumes watches.
func (c *Call) grpcRefusal(err error) error {
	if longLived := c.class == LongLived || c.class == Renewal; longLived && errors.Is(err, c.opts.Refusal) {
		return status.Error(codes.Unavailable, status.Convert(err).Message())
	}
	return err
}

// finish releases all memory of the call.
func (c *Call) finish() {
	c.mu.Lock()
	c.finished = true
	c.mu.Unlock()
	c.releaseIfFinished()
}

// releaseIfFinished also follows each reservation, because the goroutines of a stream may outlive its call.
func (c *Call) releaseIfFinished() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.finished {
		c.request.Release()
		c.response.Release()
		c.fixed.Release()
	}
}
