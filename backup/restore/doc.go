// Package restore creates a cluster's state from its backups, and lets empty hosts agree on one
// restore.
//
// A Cursor replays segments onto a snapshot (cursor.go), and searches for lost values (lost.go). Choose
// resolves a request against the tree of backups (choose.go). Plan.Build creates the state (build.go),
// with the revocations that were made after the target (revocations.go), and those that only the hosts' old data has (olddata.go).
// A plan can instead have a snapshot file (file.go), which may be the newest in a directory (file_choose.go).
// Decide is the agreement between the hosts (agree.go). Check is a member's daily test restore.
//
// The package must not know data directories, or how to reach other hosts. It owns no goroutine.
package restore
