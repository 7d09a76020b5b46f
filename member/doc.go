// Package member is one running member of a cluster. It replicates a client's request, waits until its own
// state contains the result, and responds. It also maintains the state file, its disk space, the history of
// keys, and the attributes that the member publishes.
//
// It must not know gRPC, HTTP, TLS, or how peers were found.
//
// A write goes through write.go to package proposal, which returns its outcome. A read goes through read.go.
// The larger parts are subpackages. None of them knows the Member: each declares what it needs in an
// interface called Host, and a file of this package implements it (lease_host.go, membership.go, ...).
//
// # The cost of a request
//
// One goroutine applies all entries, so the work that a request does there is bounded (docs/limits.md). Only
// the member that received a request builds its response, and it reads long ranges afterwards from an
// immutable view (kv.Deferred). A batch is full at 10,000 keys read or written, and each member has at most
// one heavier request in the log at a time. A delete is one revision, so its time is not bounded. Wherever
// requests wait, package shares queues them fairly.
//
// # Goroutines
//
// A Member owns these goroutines, from Start until Stop has waited for them. The table in
// goroutines.go is the same list.
//
//   - proposer: sends batches of requests to the leader and waits for their outcome
//   - committer: writes what was applied to the state file
//   - watch-router: passes applied changes to the streams of watches
//   - lease-clock: advances the clock of leases while this member leads
//   - lease-renewal: replicates that clock, and renewals with it
//   - lease-expiry: revokes expired leases
//   - token-renewal: extends login tokens that are in use
//   - space-watch: raises and clears the alarm NOSPACE
//   - compactor: compacts history as the leader
//   - early-compactor: compacts sooner if history nearly fills the quota
//   - compaction-hash: hashes what a compaction leaves, before the history is removed
//   - pruner: removes compacted history at the configured pace, if there is one
//   - index-saver: saves the key index for the next start, and verifies the pages that this start skipped
//   - defragmenter: returns free space in the state file to the file system
//   - corruption-check: compares this member's data with the others'
//   - converter: adds checksums to a state file that has none
//   - repairer: replaces damaged values with copies from other members
//   - scrubber: verifies the state file and the log
//   - publisher: publishes this member's name and client URLs
//   - opener: raises the feature level, and gives a new cluster its first users and roles
//   - reconciler: makes the membership changes and leadership transfers that package autopilot decides
//   - copy-check: asks the members about a second process under one ID, and proposes its rejection
package member
