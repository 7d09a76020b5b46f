package proposal

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/internal/wait"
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

// size is what the request adds to that of a batch.
func (d *delayed) size() int { return len(d.payload) + d.weight.bytes }

// cost is the part of a batch that the request fills, as if in bytes. Requests of different
// callers go on in turns by it.
func (d *delayed) cost() int {
	return d.size() + batchBytes/batchRequests + d.weight.keys*(batchBytes/heavyKeys)
}

// flow returns the flow of a request.
func (p *Proposer) flow(ctx context.Context, w weight) shares.Flow {
	return p.host.Caller(ctx).About(shares.KeyOf(w.of))
}

// diskRoom is the host's. The reserve begins anew whenever the disk has caught up. The caller holds p.mu.
func (p *Proposer) diskRoom() (left int64, behind bool) {
	if left, behind = p.host.DiskRoom(); !behind {
		p.reserve.Reset()
	}
	return left, behind
}

// delay puts a request in line. If that is full, the newest requests of the greatest flow make room. The
// caller holds p.mu. Error: ErrTooManyRequests.
func (p *Proposer) delay(f shares.Flow, w weight, encode func([]byte) ([]byte, error), client *waiter) error {
	for p.queued > queueBytes {
		d, ok := p.line.Drop(f, 1)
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
	p.line.Push(f, d.cost(), d)
	p.count(d.size())
	return nil
}

// fill begins the next batch with requests in line, in turns by their callers. A request that has
// waited for most of its time is refused: it was not proposed, and that would no longer be certain
// if its time ended later. So is one for which the disk has no room any more. Otherwise the line of one
// flood would take all that the others have. The caller holds p.mu.
func (p *Proposer) fill(now time.Time) {
	left, behind := p.diskRoom()
	for p.line.Len() > 0 && (p.next == nil || !p.next.full()) {
		d, _ := p.line.Pop()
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

// refuse answers a request that was in line and is in no batch. The caller holds p.mu.
func (p *Proposer) refuse(d *delayed) {
	p.count(-d.size())
	d.client.answer(fsm.Result{Err: ErrTooManyRequests})
}
