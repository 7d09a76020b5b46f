// Package timeline is the index between revisions and the times at which they were written. It also
// parses the times that people type in place of a revision, and embeds the time zone database.
//
// The index is replicated state. It has one point for each second with a new revision, taken from the
// leader's timestamp in the log entry. Points are stored as they were recorded, even if the leader's
// clock was wrong, because only later points can show that. Each lookup decides which points to trust
// (trust.go). The revisions of the others have no time, so reported times never decrease.
//
// The package must not read the clock or know where the index is stored. It owns no goroutine.
package timeline
