package member

import (
	"cmp"
	"context"
	"errors"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/shares"
)

const (
	// responseBytes bounds the memory of all responses that are being built or sent
	// together, in bytes, unless one alone takes more.
	responseBytes = 256 << 20
	// shortResponse is the size, in bytes, up to which a response never waits for memory. So a
	// client that reads a long response slowly delays other long responses only.
	shortResponse = 1 << 20
	// maxShort is how many short responses may be in memory without waiting. Further ones count as long.
	maxShort = 128
	// tinyResponse is the size, in bytes, up to which a response does not count towards maxShort.
	tinyResponse = 64 << 10
	// buildersPerProcessor is how many responses are built at once for each processor. Some of
	// them may wait for the disk.
	buildersPerProcessor = 4
)

// ErrResponseTooLarge means that building a response would take more than half of the member's memory.
var ErrResponseTooLarge = errors.New("response needs more than half of the member's memory; read fewer keys per request")

// responseLimiter counts the memory of responses to reads: from when a response is built until it is
// sent to the client.
type responseLimiter struct {
	limit   int64
	largest int64            // memory that a single response may take, in bytes
	long    shares.Semaphore // held by the one response that is measured and waits for memory
	// building is held while a potentially long response is built. Building more at once would only make
	// short requests wait for a CPU.
	building shares.Semaphore
	// waiting counts the responses that hold long or wait for it. While there are any, a caller that already
	// has a long response in memory must wait with its next one. Otherwise it would take the memory that is
	// freed for others.
	waiting atomic.Int32
	used    atomic.Int64
	short   atomic.Int32 // responses with isShort

	mu    sync.Mutex            // not held for a short response while none waits
	freed chan struct{}         // closed and forgotten when used falls; nil: nobody waits for that
	has   map[shares.Caller]int // long responses in memory
}

func newResponseLimiter(limit int64) *responseLimiter {
	return &responseLimiter{
		limit: limit, largest: largestResponse(memoryLimit(os.DirFS("/")), debug.SetMemoryLimit(-1)),
		building: shares.Semaphore{Seats: buildersPerProcessor * runtime.GOMAXPROCS(0)}, has: make(map[shares.Caller]int),
	}
}

// largestResponse returns how much memory a single response may take. system is the memory of the host
// or the container, 0 if unknown, and configured is GOMEMLIMIT.
func largestResponse(system, configured int64) int64 {
	return max(min(cmp.Or(system, configured), configured)/2, responseBytes)
}

// now returns how many bytes are in use.
func (a *responseLimiter) now() int64 { return a.used.Load() }

// limitFor returns how many bytes may be in use when a response grows. A caller with other long responses in
// memory must leave a quarter to callers that have none, so that slow readers cannot shut out all others. mu
// is held.
func (a *responseLimiter) limitFor(of *ResponseMemory) int64 {
	others := a.has[of.flow.Caller]
	if of.isLong {
		others--
	}
	if others > 0 {
		return a.limit / 4 * 3
	}
	return a.limit
}

// A ResponseMemory accounts for the memory of one response. A caller of Range, DeleteRange or Txn may
// put one into the context, and then must call Sent when the response's memory is free again.
// One goroutine at a time may use it.
type ResponseMemory struct {
	of      *responseLimiter
	flow    shares.Flow
	request any   // until the response is built
	weight  int64 // see Weigh; 0 means 1
	isLong  bool  // counted in of.has
	isShort bool  // counted in of.short
	taken   int64
	left    int64 // reserved and not taken yet
	// waited: the response has waited for its memory, and charge refuses it nothing. It may
	// need more than was measured, because it is built from a newer state.
	waited bool
}

type responseKey struct{}

// responseContext is a context with a ResponseMemory in one allocation. Every read has one.
type responseContext struct {
	context.Context
	answer ResponseMemory
}

func (c *responseContext) Value(key any) any {
	if _, ok := key.(responseKey); ok {
		return &c.answer
	}
	return c.Context.Value(key)
}

// WithResponseMemory returns ctx with a ResponseMemory for one call. The ResponseMemory refers to ctx,
// so a caller that keeps it after the call must keep a copy instead.
func WithResponseMemory(ctx context.Context) (context.Context, *ResponseMemory) {
	c := &responseContext{Context: ctx}
	return c, &c.answer
}

func responseMemoryOf(ctx context.Context) *ResponseMemory {
	a, _ := ctx.Value(responseKey{}).(*ResponseMemory)
	return a
}

// To names the request, whose keys select the flow for fair queuing.
func (a *ResponseMemory) To(request any) { a.request = request }

// Weigh counts each byte of the response n times, for a caller that converts it to another format.
func (a *ResponseMemory) Weigh(n int64) { a.weight = n }

func (a *ResponseMemory) bind(ctx context.Context, m *Member) {
	if a.of == nil {
		a.of, a.flow = m.responses, m.caller(ctx).About(shares.KeyOf(a.request))
		a.request = nil
	}
}

// Bytes returns how many bytes the ResponseMemory accounts for.
func (a *ResponseMemory) Bytes() int64 { return a.taken + a.left }

// Sent releases all bytes that the ResponseMemory accounts for.
func (a *ResponseMemory) Sent() { a.Shrink(0) }

// Shrink releases the bytes beyond n.
func (a *ResponseMemory) Shrink(n int64) {
	if n <= tinyResponse {
		a.leaveShort()
	}
	more := a.Bytes() - n
	if more <= 0 {
		return
	}
	a.taken, a.left = n, 0
	a.of.used.Add(-more)
	if !a.isLong && a.of.waiting.Load() == 0 {
		return
	}
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	if a.isLong && n <= tinyResponse {
		a.isLong = false
		if a.of.has[a.flow.Caller]--; a.of.has[a.flow.Caller] == 0 {
			delete(a.of.has, a.flow.Caller)
		}
	}
	if a.of.freed != nil {
		close(a.of.freed)
		a.of.freed = nil
	}
}

// staysShort reports whether a response of n bytes is exempt from the limit of all responses.
func (a *ResponseMemory) staysShort(n int64) bool {
	switch {
	case n <= tinyResponse:
		return true
	case n > shortResponse || a.isLong:
	case a.isShort:
		return true
	default:
		a.isShort = true
		if a.of.short.Add(1) <= maxShort {
			return true
		}
	}
	a.leaveShort()
	return false
}

func (a *ResponseMemory) leaveShort() {
	if a.isShort {
		a.isShort = false
		a.of.short.Add(-1)
	}
}

// charge accounts for n more bytes. It returns false if the limits do not allow them.
func (a *ResponseMemory) charge(n int64) bool {
	if n *= max(a.weight, 1); a.taken+n > a.of.largest {
		return false
	}
	reserved := min(n, a.left)
	more := n - reserved
	if !a.staysShort(a.taken + n) {
		a.of.mu.Lock()
		defer a.of.mu.Unlock()
		if !a.waited && a.mustWait(more) {
			return false
		}
		if !a.isLong {
			a.isLong = true
			a.of.has[a.flow.Caller]++
		}
	}
	a.of.used.Add(more)
	a.left -= reserved
	a.taken += n
	return true
}

// mustWait reports whether a long response must wait before it takes more bytes. a.of.mu is held.
func (a *ResponseMemory) mustWait(more int64) bool {
	wouldOvertake := !a.isLong && a.of.waiting.Load() > 0 && a.of.has[a.flow.Caller] > 0
	return wouldOvertake || a.of.used.Load()+more > a.of.limitFor(a)
}

// reserve waits until n bytes are free and reserves them. If n is beyond the limit, it waits
// until no other response uses memory.
func (a *ResponseMemory) reserve(ctx context.Context, n int64) error {
	for {
		a.of.mu.Lock()
		if budget := a.of.limitFor(a); a.of.used.Load()+min(n, budget) <= budget {
			a.of.used.Add(n)
			a.left, a.waited = n, true
			a.of.mu.Unlock()
			return nil
		}
		if a.of.freed == nil {
			a.of.freed = make(chan struct{})
		}
		freed := a.of.freed
		a.of.mu.Unlock()
		select {
		case <-freed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// withinMemory builds a response within the limit of responses. If too little memory is free, it
// drops the response, measures how much it needs, waits for that, and builds it again. So no
// response holds memory while it waits, and two cannot wait for each other.
func withinMemory(ctx context.Context, m *Member, build func(*kv.Budget) error) error {
	a := responseMemoryOf(ctx)
	if a == nil {
		return build(nil)
	}
	quick := isQuick(a.request)
	a.bind(ctx, m)
	if !quick {
		build = m.responses.fairly(ctx, a.flow, build)
	}
	budget := &kv.Budget{Take: a.charge, Longest: kv.MaxResponse}
	err := build(budget)
	if !errors.Is(err, kv.ErrOverBudget) {
		return err
	}
	a.Sent()
	if err := m.waitForMemory(ctx, a, build); err != nil {
		return err
	}
	if err = build(budget); errors.Is(err, kv.ErrOverBudget) { // it has grown since it was measured
		return ErrResponseTooLarge
	}
	return err
}

// quickTxn is the number of single keys that a transaction may read without fair queuing.
const quickTxn = 8

// isQuick reports whether a request reads only a few single keys.
func isQuick(request any) bool {
	r, ok := request.(*pb.TxnRequest)
	if !ok || len(r.Success) > quickTxn || len(r.Failure) > quickTxn {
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

// keepValue accounts for a response with one value that was read without a kv.Budget. It returns false
// if the limits do not allow it.
func keepValue(ctx context.Context, m *Member, resp *pb.RangeResponse) bool {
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
	return a.charge(n)
}

// fairly returns build, wrapped so that it first acquires the fair semaphore.
func (a *responseLimiter) fairly(ctx context.Context, f shares.Flow, build func(*kv.Budget) error) func(*kv.Budget) error {
	return func(budget *kv.Budget) error {
		if a.building.Begin(ctx, f) != nil {
			return contextError(ctx)
		}
		defer a.building.End()
		return build(budget)
	}
}

// waitForMemory measures a response and waits until it can be built.
func (m *Member) waitForMemory(ctx context.Context, a *ResponseMemory, build func(*kv.Budget) error) error {
	wait, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout)
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()
	m.responses.waiting.Add(1)
	defer m.responses.waiting.Add(-1)
	if m.responses.long.Begin(wait, a.flow) != nil {
		if m.ctx.Err() != nil {
			return ErrStopped
		}
		return m.memoryTimeout(ctx)
	}
	defer m.responses.long.End()
	need := int64(0)
	err := build(&kv.Budget{Measure: true, Longest: kv.MaxResponse, Take: func(n int64) bool {
		need += n * max(a.weight, 1)
		return need <= m.responses.largest && wait.Err() == nil
	}})
	switch {
	case need > m.responses.largest:
		return ErrResponseTooLarge
	case errors.Is(err, kv.ErrOverBudget): // it took too long
		return m.memoryTimeout(ctx)
	case err != nil:
		return err
	}
	if a.reserve(wait, need) != nil {
		return m.memoryTimeout(ctx)
	}
	return nil
}

// memoryTimeout returns the error for a response that got no memory in time.
func (m *Member) memoryTimeout(ctx context.Context) error {
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	return ErrTooManyRequests
}
