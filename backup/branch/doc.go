// Package branch knows how the backups in a set of stores are related.
//
// The backups form a tree, like the timelines of PostgreSQL. Each restore, recovery or rollback
// starts a branch, and a Record in the store names its parent and its fork point (record.go). The ID
// of a branch is in the names of its snapshots and segments. It is the cluster's incarnation ID,
// except after a rollback, which keeps the incarnation.
//
// A record also says how far the other branches had come when they were abandoned. A branch that has
// not grown since is superseded, and one that is not superseded is a head. If there is only one head, it
// continues all other branches, and a restore needs no flag. Otherwise the operator must choose:
//
//	A ──────────┐            A ──────────┬───           A ─────┬──────
//	            B ──────                 B ──────              B ───
//	B continues A            A kept running             B was rolled back
//
// Two rules keep accidents from needing a choice: a cluster that never had a key yields to one with keys and
// later backups (tree.go), and a member's wrong clock is not taken for a rollback (clock.go). A single head does need a
// choice if the host remembers a successor that the stores do not know (former.go). A snapshot file takes its place
// in the tree too, so that the same evidence of newer data stops its restore (file.go).
//
// Read lists the stores (read.go). New builds the tree from the listings (tree.go), and infers what versions
// up to 0.3.0 did not record (infer.go). Choose selects the branch for a restore (choose.go), and Check tells
// a running cluster whether a restore would select its branch (check.go). New, Choose and Check are pure
// functions. A Tracker keeps a running cluster's record in the store (tracker.go), and starts a new branch
// after a rollback (rollback.go). The record is also replicated state, so any leader
// can store it again, and disks that are rolled back return to the branch that they belong to.
//
// The package must not know what a backup contains. It owns no goroutine.
package branch
