// Package timeline is the index between revisions and the times at which they were written. It also
// parses the times that people type in place of a revision, and embeds the time zone database.
//
// From feature level 6, every member records one point for each second with a new revision. The time is the
// leader's timestamp in the log entry, so the index is replicated state and needs no extra entry. Points are
// stored as recorded, even if the leader's clock was wrong, because only later points can show that. Each
// lookup decides which points to trust (trust.go), and reports no time for the other revisions. So reported
// times never decrease, and a clock that is corrected later does no lasting harm.
//
// The package must not read the clock or know where the index is stored. It owns no goroutine.
package timeline
