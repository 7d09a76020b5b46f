package proposal

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/member/shares"
)

const (
	// diskPoll is how often waiting requests check whether the disk has caught up.
	diskPoll = 5 * time.Millisecond
	// diskRetry is after how long they are examined again although it has not.
	diskRetry = 250 * time.Millisecond
)

// diskBudget returns Host.DiskRoom. The reserve is reset whenever the disk has caught up. The caller holds p.mu.
func (p *Proposer) diskBudget() (left int64, behind bool) {
	if left, behind = p.host.DiskRoom(); !behind {
		p.reserve.Reset()
	}
	return left, behind
}

// throttle sets aside a request whose caller has used up its share of the disk budget, so that the requests of
// other callers pass it. The caller holds p.mu.
func (p *Proposer) throttle(d *delayedRequest) {
	p.throttled.Push(d.flow, d.cost(), d)
	wait.Signal(p.throttling)
}

// retryThrottled retries the throttled requests whenever the disk has caught up, until the member stops.
func (p *Proposer) retryThrottled() {
	for {
		select {
		case <-p.throttling:
		case <-p.ctx.Done():
			return
		}
		awaitDisk(p.ctx, func() bool {
			_, behind := p.host.DiskRoom()
			return !behind
		})
		p.unthrottle()
	}
}

// unthrottle returns the throttled requests to the overflow queue, where fill decides about them again.
func (p *Proposer) unthrottle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.throttled.Len() > 0 {
		d, _ := p.throttled.Pop()
		p.overflow.Push(d.flow, d.cost(), d)
	}
	p.fill(time.Now())
}

// hasDiskBudget reports whether any of the disk budget is left.
func (p *Proposer) hasDiskBudget() bool {
	left, _ := p.host.DiskRoom()
	return left > 0
}

// awaitDisk waits up to diskRetry for a condition, and reports whether it holds.
func awaitDisk(ctx context.Context, holds func() bool) bool {
	for range diskRetry / diskPoll {
		if holds() {
			return true
		}
		if !wait.For(ctx, diskPoll) {
			break
		}
	}
	return false
}

// isInternal reports whether a request is one of the member itself, such as the renewal of leases. These are few and
// small, so neither a full queue nor a slow disk holds them back.
func isInternal(f shares.Flow, w weight) bool { return f.IsMember() && w.request == nil }
