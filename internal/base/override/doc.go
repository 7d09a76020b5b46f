// Package override lets tests replace constants that have no flag, before they start members or
// commands in their own process. Zero means the default. The package owns no goroutine.
package override

import "time"

// See SegmentBytes in wal.Options, completionTimeout in commands, and renewTimeout in login.
var (
	LogSegmentBytes int
	CompletionTime  time.Duration
	RenewTimeout    time.Duration
)

// BeforeLogSync is called with the directory of a Raft log, before the log writes and syncs entries, the
// term or the vote. No mutex is held, so it can sleep in fake time to simulate a slow disk.
var BeforeLogSync = func(string) {}

// FreeBytes can replace the free space that a member measures for the directory of its Raft log.
var FreeBytes = func(string) (free int64, set bool) { return 0, false }
