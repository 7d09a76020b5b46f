package retention

import (
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// minimum is how much history an early compaction always keeps.
const minimum = 5 * time.Minute

// timeTolerance is how many seconds a recorded time may be off, through rounding and the skew between leaders.
const timeTolerance = 3

// A Timeline has the recorded times of revisions, in seconds since 1970.
type Timeline interface {
	LookupTimes(r *conclavepb.LookupRequest, now int64) *conclavepb.LookupResponse
}

// Ages knows how old revisions are. Every member keeps one, because it may become the leader.
type Ages struct {
	samples []sample // only the first can be older than minimum
}

type sample struct {
	at       time.Time
	revision int64
}

// Add records the current revision.
func (a *Ages) Add(now time.Time, revision int64) {
	a.samples = append(a.samples, sample{now, revision})
	for len(a.samples) > 1 && now.Sub(a.samples[1].at) >= minimum {
		a.samples = a.samples[1:]
	}
}

// Limit returns the newest revision at which a compaction keeps the minimum, or 0 if that is unknown. It uses the
// monotonic clock, and the recorded times only while the process is too young for that. Call Add first.
func (a *Ages) Limit(now time.Time, times Timeline) int64 {
	first := a.samples[0]
	elapsed := now.Sub(first.at)
	if elapsed >= minimum {
		return first.revision
	}

	// A clock can be ahead after a reboot, so count from the last write before the start.
	written := times.LookupTimes(&conclavepb.LookupRequest{Revisions: []int64{first.revision}}, now.Unix()).GetTimes()[0]
	if written == 0 {
		return 0
	}
	present := min(now.Unix(), written+int64(elapsed.Seconds()))
	cutoff := present - int64(minimum.Seconds()) - timeTolerance
	return times.LookupTimes(&conclavepb.LookupRequest{Time: cutoff}, now.Unix()).GetRevision()
}
