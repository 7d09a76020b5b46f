// Package membership adds, removes and changes the members of a cluster. It validates each change (quorum,
// learners, peer URLs), sends it to the leader, and waits until this member knows the new membership. On the
// leader, a [Reconciler] makes the changes that package autopilot decides.
//
// The membership is Raft's configuration. Peer URLs travel in each server's Raft address, and the member
// table is derived from it. A change names the configuration index that it was based on, so it can be retried
// safely. Add returns immediately, as in etcd, but the new member votes only once it has caught up, so a
// member that never starts does not affect the quorum.
//
// The package must not know certificates, keys, or what members store.
//
// Its Host runs Manager.Reconcile on a goroutine. Each step waits for the goroutines that it starts.
package membership
