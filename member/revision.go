package member

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Following describes the cluster that this one copies.
type Following = fsm.Following

// revisionNotifier lets requests wait for a revision of this member's own state.
type revisionNotifier struct {
	waiting atomic.Int32
	mu      sync.Mutex
	next    chan struct{} // closed when there is another state; nil while nobody waits
}

// notify wakes the requests that wait. Without any it costs one atomic load.
func (r *revisionNotifier) notify() {
	if r.waiting.Load() == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next != nil {
		close(r.next)
		r.next = nil
	}
}

func (r *revisionNotifier) changed() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next == nil {
		r.next = make(chan struct{})
	}
	return r.next
}

// AwaitRevision waits until this member has applied a revision. Errors: ErrTimeout,
// ErrStopped, that of ctx.
func (m *Member) AwaitRevision(ctx context.Context, revision int64) error {
	if m.View().KV.Rev() >= revision {
		return nil
	}

	m.revisions.waiting.Add(1)
	defer m.revisions.waiting.Add(-1)
	for {
		another := m.revisions.changed()
		if m.View().KV.Rev() >= revision {
			return nil
		}

		select {
		case <-another:
		case <-m.ctx.Done():
			return ErrStopped
		case <-ctx.Done():
			return contextError(ctx)
		}
	}
}
