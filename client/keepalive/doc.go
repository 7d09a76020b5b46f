// Package keepalive keeps a lease alive for a running process ([Lease]), and a key attached to
// such a lease ([Registration]). It also waits in the queue of a lock or an election ([Lease.Acquire],
// [Observe]). The lock, elect and register commands and the gRPC proxy use it.
//
// It must not read flags or install signal handlers.
//
// Goroutines: etcd's client renews each Lease in one until it is released or lost. [Lease.Await]
// runs one, and abandons it if it ignores its cancellation. [Observe] runs one until it closes its
// channel.
package keepalive
