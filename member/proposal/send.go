package proposal

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-kv/conclave/raftstore"
)

// sendAll sends batches until the member stops. Requests that arrive before it wakes share a batch.
func (p *Proposer) sendAll() {
	for p.ctx.Err() == nil {
		switch b, delay := p.nextBatch(); {
		case b != nil && p.overlaps(b):
			p.work.Go(func() { p.send(b) })
		case b != nil:
			p.send(b)
		case delay > 0:
			select {
			case <-time.After(delay):
			case <-p.ready:
			case <-p.ctx.Done():
			}
		default:
			select {
			case <-p.wake:
			case <-p.ctx.Done():
			}
		}
	}
}

// overlaps reports whether b may be in flight in addition to the maxInFlight batches. Such batches together are
// no more work than those, so a flood still waits in the fair queue.
func (p *Proposer) overlaps(b *batch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	small := b.weight.keys <= maxInFlight*heavyKeys/maxOverlapping && p.unapplied.Load() <= maxInFlight*batchBytes
	return p.linger.distant && small && len(p.proposed) <= maxOverlapping
}

// nextBatch removes the oldest batch from the queue and returns it. If the batch should stay there
// for a while, it returns only how long. If no request waits, it returns neither.
func (p *Proposer) nextBatch() (b *batch, delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == nil || len(p.next.waiters) == 0 {
		return nil, 0
	}

	now := time.Now()
	p.linger.checkDistance(p.host, now)
	if p.linger.active = !p.batchReady(); p.linger.active {
		if delay = p.linger.deadline(len(p.proposed)).Sub(now); delay > 0 {
			return nil, delay
		}
	}

	b, p.next = p.next, nil
	p.queued -= b.size()
	p.proposed[b.id] = b
	p.linger.recordSent(len(b.waiters), now)
	p.fill(now)
	return b, 0
}

// batchReady reports whether the next batch should be sent at once. The caller holds p.mu.
func (p *Proposer) batchReady() bool {
	return p.stopped || p.next.full() || p.linger.shouldSend(len(p.next.waiters), len(p.proposed), int(p.pending.Load()))
}

// Run sends batches until the member stops. Then it answers the requests in the queue with
// ErrStopped, and refuses new ones.
func (p *Proposer) Run() {
	for range maxInFlight {
		p.work.Go(p.sendAll)
	}
	p.retryThrottled() // returns when the member stops

	p.mu.Lock()
	p.stopped = true
	p.mu.Unlock()
	p.unthrottle()

	for b, _ := p.nextBatch(); b != nil; b, _ = p.nextBatch() {
		p.forget(b)
		b.fail(ErrStopped)
	}
	p.work.Wait()
}

func (p *Proposer) forget(b *batch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.proposed, b.id)
	p.linger.lastLatency = time.Since(b.createdAt)
	p.linger.recordDone(len(b.waiters), time.Now())
	p.unapplied.Add(-int64(b.size()))
}

// send proposes a batch, and proposes it again in later terms, until this member has applied it or it times
// out.
func (p *Proposer) send(b *batch) {
	defer p.recycle(b)
	defer p.forget(b)
	ctx, cancel := p.batchContext(b)
	defer cancel()

	for ctx.Err() == nil {
		lead, changed := p.node.Leadership()
		if lead.Leader != 0 {
			switch err := p.attempt(ctx, b, lead); {
			case err == nil:
				return
			case errors.Is(err, errDropped):
				continue
			case errors.Is(err, errStale) && p.node.ReadIndex(ctx) == nil:
				if remaining := p.checkAgain(b); remaining == 0 {
					return
				}
				continue
			}
		}

		select {
		case <-changed:
		case <-time.After(proposeRetryDelay):
		case <-ctx.Done():
		}
	}

	b.fail(p.host.TimeoutError())
}

// batchContext bounds how long a batch may wait for its outcome. Its time in the queue counts.
func (p *Proposer) batchContext(b *batch) (context.Context, context.CancelFunc) {
	return context.WithDeadline(p.ctx, b.createdAt.Add(p.cfg.RequestTimeout))
}

// errDropped: the attempt is definitely lost, and the next one may start at once.
var errDropped = errors.New("member: proposal was dropped")

// attempt proposes b in one term and waits until this member has applied it. It returns nil
// when b was answered, errDropped when a later term has begun without it, and
// raftstore.ErrNotLeader or errStale when it was definitely not proposed.
func (p *Proposer) attempt(ctx context.Context, b *batch, lead raftstore.Leadership) error {
	if p.isStale(b.checkedAt) { // the comparison that counts if this member leads
		return errStale
	}

	lost := p.beginAttempt(b, lead.Term)
	if lost == nil {
		return raftstore.ErrNotLeader
	}

	msg := p.encode(lead, b) // before b's buffer may be used again
	answered := make(chan error, 1)
	if lead.Leader == p.cfg.ID {
		answered <- p.sendToLeader(ctx, lead, msg) // returns once this member has applied it
	} else { // the leader need not respond to a success
		p.work.Go(func() { answered <- p.sendToLeader(ctx, lead, msg) })
	}

	for {
		select {
		case <-b.done:
			return nil
		case <-lost:
			return errDropped
		case err := <-answered:
			if errors.Is(err, raftstore.ErrNotLeader) || errors.Is(err, errStale) {
				b.markRejected()
				return err
			}
			// Either the batch is committed and not applied here yet, or its outcome is unknown. The log will tell.
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// beginAttempt records an attempt in a term, unless a later one has begun already.
func (p *Proposer) beginAttempt(b *batch, term uint64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.opened > term {
		return nil
	}
	return b.attempt(term)
}
