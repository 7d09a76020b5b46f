// Package start decides which cluster a host belongs to, and what it does next. [Decide] is a pure
// function from [Evidence] to a [Step]. A starting host, a running member, the doctor and
// conclave recover all call it, so they cannot disagree. Package host gathers the evidence.
//
// The rules keep these properties:
//
//   - Silence never overrules evidence. While a host has a record of a cluster, nobody founds an
//     empty one until every listed and recorded host has responded. Nobody restores a backup
//     until every listed host has. Only an operator ends these waits.
//   - A host belongs to one cluster, and to the clusters that were restored or recovered from it.
//     It joins another one only if an operator has added it there.
//   - A cluster that has had a quorum since a recovery is not stopped by that recovery.
//   - A copy of a member stops, and the original does not. It stays out until the cluster accepts it.
//   - A forgotten flag hides neither a running cluster from a recovery, nor a data directory from
//     the founders.
//   - Every wait and refusal has remedies that discard no data.
//
// Hosts that have no record and reach no member cannot know that a cluster exists.
//
// Found and Restore only begin a protocol between the hosts. Package formation chooses the
// founders, package restore the backup, and raftstore.FirstStart has a majority record them.
//
// The package must not know the network, the disk or the clock, and has no goroutines.
package start
