package budget

import (
	"context"
	"errors"
	"time"
)

// smallHold is the size, in bytes, up to which a hold counts as small.
const smallHold = 1 << 20

// ErrTooLarge means that the process does not have the memory for a hold, even without other clients.
var ErrTooLarge = errors.New("more memory than the process has for one request")

// A Hold is the memory of one thing, such as a request. Its methods are safe for concurrent use. It may be moved
// by copying while none of them runs. The zero Hold, like that of a nil Budget, has no limit and stays empty.
type Hold struct {
	budget   *Budget
	account  account
	bytes    int64
	oversize bool
}

// Hold returns an empty Hold.
func (b *Budget) Hold(kind Kind, client Client) Hold {
	return Hold{budget: b, account: account{client: client, kind: kind}}
}

// Bytes returns the size of the hold.
func (h *Hold) Bytes() int64 {
	if h.budget == nil {
		return 0
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	return h.bytes
}

// TryGrow adds n bytes if they are available now, and reports whether it did.
func (h *Hold) TryGrow(n int64) bool {
	b := h.budget
	if b == nil {
		return true
	}

	size, ok := h.growNow(n)
	if ok {
		b.collectAfterGrowth(size-n, size)
	}
	return ok
}

// growNow is TryGrow without the garbage collection. It also returns the resulting size.
func (h *Hold) growNow(n int64) (size int64, ok bool) {
	b := h.budget
	b.mu.Lock()
	defer b.mu.Unlock()

	ok = h.growInOrder(n)
	if !ok {
		b.kinds[h.account.kind].refusedAt = time.Now()
	}
	return h.bytes, ok
}

// Grow waits until it can add n bytes. Errors: ErrTooLarge, that of ctx.
func (h *Hold) Grow(ctx context.Context, n int64) error {
	if h.budget == nil {
		return nil
	}
	if err := h.await(ctx, n); err != nil {
		return err
	}

	size := h.Bytes()
	h.budget.collectAfterGrowth(size-n, size)
	h.budget.AwaitRoom() // what the previous holder released is still garbage
	return nil
}

// await is Grow without the garbage collection.
func (h *Hold) await(ctx context.Context, n int64) error {
	w, err := h.growOrEnqueue(n)
	if w == nil {
		return err
	}
	for {
		select {
		case <-w.granted:
			return nil
		case <-ctx.Done():
			return h.budget.cancelWait(w, ctx.Err())
		case <-w.remeasured:
			if h.budget.cannotFit(w) {
				return h.budget.cancelWait(w, ErrTooLarge)
			}
		}
	}
}

// Force adds n bytes whether or not they are available. It is for memory that is already allocated, or that the
// server cannot do without. The caller must bound it in another way.
func (h *Hold) Force(n int64) {
	if h.budget == nil {
		return
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	h.count(-1)
	h.account = h.accountAfter(n)
	h.bytes += n
	h.count(+1)
}

// Shrink gives back n bytes, or all if the hold has fewer.
func (h *Hold) Shrink(n int64) {
	if h.budget == nil {
		return
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	if h.bytes == 0 || n <= 0 {
		return
	}

	h.count(-1)
	h.bytes = max(h.bytes-n, 0)
	h.account = h.accountAfter(0)
	h.oversize = h.oversize && h.bytes > 0 && !h.budget.fits(h.account, h.bytes)
	h.count(+1)
	h.budget.serveWaiters()
}

// Release gives back all bytes. The Hold can be used again.
func (h *Hold) Release() { h.Shrink(unlimited) }

// The methods below need the Budget's lock.

// accountAfter returns the account of the hold once it has n more bytes.
func (h *Hold) accountAfter(n int64) account {
	a := h.account
	a.large = h.bytes+n > smallHold
	return a
}

// growInOrder is grow, unless the hold would overtake one that waits in the same account.
func (h *Hold) growInOrder(n int64) bool {
	a := h.accountAfter(n)
	admitted := h.bytes > 0 && a == h.account
	return (admitted || h.budget.queues[a] == nil) && h.grow(n)
}

// grow adds n bytes if the rules allow the resulting size.
func (h *Hold) grow(n int64) bool {
	b := h.budget
	a := h.accountAfter(n)
	size := h.bytes + n

	// Take the hold out of the sums while its new size is checked, so that it is not counted twice.
	h.count(-1)
	defer h.count(+1)

	fits := b.fits(a, size)
	if !fits && !h.allowsOversize(a, size) {
		return false
	}
	if !fits && !h.oversize && a.kind == Responses {
		b.oversizeResponseBegan()
	}

	h.account = a
	h.bytes = size
	h.oversize = !fits
	return true
}

// fits reports whether the share of an account has room for another hold.
func (b *Budget) fits(a account, size int64) bool { return b.held[a]+size <= b.share(a) }

// count adds the hold to the Budget's sums, or removes it if sign is -1.
func (h *Hold) count(sign int64) {
	if h.bytes == 0 {
		return
	}

	b := h.budget
	n := sign * h.bytes
	b.used += n
	b.peak = max(b.peak, b.used)

	k := &b.kinds[h.account.kind]
	if h.oversize {
		k.oversize += n
		addTo(b.oversize.held, h.account, n)
		return
	}

	k.shared += n
	if h.account.kind == Connections {
		b.connections.Store(k.shared)
	}
	addTo(b.held, h.account, n)
}

// addTo adds n to the sum of an account, and removes a sum of zero.
func addTo(sums map[account]int64, a account, n int64) {
	if sum := sums[a] + n; sum > 0 {
		sums[a] = sum
	} else {
		delete(sums, a)
	}
}
