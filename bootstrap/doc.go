// Package bootstrap finds the initial members of a new cluster: once, before anything is written.
//
// A [Source] says who the initial members are, and which of them is this member. It reads one place: a
// static list ([Static]), DNS SRV records (package bootstrap/dnssrv), or a discovery service
// (package bootstrap/discovery). [Resolve] asks a source until its answer is complete and contains
// this member, or until --discovery-timeout has passed. It returns a [Plan]: the members, with the
// ids that etcd would give them, and which of them is this one.
//
// Package start decides whether a host resumes, forms, joins or restores a cluster. Package formation lets hosts
// consent to one plan, and peerlist keeps a list of hosts current.
//
// The package must not know raft, the disk, certificates, or any library for DNS or HTTP. A plan
// is only a proposal. The caller decides whether to act on it: the data directory must be empty,
// and the peers must have the same plan.
//
// Goroutines: none. Lookups run on the caller's goroutine and end with its context.
package bootstrap
