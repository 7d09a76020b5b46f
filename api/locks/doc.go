// Package locks implements etcd's Lock and Election services with keys, leases and watches.
//
// A lock or an election is a queue of keys below NAME/, each attached to the lease of its caller.
// The caller with the oldest key holds the lock, or leads. etcd's clients use the same keys (its
// package concurrency), and so wait in the same queue.
//
// A waiter does not poll. It watches its own key and the preceding one, on this member, so that
// each deletion wakes one waiter. A waiter that gives up deletes its key; if that fails, the key
// expires with its lease.
//
// The package must not know how requests are replicated. It owns no goroutine.
package locks
