// Package auth stores users, roles and their permissions on ranges of keys, as etcd
// does, and decides with one function, Authorize, what a request may do.
//
// A Store is part of the replicated state. Package fsm applies committed changes to it, and publishes an
// immutable View after each batch. Authorize takes a View, so that a request is authorized on the same state
// that serves it. A method without a rule is denied. Each user's merged key ranges are computed in advance,
// and again when a change affects that user.
//
// The state file has etcd's buckets auth, authUsers and authRoles with etcd's messages. A few additional
// fields, which etcd ignores, record when permissions changed. The hashes of tokens and the rate limits have
// their own buckets.
//
// The package must not know passwords or tokens, only their hashes. Nor must it know
// keys, leases, the network or a clock: commands contain the time. It owns no goroutine.
package auth
