// Package start decides which cluster a host belongs to, and what it does next. [Decide] is a pure
// function from [Evidence] to a [Step]. A starting host, a running member, the doctor and
// conclave recover all call it, so they cannot disagree. Package host gathers the evidence.
//
// A peer is "listed" if discovery returns its URL, and "known" if the data directory has a member at that
// URL. A [Record] is a file outside the data directory that names the host's cluster. A "successor" is a
// cluster that was restored or recovered from another one.
//
// The rules, which decide.go lists in order, keep these properties:
//
//   - Silence never overrules evidence. While any host record names a cluster, no host forms an
//     empty one until every listed and recorded host has responded. No host restores a backup
//     until every listed host has responded. Only an operator ends these waits.
//   - No host begins to form an empty cluster over backups, despite the host record of a cluster that has served, or
//     with a secret that is older than seven days, unless an operator allows it. A formation that has begun, a join,
//     a restore and a takeover continue.
//   - A host belongs to one cluster, and to its successors.
//     It joins another one only if an operator has added it there.
//   - A cluster that has had a quorum since a recovery is not stopped by that recovery.
//   - A member that a recovery has stopped stays stopped until an operator overrides that.
//   - A copy of a member stops, and the original does not. The copy cannot start until the cluster accepts it.
//   - A forgotten flag hides neither a running cluster from a recovery, nor a data directory from
//     the founders. It does not return a member to an older directory either.
//   - An empty discovery setting does not form a cluster on each host, and a forgotten secret does not form an open one.
//   - A member runs only with its own database and log. A file that cannot be read is left to the repair.
//   - A member that was rolled back never runs. Autopilot replaces it only if the cluster has all its commits.
//   - Every wait and refusal has remedies that discard no data.
//
// Hosts that have no host record, find no [Traces] and reach no member cannot know that a cluster exists.
//
// Found and Restore only begin a protocol between the hosts. Package formation chooses the founders, and
// package restore the backup. raftstore.FirstStart then waits until a majority has the same plan.
//
// The package must not know the network, the disk or the clock, and has no goroutines.
package start
