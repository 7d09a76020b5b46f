// Package override lets tests replace constants that no setting reaches, before they start members in
// their own process. Zero means the usual value. The package owns no goroutine.
package override

import "time"

// See SegmentBytes in wal.Options, and HealthInterval in member.Config.
var (
	LogSegmentBytes int
	HealthInterval  time.Duration
)
