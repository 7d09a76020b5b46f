package proposal

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/member/shares"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A delayed request is encoded, and in no batch yet, because the next one is full or the disk is behind.
type delayed struct {
	flow    shares.Flow
	own     bool   // see isOwn
	payload []byte // nil once the client has given up
	size    int    // bytes that the request adds to a batch
	weight  weight
	client  *waiter
	since   time.Time
}

// cost is the part of a batch that the request fills, as if in bytes. Requests of different
// callers are queued fairly by this cost.
func (d *delayed) cost() int {
	return d.size + batchBytes/batchRequests + d.weight.keys*(batchBytes/heavyKeys)
}

func (p *Proposer) flow(ctx context.Context, w weight) shares.Flow {
	return p.host.Caller(ctx).About(shares.KeyOf(w.of))
}

// delay puts a request into the overflow queue. If that is full, it evicts the newest requests of the heaviest flow. The
// caller holds p.mu. Error: ErrTooManyRequests.
func (p *Proposer) delay(f shares.Flow, w weight, encode func([]byte) ([]byte, error), client *waiter) error {
	own := isOwn(f, w)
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

	w.of = nil // see abandon
	d := &delayed{
		flow: f, own: own, payload: payload, size: len(payload) + w.bytes, weight: w, client: client, since: time.Now(),
	}
	client.delayed = d
	p.overflow.Push(f, d.cost(), d)
	p.count(d.size)
	p.fill(d.since)
	return nil
}

// abandon stops waiting for a request. A delayed request is freed at once, because the memory budget covers it
// only while its client waits.
func (p *Proposer) abandon(client *waiter) {
	client.giveUp()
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
		if d.client.left.Load() || now.Sub(d.since) > p.cfg.RequestTimeout/4*3 {
			p.refuse(d)
			continue
		}
		if !d.own && !p.ended && !p.reserve.Allows(d.flow, left) {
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
func (p *Proposer) admit(d *delayed) {
	if p.next == nil {
		p.next = p.newBatch()
	}
	b := p.next
	if len(b.waiters) == 0 || d.since.Before(b.begun) {
		b.begun = d.since
	}
	b.payload = append(b.payload, d.payload...)
	d.client.delayed = nil
	p.added(d.weight, d.client)
}

// refuse answers a request from the overflow queue that is in no batch. The caller holds p.mu.
func (p *Proposer) refuse(d *delayed) {
	p.count(-d.size)
	d.client.delayed = nil
	d.client.answer(fsm.Result{Err: ErrTooManyRequests})
}
