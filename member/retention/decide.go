package retention

import "time"

// Percentages of the quota.
const (
	// startPercent is the usage at which an early compaction is considered, and targetPercent what it aims for.
	startPercent  = 90
	targetPercent = 75
	// A compaction must free minFreedPercent, and leave less than writablePercent, where a NOSPACE alarm clears.
	minFreedPercent = 5
	writablePercent = 95
)

const (
	// maxCandidates is the number of steps into which the history is divided.
	maxCandidates = 256
	// alarmGrace is longer than an alarm outlasts its cause.
	alarmGrace = 30 * time.Second
)

// State holds the inputs for deciding on an early compaction.
type State struct {
	Leader bool
	// Following: the compactions come from another cluster.
	Following bool
	// Pruning: the previous compaction has not freed its space yet.
	Pruning bool
	// Used and Quota are this member's, in bytes. A negative Quota means none.
	Used, Quota int64
	// AlarmDuration is how long a member has been at its quota since the previous compaction.
	AlarmDuration time.Duration
	// Compacted is the revision of the previous compaction. Limit is that of [Ages.Limit].
	Compacted, Limit int64
}

// percent returns a part of the quota. Another member can be full first, because its database is larger or its
// quota lower. The present usage then counts as the quota.
func (s State) percent(n int64) int64 {
	quota := s.Quota
	if s.AlarmDuration >= alarmGrace && (quota < 0 || s.Used < quota) {
		quota = s.Used
	}
	return quota * n / 100
}

func (s State) due() bool {
	if !s.Leader || s.Following || s.Pruning {
		return false
	}
	start := s.percent(startPercent)
	return start > 0 && s.Used >= start
}

// Candidates returns the revisions at which an early compaction may be useful now, in ascending order.
func (s State) Candidates() (revisions []int64) {
	if !s.due() {
		return nil
	}

	first := max(s.Compacted, 0)
	span := s.Limit - first
	steps := min(span, maxCandidates)
	for remaining := steps - 1; remaining >= 0; remaining-- {
		// The product of span and remaining could overflow.
		back := span/steps*remaining + span%steps*remaining/steps
		revisions = append(revisions, s.Limit-back)
	}
	return revisions
}

// Choose returns the revision at which to compact, or 0. frees has the bytes that each candidate would free.
// It gives up as little history as possible, and none unless that keeps the cluster writable.
func (s State) Choose(candidates, frees []int64) int64 {
	if !s.due() || len(candidates) == 0 {
		return 0
	}

	// If the target is out of reach, the last few bytes are not worth more history.
	maxFreed := frees[len(frees)-1]
	goal := min(s.Used-s.percent(targetPercent), maxFreed-s.percent(1))
	for i, freed := range frees {
		worthwhile := freed >= s.percent(minFreedPercent)
		writable := s.Used-freed < s.percent(writablePercent)
		if freed >= goal && worthwhile && writable {
			return candidates[i]
		}
	}
	return 0
}
