package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/retention"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// earlyCheckInterval is how often a member checks whether to compact early.
	earlyCheckInterval = time.Second
	// measurePauseFactor is the pause after a measurement that led to nothing, as a multiple of its duration.
	measurePauseFactor = 10
	// defaultNoticePeriod is how long an early compaction is reported if no retention period bounds that.
	defaultNoticePeriod = time.Hour
)

// earlyCompactor compacts before the retention period has passed if history nearly fills the quota. Package
// retention decides.
type earlyCompactor struct {
	m     *Member
	count prometheus.Counter
	last  atomic.Pointer[time.Time] // of this process's latest early compaction

	// Only the goroutine of run uses the following fields.
	ages        retention.Ages
	compacted   int64     // the compacted revision at the previous observation
	alarmFree   time.Time // the latest observation with a new compaction, or without a full member
	nextMeasure time.Time
	proposed    int64 // revision of a compaction whose outcome is not known yet
	usedBefore  int64 // bytes, when it was proposed
}

func newEarlyCompactor(m *Member) *earlyCompactor {
	count := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "conclave_early_compactions_total",
		Help: "Number of compactions that this member has made early as the leader, because history nearly filled the quota.",
	})
	m.cfg.Registry.MustRegister(count)
	return &earlyCompactor{m: m, count: count}
}

func (e *earlyCompactor) run() {
	if !e.m.cfg.CompactEarly {
		return
	}
	e.m.awaitAuditLog()

	e.alarmFree = time.Now()
	e.step()
	for range wait.Every(e.m.ctx, earlyCheckInterval) {
		e.step()
	}
}

func (e *earlyCompactor) step() {
	e.recordOutcome()
	before := e.observe()
	candidates := before.Candidates()
	start := time.Now()
	if len(candidates) == 0 || start.Before(e.nextMeasure) {
		return
	}

	reclaimable, err := e.m.View().KV.EstimateReclaimable(candidates, wait.HalfSpeed(e.m.ctx))
	if err != nil {
		e.handleError(err)
		return
	}

	state := e.observe() // measuring can take seconds
	if state.Compacted != before.Compacted {
		return
	}
	revision := state.Choose(candidates, reclaimable)
	if revision == 0 {
		e.nextMeasure = time.Now().Add(measurePauseFactor * time.Since(start))
		return
	}
	e.compact(revision, state.Used)
}

func (e *earlyCompactor) observe() retention.State {
	m := e.m
	alarmed := m.Leader() == m.cfg.ID && slices.ContainsFunc(m.View().Alarms.All(), e.causedByQuota)
	view := m.View()
	now := time.Now() // after the view, so that no revision seems older than it is
	e.ages.Add(now, view.KV.Rev())

	pruning := m.compactions.unfinished()
	if !alarmed || pruning || view.KV.CompactRev() != e.compacted {
		e.alarmFree = now
	}
	e.compacted = view.KV.CompactRev()

	return retention.State{
		Leader:        m.Leader() == m.cfg.ID,
		Following:     m.Following() != nil,
		Pruning:       pruning,
		Used:          m.usedBytes(),
		Quota:         m.quota(),
		AlarmDuration: now.Sub(e.alarmFree),
		Compacted:     e.compacted,
		Limit:         e.ages.Limit(now, view),
	}
}

// causedByQuota reports whether an alarm is from a member at its quota. A compaction does not help with a user's
// alarm or a full disk.
func (e *earlyCompactor) causedByQuota(alarm fsm.Alarm) bool {
	if alarm.Type != pb.AlarmType_NOSPACE || !alarm.Own {
		return false
	}

	ctx, cancel := context.WithTimeout(e.m.ctx, earlyCheckInterval)
	defer cancel()
	progress, err := e.m.node.Progress(ctx, alarm.Member)
	return err == nil && !progress.LowSpace
}

func (e *earlyCompactor) compact(revision, used int64) {
	err := e.m.proposeInternal(e.m.ctx, fsm.KindCompact, &pb.CompactionRequest{Revision: revision})
	if errors.Is(err, kv.ErrCompacted) {
		return
	}
	if err != nil {
		e.handleError(err)
	}

	e.proposed = revision
	e.usedBefore = used
	if err == nil {
		e.record()
	}
}

func (e *earlyCompactor) handleError(err error) {
	e.nextMeasure = time.Now().Add(e.m.cfg.RequestTimeout)
	if e.m.ctx.Err() == nil {
		e.m.cfg.Log.Warn().Err(err).Msg("failed early compaction; retrying")
	}
}

// recordOutcome records a compaction that was committed after its request had timed out.
func (e *earlyCompactor) recordOutcome() {
	if e.proposed != 0 && e.proposed == e.m.View().KV.CompactRev() {
		e.record()
	}
}

func (e *earlyCompactor) record() {
	e.last.Store(new(time.Now()))
	e.count.Inc()
	e.m.cfg.Log.Warn().Int64("revision", e.proposed).Int64("used-bytes", e.usedBefore).Int64("quota-bytes", e.m.quota()).
		Msg("compacted early, because history nearly filled the quota; write less, or raise --quota-backend-bytes")
	if e.m.cfg.CompactedEarly != nil {
		e.m.cfg.CompactedEarly(e.proposed)
	}
	e.proposed = 0
}

// notices warns after an early compaction.
func (e *earlyCompactor) notices() []*conclavepb.Notice {
	if !e.m.cfg.CompactEarly {
		return nil
	}

	view := e.m.View()
	compacted := view.KV.CompactRev()
	times := view.LookupTimes(&conclavepb.LookupRequest{Revisions: []int64{compacted}}, time.Now().Unix())
	written := times.GetTimes()[0]

	period := cmp.Or(e.m.cfg.Compaction.Period, defaultNoticePeriod)
	evidence := retention.Evidence{
		Automatic: view.KV.AutoCompacted(),
		Kept:      time.Since(time.Unix(written, 0)),
		Period:    period,
		Used:      e.m.usedBytes(),
		Quota:     e.m.quota(),
	}
	last := e.last.Load()
	recent := last != nil && time.Since(*last) < period
	if !recent && !evidence.Early() {
		return nil
	}

	earliest := fmt.Sprintf("revision %d", compacted)
	if written != 0 {
		earliest = fmt.Sprintf("%s (%s)", timeline.Format(time.Unix(written, 0).UTC()), earliest)
	}
	return []*conclavepb.Notice{health.CompactedEarly.New(health.Args{"earliest": earliest}).Notice()}
}
