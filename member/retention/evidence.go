package retention

import "time"

// Evidence is what any member knows about the latest compaction, also after a restart. The log entry of an early
// compaction is the same as that of a periodic one.
type Evidence struct {
	Automatic bool
	// Kept is the age of the oldest readable revision, and Period the retention.
	Kept, Period time.Duration
	Used, Quota  int64
}

// Early reports whether the history is short because of an early compaction.
func (e Evidence) Early() bool {
	short := e.Kept < e.Period-time.Minute // clocks differ
	// Far below the quota, the likely cause is a leader with a shorter retention.
	crowded := e.Quota > 0 && e.Used > e.Quota/2
	return e.Automatic && short && crowded
}
