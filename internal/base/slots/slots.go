package slots

import (
	"context"
	"errors"
	"slices"
	"sync"
)

const (
	// maxWaiting bounds the callers that wait for a slot, maxWaitingOfOne those of one source.
	maxWaiting      = 1000
	maxWaitingOfOne = maxWaiting / 4
)

// ErrBusy means that too many callers are waiting for a slot.
var ErrBusy = errors.New("too many callers are waiting")

// A Pool bounds how many callers work at once. Waiting callers are served round-robin by source, so a
// source with many requests delays each other source by only one of them.
type Pool struct {
	mu      sync.Mutex
	free    int
	waiting int
	queues  map[string][]chan struct{} // by source, longest first; each is closed when it has a slot
	sources []string                   // those that wait, in the order of their turns
}

// New returns a Pool of n slots.
func New(n int) *Pool {
	return &Pool{free: n, queues: make(map[string][]chan struct{})}
}

// Acquire waits for a slot for a source. The caller must return it with Release. Errors: ErrBusy,
// those of ctx.
func (p *Pool) Acquire(ctx context.Context, source string) error {
	mine, err := p.acquireOrQueue(source)
	if mine == nil {
		return err
	}
	select {
	case <-mine:
		return nil
	case <-ctx.Done():
		if !p.leaveQueue(source, mine) {
			p.Release() // it was given meanwhile
		}
		return ctx.Err()
	}
}

// acquireOrQueue takes a free slot, or joins the queue of the source and returns its channel.
func (p *Pool) acquireOrQueue(source string) (mine chan struct{}, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	queue := p.queues[source]
	switch {
	case p.free > 0: // then nobody waits
		p.free--
		return nil, nil
	case p.waiting >= maxWaiting || len(queue) >= maxWaitingOfOne:
		return nil, ErrBusy
	case len(queue) == 0:
		p.sources = append(p.sources, source)
	}
	mine = make(chan struct{})
	p.queues[source] = append(queue, mine)
	p.waiting++
	return mine, nil
}

// leaveQueue removes a caller that gave up from its queue. It returns false if the caller is not in it
// any more, because it got a slot.
func (p *Pool) leaveQueue(source string, mine chan struct{}) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	queue := p.queues[source]
	i := slices.Index(queue, mine)
	if i < 0 {
		return false
	}
	p.waiting--
	if queue = slices.Delete(queue, i, i+1); len(queue) > 0 {
		p.queues[source] = queue
		return true
	}
	delete(p.queues, source)
	p.sources = slices.DeleteFunc(p.sources, func(s string) bool { return s == source })
	return true
}

// Release returns a slot, which goes to the source whose turn it is.
func (p *Pool) Release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting == 0 {
		p.free++
		return
	}
	source := p.sources[0]
	p.sources = p.sources[1:]
	queue := p.queues[source]
	close(queue[0])
	p.waiting--
	if queue = queue[1:]; len(queue) == 0 {
		delete(p.queues, source)
		return
	}
	p.queues[source] = queue
	p.sources = append(p.sources, source)
}
