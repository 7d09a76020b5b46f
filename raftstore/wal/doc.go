// Package wal keeps the raft log of one member on disk. Stored entries are in memory at once.
// Entries that arrive together are written with one write and one sync. Durable returns the
// newest index on stable storage.
//
// A log opens with all entries that were durable, or not at all. Opening removes a write that a
// crash has torn. Any other difference from what was written is an error (ErrCorrupt). Examine then
// finds what is intact, and Survey.Rewrite writes a new log with the entries that its caller
// chooses. Scrub and Repair do the same for a log that is in use. Both keep the damaged files in
// the subdirectory log-damaged.
//
// The package must not know the leader, the peers, or the content of entries. It must not know
// the state file, which holds the entries before the log's first one.
//
// A Log owns one goroutine, which writes, and at times a second one, which creates the next
// file. Close waits for both.
package wal
