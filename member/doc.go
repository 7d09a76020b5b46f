// Package member is one member of a cluster. It replicates a client's request, waits until its
// own state contains the result, and answers. It also maintains the state file, its space,
// the history, and what the member publishes about itself.
//
// It must not know gRPC, HTTP, TLS, or how peers were found.
//
// A write goes through write.go to package proposal, which returns its outcome. A read goes
// through read.go. The larger parts are packages below this one. None of them knows the Member:
// each names what it needs in an interface called Host, and the Member's side of it is in the
// file of the same name here (lease_host.go, membership.go, ...).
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
//   - compaction-hash: hashes what a compaction leaves, before the history is removed
//   - pruner: removes compacted history at a pace of its own, if one is set
//   - index-saver: saves the index of the keys for the next start, and checks what this one left out
//   - defragmenter: returns free space in the state file to the file system
//   - corruption-check: compares this member's data with the others'
//   - converter: adds checksums to a state file that has none
//   - repairer: replaces damaged values with copies from other members
//   - scrubber: verifies the state file and the log
//   - publisher: publishes this member's name and client URLs
//   - founder: gives a new cluster its first users and roles
//   - feature-level: raises the feature level of a new cluster
//   - reconciler: makes the membership changes and leadership transfers that package autopilot decides
//   - copy-check: asks the members about a second process under one ID, and proposes its rejection
package member
