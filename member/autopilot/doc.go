// Package autopilot decides how a leader changes its cluster: whom to add, promote or remove, and
// who should lead. It implements --autopilot, --replace-dead-after and --leader-priority.
//
// [Decide] is a pure function from a [Cluster] to one [Action]. [History] turns the leader's
// periodic observations into the durations that Decide needs. Package member/membership observes
// and acts.
//
// Its subpackages answer the other questions about who is a member: which hosts form a cluster
// (formation), and which addresses discovery lists (peerlist).
//
// Discovery can keep a host out, or shorten the wait for a dead member. It never admits a host, which must
// prove its identity over mutual TLS, and never removes a running member. The target size is replicated
// state, so no leader's flags or DNS answers can lower it.
//
// Every change keeps two rules:
//
//   - It does not lower the number of tolerated failures below that of the target size. A dead
//     voter is therefore removed before its substitute is promoted.
//   - The voters that are healthy now are a quorum afterwards, even if a promoted learner fails.
//     The only exception is the second voter of a cluster, which no order of changes can avoid.
//
// So if any one host crashes during a change, the change does not cost the quorum, except on the way
// from one voter to two, or from three to two for a target size below three. Healthy means connected to
// the leader: the links between other members are not checked. TestSimulation checks these rules.
//
// The package must not know Raft, the network or the clock, and has no goroutines.
package autopilot
