package proposal

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/member/shares"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// maxInFlight bounds how many batches wait for their outcome at once. Distant members add overlapping ones.
	maxInFlight, maxOverlapping = 4, 2 * distantBatches
	// queueBytes bounds the requests in the queue, in bytes. It is the same with any memory limit, because
	// the transports charge these requests to the memory budget.
	queueBytes = 64 << 20
	// proposeRetryDelay is the pause before a batch that was definitely not proposed is proposed
	// again, unless leadership changes first.
	proposeRetryDelay = 10 * time.Millisecond
)

// Config describes a Proposer's member.
type Config struct {
	// ID is this member's id.
	ID uint64
	// RequestTimeout bounds how long a request may wait for its outcome.
	RequestTimeout time.Duration
	// FirstBatch is the first batch id. See member.Config.
	FirstBatch uint64
}

// A Proposer collects concurrent requests into batches, and keeps a few batches in flight.
//
// A batch is proposed for one term. If it gets into the log in another term, every member skips it.
// So it can be proposed again as soon as a later term has begun without it.
type Proposer struct {
	cfg   Config
	host  Host
	ctx   context.Context // ends when the member stops
	node  *raftstore.Node // since Start
	wake  chan struct{}   // a batch has its first request; with room for all goroutines that send
	ready chan struct{}   // the next batch waits no longer
	work  sync.WaitGroup

	throttling chan struct{} // a request was throttled

	heavy     shares.Semaphore // held by the one heavy request of this member that is not applied yet
	forwarded forwardDedup
	timer     wait.SharedTimer // of the requests that wait for their outcome
	waiters   sync.Pool        // for reuse; a waiter serves one request at a time

	mu          sync.Mutex
	next        *batch                        // the next one to be sent; nil if it has no request yet
	overflow    shares.Queue[*delayedRequest] // requests that do not fit into next
	throttled   shares.Queue[*delayedRequest] // requests that wait for the disk
	queued      int                           // bytes in next, overflow and throttled
	reserve     shares.Reserve                // bytes that went into batches since the disk is behind
	nextID      uint64
	proposed    map[uint64]*batch // sent by this member, and without an outcome
	linger      linger            // how long next waits for more requests
	opened      uint64            // newest term known to have begun
	freeBuffers []buffers         // of batches that were answered; one for each in flight
	stopped     bool              // the member stops, and new requests are refused

	pending   atomic.Int64  // requests that wait for their outcome
	failed    atomic.Uint64 // requests that got no outcome
	unapplied atomic.Int64  // about how many bytes of accepted requests are not applied yet
}

// New makes a Proposer for a member that stops when ctx ends.
func New(ctx context.Context, cfg Config, host Host) *Proposer {
	return &Proposer{
		cfg: cfg, host: host, ctx: ctx,
		wake:       make(chan struct{}, maxInFlight),
		ready:      make(chan struct{}, 1),
		throttling: make(chan struct{}, 1),
		waiters:    sync.Pool{New: func() any { return newWaiter() }},
		nextID:     cfg.FirstBatch,
		proposed:   make(map[uint64]*batch),
	}
}

// Start gives the Proposer the node that it proposes to. Call it before Run.
func (p *Proposer) Start(node *raftstore.Node) { p.node = node }

// Go runs f on a goroutine that Run waits for.
func (p *Proposer) Go(f func()) { p.work.Go(f) }

// Pending returns how many requests wait for their outcome.
func (p *Proposer) Pending() int64 { return p.pending.Load() }

// Failed returns how many requests got no outcome.
func (p *Proposer) Failed() uint64 { return p.failed.Load() }

// Unapplied returns about how many bytes of accepted requests are not applied yet.
func (p *Proposer) Unapplied() int64 { return p.unapplied.Load() }

// Propose proposes a request of this member, or one about the cluster itself, and waits until this member has
// applied it. origin is the caller. It returns the response, or the same errors as Replicate.
func (p *Proposer) Propose(ctx context.Context, origin fsm.Origin, kind fsm.Kind, msg proto.Message) (any, error) {
	if err := p.host.CheckLevel(kind); err != nil {
		return nil, err
	}
	certificate, err := p.checkCertificate(ctx)
	if err != nil {
		return nil, err
	}

	return p.submit(ctx, weight{}, certificate, func(dst []byte) ([]byte, error) {
		return fsm.AppendRequest(dst, kind, origin, msg)
	})
}

// ProposeEncoded is Propose for a request of this member that is encoded already, and has no
// response but an error. It does not check the certificate of a caller in ctx.
func (p *Proposer) ProposeEncoded(ctx context.Context, kind fsm.Kind, body []byte) error {
	if err := p.host.CheckLevel(kind); err != nil {
		return err
	}
	_, err := p.submit(ctx, weight{}, certificateCheck{}, func(dst []byte) ([]byte, error) {
		return fsm.AppendRaw(dst, kind, fsm.ByMember, body), nil
	})
	return err
}

// submit puts a request into a batch and waits for its outcome.
func (p *Proposer) submit(ctx context.Context, w weight, certificate certificateCheck, encode func([]byte) ([]byte, error)) (any, error) {
	client := p.waiters.Get().(*waiter)
	client.certificate = certificate
	client.groupSize = w.groupSize
	if w.keys > heavyKeys {
		if err := p.acquireHeavy(ctx, p.flow(ctx, w), client); err != nil {
			return nil, err
		}
	}
	if err := p.enqueue(ctx, w, encode, client); err != nil {
		client.releaseHeavy()
		return nil, err
	}

	p.pending.Add(1)
	defer p.pending.Add(-1)
	r, ok := wait.Receive(ctx, client.result, &p.timer)
	if !ok {
		p.abandon(client)
		p.failed.Add(1)
		return nil, ContextError(ctx)
	}
	p.waiters.Put(client)

	if r.Owed != nil {
		r.Err = p.host.CompleteResponse(ctx, r.Owed)
	}
	if isOutcomeUnknown(r.Err) {
		p.failed.Add(1)
	}
	return r.Response, r.Err
}

// isOutcomeUnknown reports whether the outcome of a request is unknown after err.
func isOutcomeUnknown(err error) bool {
	return errors.Is(err, ErrTimeout) || errors.Is(err, ErrTimeoutLeaderFail) || errors.Is(err, ErrStopped)
}

// enqueue adds a request to the next batch. If that is full or the disk is behind, the request goes through the
// overflow queue.
func (p *Proposer) enqueue(ctx context.Context, w weight, encode func([]byte) ([]byte, error), client *waiter) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return ErrStopped
	}
	_, behind := p.diskBudget()
	waits := p.overflow.Len() > 0 || (p.next != nil && p.next.full())
	if !waits && !behind {
		return p.addToBatch(w, encode, client)
	}
	return p.delay(p.flow(ctx, w), w, encode, client)
}

// addToBatch adds a request to the next batch, which has room for it. The caller holds p.mu.
func (p *Proposer) addToBatch(w weight, encode func([]byte) ([]byte, error), client *waiter) error {
	if p.next == nil {
		p.next = p.newBatch()
	}
	b := p.next
	before := len(b.payload)
	payload, err := encode(b.payload)
	if err != nil {
		return err
	}
	b.payload = payload
	if len(b.waiters) == 0 {
		b.createdAt = time.Now() // earlier requests of this batch may have been refused
	}
	p.addQueued(len(payload) - before + w.bytes)
	p.recordAdded(w, client)
	return nil
}

// recordAdded records a request that was appended to the payload of the next batch. The caller holds p.mu.
func (p *Proposer) recordAdded(w weight, client *waiter) {
	b := p.next
	b.waiters = append(b.waiters, client)
	b.weight.add(w)
	b.addCheck(client.certificate)
	client.payloadEnd = len(b.payload)

	if len(b.waiters) == 1 {
		wait.Signal(p.wake)
	} else if p.linger.active && p.batchReady() {
		wait.Signal(p.ready)
	}
}

// addQueued adds to the bytes that are queued and not applied. The caller holds p.mu.
func (p *Proposer) addQueued(bytes int) {
	p.queued += bytes
	p.unapplied.Add(int64(bytes))
}

// newBatch makes a batch with the next id. The caller holds p.mu.
func (p *Proposer) newBatch() *batch {
	b := newBatch(p.nextID)
	p.nextID++
	if n := len(p.freeBuffers); n > 0 {
		b.payload = p.freeBuffers[n-1].payload
		b.waiters = p.freeBuffers[n-1].waiters
		p.freeBuffers = p.freeBuffers[:n-1]
	}
	return b
}

// recycle keeps the buffers of a batch that was answered, unless a large request has made them
// large.
func (p *Proposer) recycle(b *batch) {
	spare := b.release()
	if cap(spare.payload) > 2*batchBytes {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.freeBuffers) < maxInFlight {
		p.freeBuffers = append(p.freeBuffers, spare)
	}
}
