package proposal

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/member/shares"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A delayed request is encoded, and in no batch yet, because the next one is full.
type delayed struct {
	flow    shares.Flow
	payload []byte
	weight  weight
	client  *waiter
	since   time.Time
}

// size returns the bytes that the request adds to a batch.
func (d *delayed) size() int { return len(d.payload) + d.weight.bytes }

// cost is the part of a batch that the request fills, as if in bytes. Requests of different
// callers are queued fairly by this cost.
func (d *delayed) cost() int {
	return d.size() + batchBytes/batchRequests + d.weight.keys*(batchBytes/heavyKeys)
}

func (p *Proposer) flow(ctx context.Context, w weight) shares.Flow {
	return p.host.Caller(ctx).About(shares.KeyOf(w.of))
}

// diskBudget returns Host.DiskRoom. The reserve is reset whenever the disk has caught up. The caller holds p.mu.
func (p *Proposer) diskBudget() (left int64, behind bool) {
	if left, behind = p.host.DiskRoom(); !behind {
		p.reserve.Reset()
	}
	return left, behind
}

// delay puts a request into the overflow queue. If that is full, it evicts the newest requests of the heaviest flow. The
// caller holds p.mu. Error: ErrTooManyRequests.
func (p *Proposer) delay(f shares.Flow, w weight, encode func([]byte) ([]byte, error), client *waiter) error {
	for p.queued > queueBytes {
		d, ok := p.overflow.Drop(f, 1)
		if !ok {
			return ErrTooManyRequests
		}
		p.refuse(d)
	}
	payload, err := encode(nil)
	if err != nil {
		return err
	}
	d := &delayed{flow: f, payload: payload, weight: w, client: client, since: time.Now()}
	p.overflow.Push(f, d.cost(), d)
	p.count(d.size())
	return nil
}

// fill begins the next batch from the overflow queue, fairly among callers. It refuses a request that has
// used up most of its timeout, because its outcome is still definite now and would be unknown after a
// timeout. It also refuses a request whose disk budget is exhausted, so that one flooding client cannot use
// up the share of all others. The caller holds p.mu.
func (p *Proposer) fill(now time.Time) {
	left, behind := p.diskBudget()
	for p.overflow.Len() > 0 && (p.next == nil || !p.next.full()) {
		d, _ := p.overflow.Pop()
		if d.client.left.Load() || now.Sub(d.since) > p.cfg.RequestTimeout/4*3 || !p.reserve.Allows(d.flow, left) {
			p.refuse(d)
			continue
		}
		if behind {
			p.reserve.Take(d.flow, d.size())
		}
		if p.next == nil {
			p.next = p.newBatch()
			p.next.begun = d.since
			wait.Signal(p.wake)
		}
		b := p.next
		if d.since.Before(b.begun) {
			b.begun = d.since
		}
		b.payload = append(b.payload, d.payload...)
		b.waiters = append(b.waiters, d.client)
		b.weight.plus(d.weight)
	}
}

// refuse answers a request from the overflow queue that is in no batch. The caller holds p.mu.
func (p *Proposer) refuse(d *delayed) {
	p.count(-d.size())
	d.client.answer(fsm.Result{Err: ErrTooManyRequests})
}
