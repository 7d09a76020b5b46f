package member

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/shares"
)

const (
	// tinyResponse is the size, in bytes, up to which a response is part of the fixed cost of its call.
	tinyResponse = 8 << 10
	// responseStep is the most that a growing response takes in advance, so that it need not ask for each key.
	responseStep = 64 << 10
	// maxUnmeasured is the memory that a response may take before it is measured. A member with much memory
	// would otherwise build gigabytes of a response that turns out to be too long.
	maxUnmeasured = 256 << 20
	// memoryWaitTimeouts is how many request timeouts a read waits for memory. Responses that stall are reset, so it
	// waits for ones that are being sent, perhaps over a slow network.
	memoryWaitTimeouts = 4
	// buildersPerProcessor is how many responses are built at once for each processor. Some of
	// them may wait for the disk. Building more would only make short requests wait for a CPU.
	buildersPerProcessor = 4
)

// ErrResponseTooLarge means that building a response would take more than half of the member's memory, or
// more than its data leaves.
var ErrResponseTooLarge = errors.New("response needs more than half of the member's memory; read fewer keys per request")

// A ResponseMemory accounts for the memory of one response. A caller of Range, DeleteRange or Txn may
// put one into the context, and then must call Sent when the response's memory is free again.
// One goroutine at a time may use it.
type ResponseMemory struct {
	bound    bool // flow and hold are set
	flow     shares.Flow
	hold     budget.Hold
	request  any   // until the response is built
	weight   int64 // see Weigh; 0 means 1
	overlap  int64 // see Overlap
	expected int64 // by a value that chargeValue could not keep; saves measuring it
	used     int64 // by the response
	held     int64 // in hold; at least taken, unless the response is tiny
}

type responseKey struct{}

// responseContext is a context with a ResponseMemory in one allocation. Every read has one.
type responseContext struct {
	context.Context
	memory ResponseMemory
}

func (c *responseContext) Value(key any) any {
	if _, ok := key.(responseKey); ok {
		return &c.memory
	}
	return c.Context.Value(key)
}

// WithResponseMemory returns ctx with a ResponseMemory for one call. The ResponseMemory refers to ctx,
// so a caller that keeps it after the call must keep a copy instead.
func WithResponseMemory(ctx context.Context) (context.Context, *ResponseMemory) {
	c := &responseContext{Context: ctx}
	return c, &c.memory
}

func responseMemoryOf(ctx context.Context) *ResponseMemory {
	a, _ := ctx.Value(responseKey{}).(*ResponseMemory)
	return a
}

// To names the request, whose keys select the flow for fair queuing.
func (a *ResponseMemory) To(request any) { a.request = request }

// Weigh counts each byte of the response n times, for a caller that converts it to another format.
func (a *ResponseMemory) Weigh(n int64) { a.weight = n }

// Overlap is for a caller that drops records while it encodes them. See kv.Budget.Overlap.
func (a *ResponseMemory) Overlap(bytes int64) { a.overlap = bytes }

func (a *ResponseMemory) bind(ctx context.Context, m *Member) {
	if a.bound {
		return
	}
	a.flow = m.caller(ctx).About(shares.KeyOf(a.request))
	a.hold = m.cfg.Memory.Hold(budget.Responses, a.flow.Caller)
	a.bound = true
	a.request = nil
}

// Bytes returns how many bytes the ResponseMemory accounts for.
func (a *ResponseMemory) Bytes() int64 { return a.used }

// Sent releases all bytes that the ResponseMemory accounts for.
func (a *ResponseMemory) Sent() { a.Shrink(0) }

// Shrink releases the bytes beyond n.
func (a *ResponseMemory) Shrink(n int64) {
	a.used = min(a.used, n)
	if a.held > n {
		a.hold.Shrink(a.held - n)
		a.held = n
	}
}

// charge accounts for n more bytes. It returns false if they must first be measured and reserved.
func (a *ResponseMemory) charge(n int64) bool {
	size := a.used + n*max(a.weight, 1)
	if size > max(a.held, tinyResponse) {
		more := size - a.held + min(a.used, responseStep)
		if size > maxUnmeasured || !a.hold.TryGrow(more) {
			return false
		}
		a.held += more
	}
	a.used = size
	return true
}

// withinMemory builds a response within the member's memory budget. If too little memory is free, it
// drops the response, measures how much it needs, waits for that, and builds it again. So no
// response holds memory while it waits, and two cannot wait for each other.
func withinMemory(ctx context.Context, m *Member, build func(*kv.Budget) error) error {
	return m.buildResponse(ctx, memoryWaitTimeouts*m.cfg.RequestTimeout, build)
}

// buildResponse is withinMemory with a timeout for the wait.
func (m *Member) buildResponse(ctx context.Context, timeout time.Duration, build func(*kv.Budget) error) error {
	a := responseMemoryOf(ctx)
	if a == nil {
		return build(nil)
	}
	quick := isQuick(a.request)
	a.bind(ctx, m)
	build = m.withFairQueuing(ctx, a.flow, quick, build)

	limits := &kv.Budget{Take: a.charge, Longest: kv.MaxResponse, Overlap: a.overlap}
	err := kv.ErrOverBudget
	if a.expected == 0 {
		err = build(limits)
	}
	if !errors.Is(err, kv.ErrOverBudget) {
		return err
	}

	waitCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()
	for errors.Is(err, kv.ErrOverBudget) { // again if the response has grown since it was measured
		a.Sent()
		if waitCtx.Err() != nil {
			return m.memoryTimeout(ctx)
		}
		if err = m.reserveResponse(waitCtx, a, build); err == nil {
			err = build(limits)
		}
	}
	return err
}

// reserveResponse measures a response, and waits for its memory. It returns kv.ErrOverBudget if waitCtx is done first.
func (m *Member) reserveResponse(waitCtx context.Context, a *ResponseMemory, build func(*kv.Budget) error) error {
	largest := m.cfg.Memory.Largest()
	need, err := a.measure(waitCtx, largest, build)
	if need > largest {
		return ErrResponseTooLarge
	}
	if err != nil {
		return err
	}

	need = min(need+need/32, largest) // keys may be written during the wait
	switch err := a.hold.Grow(waitCtx, need); {
	case errors.Is(err, budget.ErrTooLarge):
		return ErrResponseTooLarge
	case err != nil:
		return kv.ErrOverBudget
	}
	a.held = need
	return nil
}

// measure returns the memory that a response needs. It stops counting beyond largest, or when ctx is done.
func (a *ResponseMemory) measure(ctx context.Context, largest int64, build func(*kv.Budget) error) (need int64, err error) {
	if a.expected > 0 {
		need = a.expected
		a.expected = 0
		return need, nil
	}

	err = build(&kv.Budget{Measure: true, Longest: kv.MaxResponse, Overlap: a.overlap, Take: func(n int64) bool {
		need += n * max(a.weight, 1)
		return need <= largest && ctx.Err() == nil
	}})
	return need, err
}

// memoryTimeout returns the error for a response that got no memory in time.
func (m *Member) memoryTimeout(ctx context.Context) error {
	switch {
	case m.ctx.Err() != nil:
		return ErrStopped
	case ctx.Err() != nil:
		return contextError(ctx)
	}
	return refusal.For(refusal.Memory, ErrTooManyRequests)
}

// itemBytes is the approximate memory of an item of a response, such as a key or a lease, without its content.
const itemBytes = 128

// chargeItems accounts for a response that the store does not count itself. Its content exists twice while it is encoded.
// limits may be nil. Error: kv.ErrOverBudget.
func chargeItems(limits *kv.Budget, items, contentBytes int) error {
	if limits != nil && !limits.Take(int64(items)*itemBytes+2*int64(contentBytes)) {
		return kv.ErrOverBudget
	}
	return nil
}

// isMeasuring reports whether a response is only being measured, and must not be kept.
func isMeasuring(limits *kv.Budget) bool { return limits != nil && limits.Measure }

// quickReads counts the running reads of single keys that have skipped the fair queue. Each has a value in memory
// before the budget counts it, so thousands at once could exceed the limit.
type quickReads struct{ running atomic.Int32 }

var maxQuickReads = int32(buildersPerProcessor * runtime.GOMAXPROCS(0))

// begin reports whether another read may skip the queue. If so, the caller must call end.
func (q *quickReads) begin() bool {
	if q.running.Add(1) > maxQuickReads {
		q.end()
		return false
	}
	return true
}

func (q *quickReads) end() { q.running.Add(-1) }

// maxQuickTxnKeys is the number of single keys that a transaction may read without fair queuing.
const maxQuickTxnKeys = 8

// isQuick reports whether a request reads only a few single keys.
func isQuick(request any) bool {
	r, ok := request.(*pb.TxnRequest)
	if !ok || len(r.Success) > maxQuickTxnKeys || len(r.Failure) > maxQuickTxnKeys {
		return false
	}
	for _, ops := range [2][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			if q := op.GetRequestRange(); q == nil || len(q.RangeEnd) > 0 {
				return false
			}
		}
	}
	return true
}

// chargeValue accounts for a response with one value that was read without a kv.Budget. It returns false
// if the limits do not allow it.
func chargeValue(ctx context.Context, m *Member, resp *pb.RangeResponse) bool {
	if len(resp.GetKvs()) == 0 {
		return true
	}
	n := 2 * int64(len(resp.Kvs[0].Key)+len(resp.Kvs[0].Value))
	if n <= tinyResponse {
		return true
	}

	a := responseMemoryOf(ctx)
	if a == nil {
		return true
	}
	a.bind(ctx, m)
	if a.charge(n) {
		return true
	}

	const framing = 1 << 10 // more than the store adds for one key
	a.expected = (n + framing) * max(a.weight, 1)
	m.cfg.Memory.AwaitRoom() // the value is garbage now
	return false
}

// withFairQueuing returns build, wrapped so that it first waits for its turn to use a processor. A quick one waits only
// if many run already.
func (m *Member) withFairQueuing(ctx context.Context, f shares.Flow, quick bool, build func(*kv.Budget) error) func(*kv.Budget) error {
	return func(limits *kv.Budget) error {
		switch {
		case quick && m.quickReads.begin():
			defer m.quickReads.end()
		case m.builders.Begin(ctx, f) == nil:
			defer m.builders.End()
		default:
			return contextError(ctx)
		}

		m.cfg.Memory.AwaitRoom() // a response that does not fit becomes garbage at once
		return build(limits)
	}
}
