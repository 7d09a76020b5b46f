package api

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member"
)

const (
	// watchBytes is the memory of a watch, without its range.
	watchBytes = 400
	// includedWatchBytes is the memory of a stream's first watches, which are never refused: the stream
	// was admitted, and is useless without them.
	includedWatchBytes = 4 << 10
	// admissionTimeout is how long a new watch or lock waits for memory. It is short, because the stream's
	// next requests wait too, and they may cancel watches.
	admissionTimeout = time.Second
	// fragmentsInMemory bounds the memory of a large revision that is sent in fragments: one is being
	// written, one waits, and the events of a third are being read.
	fragmentsInMemory = 3
	// responseFraming bounds the size of a watch response without its events, in bytes.
	responseFraming = 64
)

// watchAccount counts the memory of the watches of one stream.
type watchAccount struct {
	memory *budget.Budget
	meter  *meter

	mu     sync.Mutex
	client budget.Client // the user of the first watch
	hold   *budget.Hold  // nil before the first watch
}

func watchCost(rangeBytes int) int64 { return watchBytes + int64(rangeBytes) }

// add takes n bytes for a new watch of the user in ctx.
func (a *watchAccount) add(ctx context.Context, n int64) error {
	a.mu.Lock()
	if a.hold == nil {
		a.client = a.meter.authn.caller(ctx)
		a.hold = new(a.memory.Hold(budget.Streams, a.client))
	}
	a.mu.Unlock()

	if a.hold.Bytes()+n <= includedWatchBytes {
		a.hold.Force(n)
		return nil
	}
	err := growWithTimeout(ctx, a.hold, n)
	a.meter.reportIfRefusal(ctx, nil, err)
	return err
}

// remove gives back up to n bytes.
func (a *watchAccount) remove(n int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.hold != nil {
		a.hold.Shrink(n)
	}
}

func (a *watchAccount) close() { a.remove(math.MaxInt64) }

func (a *watchAccount) owner() budget.Client {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.client
}

// growWithTimeout adds n bytes to a hold within admissionTimeout.
func growWithTimeout(ctx context.Context, h *budget.Hold, n int64) error {
	if h.TryGrow(n) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	if h.Grow(ctx, n) != nil {
		return errTooManyRequests
	}
	return nil
}

// costOf returns the memory that it takes to send the events of an update.
func (w *watchStream) costOf(u *kv.Update) int64 {
	events, size := u.Size()
	switch {
	case !u.Fragment || size < w.fragmentBytes:
		return w.out.Cost(events, size+responseFraming)
	case len(u.Events) > 0: // they stay in memory until the last fragment
		return w.out.Cost(events, 2*size)
	}
	return fragmentsInMemory * w.out.Cost(events/(size/w.fragmentBytes), w.fragmentBytes)
}

// reserve obtains the memory to send the events of an update. If it returns false, they must not be sent:
// the stream has them again, or their watch is canceled.
func (w *watchStream) reserve(ctx context.Context, u *kv.Update, cost int64) (ok bool, err error) {
	switch {
	case len(u.Events) == 0:
		ok = true
		err = w.reserveLarge(ctx, u)
	case w.out.TryReserve(cost):
		return true, nil
	default:
		w.updates.Return(u)
		// More events may have come by then. Without room for them, the stream would lose its turn.
		err = w.out.Reserve(ctx, 2*cost)
	}

	if errors.Is(err, budget.ErrTooLarge) {
		w.meter.reportRefusal(ctx, refusal.Memory)
		if !w.updates.Lost(*u) { // another watch may have its ID by now
			w.updates.End(u.ID, member.ErrResponseTooLarge)
		}
		return false, nil
	}
	return ok && err == nil, err
}

// maySplit reports whether a revision that is too large for the member may be sent in fragments that the
// watch did not ask for. etcd's Go client always joins them. The replicator, which needs no previous values,
// would take each for a whole revision.
func maySplit(u *kv.Update) bool { return u.PrevKV && !u.Fragment }

// reserveLarge is reserve for a revision whose events are not in memory. It may set u.Fragment.
func (w *watchStream) reserveLarge(ctx context.Context, u *kv.Update) error {
	// Retry after switching to fragments, and after an attempt that only timed out.
	for {
		err := w.tryReserveLarge(ctx, u)
		switch {
		case errors.Is(err, budget.ErrTooLarge) && maySplit(u):
			u.Fragment = true
		case !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil:
			return err
		}
	}
}

// tryReserveLarge is one attempt of reserveLarge. It has a timeout, because a response may be found too large only after
// the wait has failed.
func (w *watchStream) tryReserveLarge(ctx context.Context, u *kv.Update) error {
	if _, size := u.Size(); size > kv.MaxResponse && !u.Fragment {
		return budget.ErrTooLarge
	}

	waitCtx, cancel := context.WithTimeout(ctx, 2*budget.StallTimeout)
	defer cancel()
	cost := w.costOf(u)
	err := w.out.Reserve(waitCtx, cost)
	// More than half of the capacity may not become free as long as other clients are connected.
	if err != nil && maySplit(u) && cost > w.memory.Usage().Capacity/2 {
		return budget.ErrTooLarge
	}
	return err
}
