package admission

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// A Class is a group of calls with similar needs.
type Class uint8

// Each class except LongLived has a small reserve, which the other classes cannot exhaust.
const (
	Short     Class = iota
	LongLived       // clients decide how long it runs
	Renewal         // of leases
	Probe           // health checks and status
	Scrape          // metrics
	numClasses
)

const (
	// Window is how many bytes of an HTTP/2 stream a server must accept before the handler reads them.
	// It is about the protocol's initial value, which a client may use before it has the server's settings.
	Window = 64 << 10
	// SmallMessage is the size, in bytes, up to which a message is part of the fixed cost of its call.
	SmallMessage = 4 << 10

	// maxWaiting bounds the calls of a class that wait for their fixed cost, and so are not counted yet.
	maxWaiting = 64
	// reserveLimit gives each reserve 8 MiB: a Budget allows one kind a quarter of its limit.
	reserveLimit = 32 << 20
	// headerFieldBytes is the memory of a header field without its text.
	headerFieldBytes = 64
)

// Options configure a Controller. All fields except Refused are required.
type Options struct {
	Memory          *budget.Budget
	Timeout         time.Duration // of a request's wait for memory
	StallTimeout    time.Duration // see budget.StallTimeout
	MaxMessageBytes int           // of a gRPC request
	Refusal         error         // the gRPC status of a refused call
	Refused         refusal.Reporter

	// Client names the client of a context that has a gRPC peer.
	Client func(context.Context) budget.Client
	// Classify returns the class of a URL's path or of a full gRPC method name.
	Classify func(path string) Class
}

// A Controller admits the calls of all ports of a member.
type Controller struct {
	opts     Options
	reserves [numClasses]*budget.Budget
	waiting  [numClasses]atomic.Int32
	refusing atomic.Int32 // HTTP refusals that are being written
}

// New returns a Controller.
func New(o Options) *Controller {
	c := &Controller{opts: o}
	for _, class := range []Class{Short, Renewal, Probe, Scrape} {
		c.reserves[class] = budget.New(reserveLimit)
	}
	return c
}

// newCall returns a call that holds nothing yet. ctx has its peer.
func (c *Controller) newCall(ctx context.Context, path string) *Call {
	client := c.opts.Client(ctx)
	return &Call{
		opts: &c.opts, peer: ctx, client: client, class: c.opts.Classify(path),
		fixed:    c.opts.Memory.Hold(budget.Streams, client),
		request:  c.opts.Memory.Hold(budget.Requests, client),
		response: c.opts.Memory.Hold(budget.Responses, client),
	}
}

// tryAdmit takes the fixed cost of a call from the budget, or else from the reserve of its class.
func (c *Controller) tryAdmit(call *Call, cost int64) bool {
	if call.fixed.TryGrow(cost) {
		return true
	}

	reserve := c.reserves[call.class]
	if reserve == nil {
		return false
	}
	call.fixed = reserve.Hold(budget.Streams, call.client)
	return call.fixed.TryGrow(cost)
}

// admit waits for the fixed cost of a call. The error is a gRPC status.
func (c *Controller) admit(ctx context.Context, call *Call, cost int64) error {
	if c.tryAdmit(call, cost) {
		return nil
	}

	waiting := &c.waiting[call.class]
	defer waiting.Add(-1)
	if waiting.Add(1) > maxWaiting {
		return call.refuse(ctx, refusal.Streams)
	}
	if call.await(ctx, &call.fixed, cost) != nil {
		return call.refuse(ctx, refusal.Streams)
	}
	return nil
}

// headerBytes returns the memory of one copy of HTTP headers or gRPC metadata.
func headerBytes(header map[string][]string) int64 {
	n := 0
	for name, values := range header {
		for _, v := range values {
			n += headerFieldBytes + len(name) + len(v)
		}
	}
	return int64(n)
}
