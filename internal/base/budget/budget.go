package budget

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/fair"
)

// A Kind is a use of memory.
type Kind uint8

// The kinds.
const (
	Connections Kind = iota // with their handshakes and buffers
	Streams                 // streaming calls and watches
	Requests                // from their admission until their handler returns
	Responses               // from when they are built until they are sent
	Events                  // of watches, until they are sent
	Queued                  // requests that have arrived, in part or in full, and are not admitted yet
	Elements                // of admitted requests that are much larger decoded than encoded
	Kinds                   // the number of kinds
)

func (k Kind) String() string {
	return [Kinds]string{"connections", "streams", "requests", "responses", "events", "queued", "elements"}[k]
}

// isLongLived reports whether a client decides how long it keeps memory of this kind.
func (k Kind) isLongLived() bool { return k == Connections || k == Streams }

// A Client is a user, or the address of clients without a name.
type Client = fair.Client

// StallTimeout is how long a client may hold memory without progress while others wait for it. It is shorter
// than the default request timeout, so that those who wait are still served.
const StallTimeout = 5 * time.Second

const (
	// maxOutgoing bounds responses, events and elements on a large host, where more would not make them faster.
	maxOutgoing = 256 << 20
	// contentionPeriod is how long a kind counts as contended after it refused memory.
	contentionPeriod = 2 * time.Second
)

// A Budget divides the memory of a process among its clients. It is safe for concurrent use.
type Budget struct {
	limit       atomic.Int64              // to stay within
	system      atomic.Int64              // at which the process is killed; above limit if GOMEMLIMIT is lower
	collector   atomic.Pointer[collector] // nil: garbage is left to Go
	connections atomic.Int64              // held by connections; each read of a socket needs it, so it has no lock

	mu             sync.Mutex
	serverBytes    int64 // the server's own data, as last measured
	minServerBytes int64 // the part of serverBytes that connections and streams cannot explain, even at twice their holds
	used           int64 // by all holds and reservations
	peak           int64 // of used, since the last measurement
	kinds          [Kinds]kindState
	held           map[account]int64 // without oversize holds
	queues         map[account]*queue
	roundRobin     []*queue // the values of queues; the one that was served last is at the end

	oversize oversizeHolds
}

type kindState struct {
	shared    int64 // held within the shares
	oversize  int64 // held by the holds that exceed them
	waiting   int
	refusedAt time.Time
}

func (k *kindState) recentlyRefused() bool { return time.Since(k.refusedAt) < contentionPeriod }

// An account is the unit of fairness.
type account struct {
	client Client
	kind   Kind
	large  bool
}

// New returns a Budget for a process that may use limit bytes.
func New(limit int64) *Budget {
	b := &Budget{
		held: make(map[account]int64), queues: make(map[account]*queue),
		oversize: oversizeHolds{held: make(map[account]int64)},
	}
	b.resize(limit, unlimited)
	return b
}

// ForProcess returns a Budget for the lowest of the host's memory, the limit of the process's control group,
// and GOMEMLIMIT.
func ForProcess() *Budget {
	system, configured := processLimits()
	b := New(system)
	b.resize(system, configured)
	return b
}

// resize sets the limits. Holds that no longer fit stay until they are released.
func (b *Budget) resize(system, configured int64) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.system.Store(system)
	b.limit.Store(min(system, configured))
	b.serveWaiters()
}

// Limit returns how many bytes the process may use, or 0 if that is unknown.
func (b *Budget) Limit() int64 {
	if b.limit.Load() == unlimited {
		return 0
	}
	return b.limit.Load()
}

// HeapLimit returns how much memory Go may use. The rest of the limit is for memory that Go does not
// count, such as the program's code, socket buffers and pages of files.
func (b *Budget) HeapLimit() int64 {
	limit := b.limit.Load()
	return limit - nonHeap(limit)
}

// Largest returns the size above which a hold is refused without waiting.
func (b *Budget) Largest() int64 {
	return min(max(baseCapacity(b.limit.Load()), maxOutgoing), b.singleRequestLimit())
}

// singleRequestLimit returns how much memory the process may use while it serves only one large request.
func (b *Budget) singleRequestLimit() int64 {
	system := b.system.Load()
	return system - minNonHeap(system)
}

// Measured tells the Budget how many bytes of the process were alive in a garbage collection that has just
// ended. Without such calls, the Budget assumes that the server's own data is small.
func (b *Budget) Measured(alive int64) {
	b.mu.Lock()
	defer b.mu.Unlock()

	// Holds are upper bounds, so clients had between nothing and b.peak of these bytes.
	lowerBound := alive - b.peak
	longLived := b.longLivedBytes()
	b.minServerBytes = min(max(b.minServerBytes, lowerBound-longLived), alive)

	// Many connections and streams keep alive high while they are open. That must not make a past peak of
	// serverBytes permanent.
	upperBound := max(alive-longLived, b.minServerBytes)
	b.serverBytes = min(max(b.serverBytes, lowerBound), upperBound)

	b.peak = b.used
	b.serveWaiters()
}

// Usage describes a Budget at one moment, in bytes.
type Usage struct {
	Own      int64 // the server's own data and queues; 0 if they are not measured
	Capacity int64 // for all clients
	Held     [Kinds]int64
}

// Usage returns the current state.
func (b *Budget) Usage() Usage {
	b.mu.Lock()
	defer b.mu.Unlock()
	u := Usage{Own: b.serverBytes, Capacity: b.capacity()}
	for kind, k := range b.kinds {
		u.Held[kind] = k.shared + k.oversize
	}
	return u
}

// Contended reports whether anybody waits for memory of one of the kinds, or was just refused some.
// A nil Budget is never contended.
func (b *Budget) Contended(kinds ...Kind) bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, kind := range kinds {
		if k := &b.kinds[kind]; k.waiting > 0 || k.recentlyRefused() {
			return true
		}
	}
	return false
}

// Constrained reports whether clients lack memory while the server's own data, as last measured, reduces
// their capacity. A new measurement may then let them through.
func (b *Budget) Constrained() bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	lacking := len(b.roundRobin) > 0 || b.kinds[Connections].recentlyRefused() || b.kinds[Streams].recentlyRefused()
	return lacking && b.headroom() < b.maxCapacity()
}

// longLivedBytes returns what connections and streams hold. b.mu is held.
func (b *Budget) longLivedBytes() int64 { return b.kinds[Connections].shared + b.kinds[Streams].shared }

// capacity returns the memory for all clients. b.mu is held.
func (b *Budget) capacity() int64 { return min(b.headroom(), b.maxCapacity()) }

// headroom returns what the server's own data leaves for clients. b.mu is held.
func (b *Budget) headroom() int64 {
	limit := b.limit.Load()
	return max(b.HeapLimit()-garbageReserve(limit)-b.serverBytes, minCapacity(limit))
}

// maxCapacity returns the capacity of a server without data. Only connections raise it above baseCapacity, so
// a few clients that leak streams cannot take the memory that the data may need later. b.mu is held.
func (b *Budget) maxCapacity() int64 {
	return baseCapacity(b.limit.Load()) + b.kinds[Connections].shared
}

// Overdrawn reports whether connections and streams have grown beyond their share, through Hold.Force, and
// connections are a large part of that. A nil Budget is never overdrawn.
func (b *Budget) Overdrawn() bool {
	if b == nil || !b.hasManyConnections() {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	return b.longLivedBytes() > longLivedKindShare(b.headroom())
}

// hasManyConnections reports whether closing connections could free a useful part of the memory.
func (b *Budget) hasManyConnections() bool {
	return b.connections.Load() > manyConnections(b.limit.Load())
}

// share returns how much an account may hold, by the first two rules of the package comment. b.mu is held.
func (b *Budget) share(a account) int64 {
	capacity := b.capacity()
	k := &b.kinds[a.kind]
	otherKinds := b.used - k.shared
	otherAccounts := k.shared - b.held[a]
	minShare := minKindShare(min(capacity, baseCapacity(b.limit.Load())))

	if a.kind.isLongLived() {
		share := max(longLivedKindShare(capacity-otherKinds), minShare)
		return longLivedClientShare(share - otherAccounts)
	}

	// Many connections and streams leave no room for the full minimum of every kind.
	if canWait := a.kind != Queued; canWait {
		affordable := minKindShare(capacity - b.longLivedBytes())
		minShare = min(minShare, max(affordable, reducedMinShare(minShare)))
	}

	share := max(kindShare(capacity-otherKinds), minShare)
	if a.kind == Responses || a.kind == Events || a.kind == Elements {
		share = min(share, maxOutgoing)
	}
	return clientShare(share - otherAccounts)
}

// neverFits reports whether the server's own data leaves too little for a large hold. b.mu is held.
func (b *Budget) neverFits(size int64) bool {
	return size > smallHold && b.serverBytes+size > b.singleRequestLimit()
}

// hasHeadroom reports whether the process has n bytes for an oversize hold. b.mu is held.
func (b *Budget) hasHeadroom(n int64) bool {
	limit := b.HeapLimit()
	if idle := b.used <= idleUsage(b.limit.Load()); idle {
		limit = b.singleRequestLimit()
	}
	return b.serverBytes+b.used+n <= limit
}
