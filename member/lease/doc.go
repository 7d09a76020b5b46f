// Package lease runs the lease timers while this member leads. It acknowledges a renewal at once if the next
// leader would honor it anyway, and replicates it first otherwise; [Lessor] explains why that is safe, and pin.go
// what happens if commits are slow. When a
// lease expires, and the other members confirm that this one still leads, it revokes the lease.
//
// Package kv replicates a lease's TTL, keys and deadline. The deadline is on a lease clock that only the
// leader's entries advance, so time without a leader does not count, and a restart loses none.
//
// docs/guarantees.md bounds the time from the last grant or renewal to the expiry by 1.25 × TTL + 4 s. The
// last leader revokes a lease within a tick after its deadline and the slack, so that time consists of:
//
//   - TTL + 2 s on the lease clock, and 250 ms.
//   - What the term of the renewal adds if it ends: the time since its last entry, and the time by which it
//     replicated the deadline ahead. These are at most max(1 s, TTL/5 - 1 s) and min(TTL/5 + 0.5 s, 2.5 s),
//     together TTL/5 + 1.5 s. A clock that was stale before the renewal adds nothing, because a replicated
//     deadline is never more than the TTL after the replicated clock. A grant shortens the interval a tick
//     late, but no deadline is ahead by then.
//   - The time since the last entry of each later term: at most 1/20 of the time that the term replicated.
//
// The sum is 1.25 × TTL + 3.85 s.
//
// The package must not know how members communicate or how entries are replicated. Its Host does that.
//
// A Lessor starts no goroutine. Its Host runs KeepClock, ReplicateClock and Expire on one each.
package lease
