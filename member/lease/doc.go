// Package lease runs the lease timers while this member leads. It acknowledges a renewal at once if the next
// leader would honor it anyway, and replicates it first otherwise; [Lessor] explains why that is safe. When a
// lease expires, and the other members confirm that this one still leads, it revokes the lease.
//
// Package kv replicates a lease's TTL, keys and deadline. The deadline is on a lease clock that only the
// leader's entries advance, so time without a leader does not count, and a restart loses none. A new leader
// replicates the clock more often, so that short terms count too. docs/guarantees.md states the resulting
// bound.
//
// The package must not know how members communicate or how entries are replicated. Its Host does that.
//
// A Lessor starts no goroutine. Its Host runs KeepClock, ReplicateClock and Expire on one each.
package lease
