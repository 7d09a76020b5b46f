// Package override lets tests replace constants that have no flag, before they start members or
// commands in their own process. Zero means the default. The package owns no goroutine.
package override

import "time"

// See SegmentBytes in wal.Options, HealthInterval in member.Config, candidatesTime in commands, and renewTimeout
// in login.
var (
	LogSegmentBytes int
	HealthInterval  time.Duration
	CompletionTime  time.Duration
	RenewTimeout    time.Duration
)
