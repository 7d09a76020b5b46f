// Package fsm is the replicated state machine. It decodes each committed log entry, applies its
// requests to the stores (keys, users, certificate ledger, membership), and publishes one
// immutable View of all of them together. kinds.go lists the kinds of requests, and apply.go dispatches them.
//
// Applying does not wait for the disk. Each publication puts a change set into a queue. The
// committer in package member calls Commit, which writes the queue to the state file, together with
// the position in the log. fsm opens and owns that file. Its layout is etcd's (buckets key, meta,
// members and so on) plus conclave's own buckets.
//
// There is one exception: when the disk is so slow that the queue reaches 256 MiB, applying waits
// for a commit. Proposers refuse requests at half of that.
//
// The file may have compressed values (values.go) and checksums. Other members receive it unchanged. A copy
// for a client is rewritten without them (plaincopy.go). A fileScan reads and verifies a whole file.
//
// Snapshot sends the state file to another member. There Prepare verifies and loads it, and Install
// replaces everything in memory at once. Package boltfile checks each page before bbolt reads it. To start
// quickly with a large file, Open loads a saved key index (index.go) and reads only the later records.
// CheckPages then verifies the remaining pages while the member serves (leaves.go).
//
// The package must be deterministic. It uses no clock, no random numbers and no network, and owns
// no goroutine. It must not know raft or gRPC. An entry that it cannot read stops the process,
// because members would differ if each guessed. Damage in its own file halts the Machine (halt.go).
package fsm
