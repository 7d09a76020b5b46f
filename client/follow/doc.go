// Package follow is the replicator behind "conclave follow". It migrates a running etcd or conclave
// cluster (the source) to a new, empty cluster without downtime.
//
// The replicator keeps no state. It proposes the source's records with their original revisions, so that
// HashKV is equal on both clusters. Each step names the state that it continues, and the new cluster records
// the phase and skips records that it already has. So a replicator may fail, restart or run twice:
//
//  1. Copy the history, leases and users from a snapshot of the source (copy.go).
//  2. Replicate watch events (events.go), and poll for what events do not contain (reconcile.go).
//     Meanwhile the members relay their clients' requests through the replicator to the source
//     (relay*.go).
//  3. Cut over: check that the source has no other clients (clients.go), fence it with an alarm,
//     and replicate its last revision (cutover.go).
//
// After each connection to the source, no event is replicated and no write is relayed until the histories of
// both clusters are verified to match (verify.go). Until the cut-over, linearizable reads wait for the
// source's revision, leases expire only at the source, and a write that may have reached the source is never
// repeated (api/relay).
//
// The cut-over begins with an entry in the new cluster, so that any later replicator can complete it. The
// alarm CORRUPT then stops writes at the source, which fixes its last revision. Writes that the source
// refuses wait, and are then executed by the new cluster.
//
// It must not read flags or choose exit codes, although its messages name flags.
//
// Goroutines: one each receives events, sends them, and reconciles; the relay has a pool for lease
// renewals, two for each member, and one for each request. [Run] and [CutOver] wait for them all.
package follow
