// Package keepalive keeps a lease alive for a running process ([Lease]), and a key attached to
// such a lease ([Registration]). The lock, elect and register commands and the gRPC proxy use it.
//
// It must not read flags or install signal handlers.
//
// Goroutines: etcd's client renews each Lease in one until it is released or lost. [Lease.Await]
// runs one, and abandons it if it ignores its cancellation.
package keepalive
