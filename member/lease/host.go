package lease

import (
	"context"
	"errors"

	"github.com/conclave-kv/conclave/kv"
)

// A Host is the member that a Lessor works for. The Lessor's goroutines call it, several at
// once.
type Host interface {
	// Term returns the term in which this member manages leases, 0 if it does not, and
	// a channel that is closed when another member leads. When the term changes without a
	// new leader the Host calls Lessor.Wake.
	Term() (term uint64, changed <-chan struct{})
	// ConfirmTerm asks the other members whether this one still leads in term.
	ConfirmTerm(ctx context.Context, term uint64) bool
	// ConfirmMajority is like ConfirmTerm, but needs only the responses of a majority. It waits for no disk.
	ConfirmMajority(ctx context.Context, term uint64) bool
	// Keys returns this member's newest state of keys and leases.
	Keys() *kv.View
	// Frozen reports whether keys may not change. No lease expires then.
	Frozen() bool
	// ReplicateClock replicates the clock, and with it the renewal of some leases.
	ReplicateClock(ctx context.Context, term uint64, clock int64, renewed []int64) error
	// ReplicateExpiry replicates the expiry of leases. Error: ErrFrozen. It also returns nil if the entry has
	// no effect because the term is over.
	ReplicateExpiry(ctx context.Context, term uint64, ids []int64) error
}

// ErrFrozen: leases do not expire while keys are read-only.
var ErrFrozen = errors.New("member/lease: lease expiry is suspended while keys are read-only")
