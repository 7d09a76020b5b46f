package member

import (
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Compaction says how much history the leader keeps. At most one of the two fields is above
// zero. If both are zero, only users compact.
type Compaction struct {
	// Period is the least time for which a revision can still be read.
	Period time.Duration
	// Revisions is how many revisions before the newest one can still be read.
	Revisions int64
}

const (
	// maxCompactInterval is the longest time between two compactions with Compaction.Period. With a
	// shorter period the leader compacts once in each period.
	maxCompactInterval = time.Hour
	// samplesPerInterval is how often in that time members record the revision, and how often the
	// leader tries again after a failure.
	samplesPerInterval = 10
	// revisionCompactInterval is the time between two compactions with Compaction.Revisions.
	revisionCompactInterval = 5 * time.Minute
)

// compactor decides when the leader compacts, by etcd's rules. All members record their revision
// from time to time, so that a new leader knows how old the revisions are. The times are
// monotonic times of this process, so after a start one period has to pass first.
type compactor struct {
	retention Compaction
	samples   []sample  // in order; the first is the newest one that is older than Period
	last      time.Time // when this member last compacted; zero: never
	failed    bool      // whether that compaction failed
}

type sample struct {
	at  time.Time
	rev int64
}

// sampleInterval returns the pause between two samples, 0 if the leader does not compact.
func (c *compactor) sampleInterval() time.Duration {
	switch {
	case c.retention.Revisions > 0:
		return revisionCompactInterval
	case c.retention.Period > 0:
		return max(min(c.retention.Period, maxCompactInterval)/samplesPerInterval, 1)
	}
	return 0
}

// addSample records the newest revision, and removes samples that are not needed any more.
func (c *compactor) addSample(now time.Time, rev int64) {
	c.samples = append(c.samples, sample{now, rev})
	old := 0
	for old+1 < len(c.samples) && now.Sub(c.samples[old+1].at) >= c.retention.Period {
		old++
	}
	c.samples = append(c.samples[:0], c.samples[old:]...)
}

// due returns the revision at which the leader should compact now, 0 if it should not. compacted
// is the revision of the newest compaction.
func (c *compactor) due(now time.Time, compacted int64) int64 {
	oldest := c.samples[0]
	rev := oldest.rev
	switch {
	case c.retention.Revisions > 0:
		rev -= c.retention.Revisions
	case now.Sub(oldest.at) < c.retention.Period:
		return 0
	case !c.last.IsZero() && !c.failed && now.Sub(c.last) < min(c.retention.Period, maxCompactInterval):
		return 0
	}
	if rev <= 0 || rev <= compacted {
		return 0
	}
	return rev
}

// compactHistory records revisions, and compacts as the leader, until the member stops.
func (m *Member) compactHistory() {
	c := &compactor{retention: m.cfg.Compaction}
	every := c.sampleInterval()
	if every == 0 {
		return
	}
	c.addSample(time.Now(), m.View().KV.Rev())
	for range wait.Every(m.ctx, every) {
		now := time.Now()
		view := m.View()
		c.addSample(now, view.KV.Rev())
		if m.Leader() != m.cfg.ID || m.Following() != nil { // a followed cluster sends its compactions
			continue
		}
		if rev := c.due(now, view.KV.CompactRev()); rev > 0 {
			c.last, c.failed = now, !m.compactAt(rev)
		}
	}
}

// compactAt compacts at a revision. It returns true if the history is compacted, even if another
// request has done it.
func (m *Member) compactAt(rev int64) bool {
	start := time.Now()
	m.cfg.Log.Info().Int64("revision", rev).Msg("starting auto compaction")
	err := m.proposeInternal(m.ctx, fsm.KindCompact, &pb.CompactionRequest{Revision: rev})
	if err != nil && !errors.Is(err, kv.ErrCompacted) {
		if m.ctx.Err() == nil {
			m.cfg.Log.Warn().Err(err).Int64("revision", rev).Msg("failed auto compaction; retrying")
		}
		return false
	}
	m.cfg.Log.Info().Int64("revision", rev).Dur("took", time.Since(start)).Msg("completed auto compaction")
	return true
}
