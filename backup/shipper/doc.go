// Package shipper runs continuous backup: it copies committed log entries to the backup store as
// segments, merges these as they age, and deletes them when they expire.
//
// Entries are read from the Raft log, beside the apply path. The log is also the queue: every member
// retains the entries that are not in the store yet, up to a limit, so any new leader can continue,
// even after an outage of the store. If the entries are gone, shipping resumes at the current state,
// and the Keeper of package backup takes a snapshot as the new base.
//
// If the store has entries that the cluster never committed, the cluster was rolled back. It then
// continues under a new ID, so that the two histories never mix; see package branch.
//
// Nothing depends on there being only one leader, or on a listing being current:
//   - Only committed entries are shipped, so segments that overlap agree.
//   - Shipping continues from a position that a member has verified in the store. An older one
//     causes an overlap, never a gap.
//   - Before it expires, a segment is deleted only if a single verified segment contains it.
//     All members order segments alike, so two segments are never each deleted in favor of the other.
//
// The decisions are pure functions in plan.go. Run owns four more goroutines, so that no merge,
// test restore (trial.go) or slow peer delays an upload, and no long upkeep delays the audit.
package shipper
