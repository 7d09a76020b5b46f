package admission

import (
	"context"
	"sync"

	"google.golang.org/grpc/status"
)

// maxBacklog is how many messages a Backlog has at most.
const maxBacklog = 8

// A Backlog counts the messages on their way from one goroutine to another, through buffers that the
// budget does not see. The zero value is empty. Its errors are gRPC statuses.
type Backlog struct {
	mu       sync.Mutex
	length   int
	dequeued chan struct{} // nil unless the sender waits
}

// Add counts a message that is about to be sent. It waits while the Backlog is full.
func (b *Backlog) Add(ctx context.Context) error {
	if err := b.waitForLength(ctx, maxBacklog-1); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.length++
	return nil
}

// Done removes the oldest message, if there is one.
func (b *Backlog) Done() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.length = max(b.length-1, 0)
	if b.dequeued != nil {
		close(b.dequeued)
		b.dequeued = nil
	}
}

// Wait returns when the Backlog is empty.
func (b *Backlog) Wait(ctx context.Context) error { return b.waitForLength(ctx, 0) }

func (b *Backlog) waitForLength(ctx context.Context, most int) error {
	for {
		b.mu.Lock()
		if b.length <= most {
			b.mu.Unlock()
			return nil
		}
		shorter := make(chan struct{})
		b.dequeued = shorter
		b.mu.Unlock()
		select {
		case <-shorter:
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
}
