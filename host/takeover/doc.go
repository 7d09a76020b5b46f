// Package takeover decides how the members of a stopped etcd cluster become one conclave cluster. [Decide] is a
// pure function from the members' reports to this member's next step. Package host gathers the reports.
//
// Each member locks etcd's files, and reports its position on its peer port. The voter with the newest database
// converts first, and its state is the cluster's "starting state". Every other member adopts that state: from its
// own database if that converts to the same hash, and otherwise as a Raft snapshot. Until it has the state, its
// log is empty, so it can vote but cannot lead. The hash is part of each instance ID, and members with different
// hashes open no session ([Conflict]).
//
// The rules keep these properties:
//
//   - The starting state has every committed write. Such a write is in the logs of a majority, so any majority
//     of reports reveals it. A voter that reports no position counts as holding every entry.
//   - So members that decide from different reports choose states with the same writes. They also choose the same
//     file, because the first one announces its choice, and then confirms that no other member has done so.
//   - A converted member keeps reporting its original position. Until the cluster has a quorum, each member
//     repeats the proof, because etcd may have run on the other directories since.
//   - Members do not give up while a voter is silent, because its database may have the writes in question.
//   - A refusal advises going back to etcd only if the converted cluster cannot have taken a write.
//   - A converted minority never makes a majority of etcd directories give up its data.
//
// The package must not know the network, the disk or the clock, and has no goroutines.
package takeover
