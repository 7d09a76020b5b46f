// Package branch knows how the backups in a set of stores are related.
//
// The backups form a tree, like the timelines of PostgreSQL. Each restore, recovery or rollback
// starts a branch, and a Record in the store names its parent and its fork point (record.go). The ID
// of a branch is in the names of its snapshots and segments. It is the cluster's incarnation ID,
// except after a rollback, which keeps the incarnation.
//
// A record also says how far the other branches had come when they were given up. A branch that has
// not grown since is superseded. If only one branch is not superseded, it continues all others, and
// a restore needs no flag. Otherwise the operator must choose:
//
//	A ──────────┐            A ──────────┬───           A ─────┬──────
//	            B ──────                 B ──────              B ───
//	B continues A            A kept running             B was rolled back
//
// New builds the tree from listings (tree.go), and infers what versions up to 0.3.0 did not record
// (infer.go). Choose decides what a restore uses (choose.go), and Check whether that would be a running
// cluster's branch (check.go). These are pure functions. Read lists the stores (read.go). A Tracker
// keeps a running cluster's branch and its record up to date (tracker.go), and starts a new branch
// after a rollback (rollback.go).
//
// The package must not know what a backup contains. It owns no goroutine.
package branch
