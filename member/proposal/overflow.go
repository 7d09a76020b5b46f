package proposal

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/member/shares"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A delayedRequest request is encoded, and in no batch yet, because the next one is full or the disk is behind.
type delayedRequest struct {
	flow     shares.Flow
	internal bool   // see isInternal
	payload  []byte // nil once the client has given up
	size     int    // bytes that the request adds to a batch
	weight   weight
	client   *waiter
	since    time.Time
}

// cost is the part of a batch that the request fills, as if in bytes. Requests of different
// callers are queued fairly by this cost.
func (d *delayedRequest) cost() int {
	return d.size + batchBytes/batchRequests + d.weight.keys*(batchBytes/heavyKeys)
}

func (p *Proposer) flow(ctx context.Context, w weight) shares.Flow {
	return p.host.Caller(ctx).About(shares.KeyOf(w.request))
}

// delay puts a request into the overflow queue. If that is full, it evicts the newest requests of the heaviest flow. The
// caller holds p.mu. Error: ErrTooManyRequests.
func (p *Proposer) delay(f shares.Flow, w weight, encode func([]byte) ([]byte, error), client *waiter) error {
	own := isInternal(f, w)
	for p.queued > queueBytes && !own {
		heaviest := &p.overflow
		if p.throttled.Len() > 0 {
			heaviest = &p.throttled
		}
		d, ok := heaviest.Drop(f, 1)
		if !ok {
			return ErrTooManyRequests
		}
		p.refuse(d)
	}

	payload, err := encode(nil)
	if err != nil {
		return err
	}

	w.request = nil // see abandon
	d := &delayedRequest{
		flow: f, internal: own, payload: payload, size: len(payload) + w.bytes, weight: w, client: client, since: time.Now(),
	}
	client.delayed = d
	p.overflow.Push(f, d.cost(), d)
	p.addQueued(d.size)
	p.fill(d.since)
	return nil
}

// abandon stops waiting for a request. A delayed request is freed at once, because the memory budget covers it
// only while its client waits.
func (p *Proposer) abandon(client *waiter) {
	client.abandon()
	p.mu.Lock()
	defer p.mu.Unlock()
	if client.delayed != nil {
		client.delayed.payload = nil
	}
}

// fill begins the next batch from the overflow queue, fairly among callers. It refuses a request that has
// used up most of its timeout, because its outcome is still definite now and would be unknown after a
// timeout. It throttles a request whose disk budget is exhausted, so that one flooding client cannot use
// up the share of all others. The caller holds p.mu.
func (p *Proposer) fill(now time.Time) {
	left, behind := p.diskBudget()
	for p.overflow.Len() > 0 && (p.next == nil || !p.next.full()) {
		d, _ := p.overflow.Pop()
		if d.client.abandoned.Load() || now.Sub(d.since) > p.cfg.RequestTimeout/4*3 {
			p.refuse(d)
			continue
		}
		if !d.internal && !p.stopped && !p.reserve.Allows(d.flow, left) {
			p.throttle(d)
			continue
		}
		if behind {
			p.reserve.Take(d.flow, d.size)
		}
		p.admit(d)
	}
}

// admit adds a delayed request to the next batch, which has room for it. The caller holds p.mu.
func (p *Proposer) admit(d *delayedRequest) {
	if p.next == nil {
		p.next = p.newBatch()
	}
	b := p.next
	if len(b.waiters) == 0 || d.since.Before(b.createdAt) {
		b.createdAt = d.since
	}
	b.payload = append(b.payload, d.payload...)
	d.client.delayed = nil
	p.recordAdded(d.weight, d.client)
}

// refuse answers a request from the overflow queue that is in no batch. The caller holds p.mu.
func (p *Proposer) refuse(d *delayedRequest) {
	p.addQueued(-d.size)
	d.client.delayed = nil
	d.client.deliver(fsm.Result{Err: ErrTooManyRequests})
}
