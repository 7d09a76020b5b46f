// Package backup stores snapshots of a member where they outlive the cluster, and
// reads them back.
//
// Each member runs a Keeper. When a backup is due, the Keeper asks the Member to save and
// check a snapshot, puts it into a Store (a directory, S3 or a command), and deletes old
// backups. Commands use OpenStore, Find and List too. Files can be encrypted with age.
//
// If the members share a store, the leader takes the backups. Members tell each other how old the
// newest one is, and not when it was made, because their clocks differ. A backup counts only if a
// member has verified it; finding its name in the store is not enough.
//
// A store may hold the backups of several clusters with the same cluster ID. Histories separates
// them. Retention stays within one history, and nothing may choose among histories for the user.
//
// The subpackages add continuous backup and restore: the format of the stored log (segment), writing it
// (shipper), the tree of histories in a store (branch), replaying it (restore), and what a restore would yield
// now (restorable). Package service runs all of that for one member.
//
// The package must not know what a snapshot contains, nor how to reach a member. Run
// works in its caller's goroutine, and returns when its context is canceled. Only calls that hang on a
// mount outlive it, and internal/base/outage bounds their number.
package backup
