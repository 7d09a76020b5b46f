package locks

import (
	"context"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

const (
	// waiterBytes is the memory of the watches and requests of a call that waits.
	waiterBytes = 4 << 10
	// nameCopies is how many of their keys contain the name of the queue.
	nameCopies = 8
)

// admit takes the memory of a call that may wait indefinitely. It comes before any write, so that a refused
// call has no effect. The caller must release the hold.
func (q *queue) admit(ctx context.Context, name, value []byte) (*budget.Hold, error) {
	hold := q.Memory.Hold(budget.Streams, q.Client(ctx))
	return &hold, q.Grow(ctx, &hold, int64(waiterBytes+nameCopies*len(name)+len(value)))
}
