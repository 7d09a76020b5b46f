// Package override lets tests replace constants that have no flag, before they start members in
// their own process. Zero means the default. The package owns no goroutine.
package override

import "time"

// See SegmentBytes in wal.Options, and HealthInterval in member.Config.
var (
	LogSegmentBytes int
	HealthInterval  time.Duration
)
