package member

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// quotaTimings are the times of space.watch. Tests set shorter ones.
type quotaTimings struct {
	// checkInterval is how often a member checks its space. Each request that adds data checks it too.
	checkInterval time.Duration
	// clearAfter is how long there must be space before a member clears its alarm. Users of etcd free space and
	// then disarm the alarm, and expect it to still be raised.
	clearAfter time.Duration
	// disconnectTimeout is how long a member must be disconnected before the leader clears its alarm. The
	// member raises it again if it is still full when it comes back.
	disconnectTimeout time.Duration
}

var defaultQuotaTimings = quotaTimings{checkInterval: time.Second, clearAfter: 10 * time.Second, disconnectTimeout: time.Minute}

// watch raises and clears the alarm until the member stops.
func (s *quotaMonitor) watch() {
	for range wait.Every(s.m.ctx, s.times.checkInterval) {
		ctx, cancel := s.m.withTimeout(s.m.ctx)
		s.updateAlarms(ctx, time.Now())
		cancel()
	}
}

// updateAlarms raises or clears this member's alarm. As the leader it also clears alarms of
// members that cannot do it themselves.
func (s *quotaMonitor) updateAlarms(ctx context.Context, now time.Time) {
	view := s.m.View()
	id := s.m.cfg.ID
	alarm, raised := view.Alarms.Get(pb.AlarmType_NOSPACE, id)
	full, hasHeadroom := s.state()

	switch self, isMember := view.Members.Get(id); {
	case !isMember || self.Learner || self.Pending: // a member without a vote does not stop writes
	case full:
		s.headroomSince = time.Time{}
		s.diskFull = s.m.node.LowSpace()
		if !raised {
			s.raise(ctx)
		}
	case !hasHeadroom || !raised || !alarm.Own:
		s.diskFull = false
		s.headroomSince = time.Time{}
	case s.diskFull: // etcd has no such alarm, so no script expects to disarm it
		s.clear(ctx, id, "the voters with free disk space are a quorum again")
	case s.headroomSince.IsZero():
		s.headroomSince = now
	case now.Sub(s.headroomSince) >= s.times.clearAfter:
		s.clear(ctx, id, "space is available again")
	}

	if s.m.Leader() == id && !full {
		s.clearStaleAlarms(ctx, view, now)
	} else {
		clear(s.disconnectedSince)
	}
}

// state reports whether this member is full, and whether it has headroom: at least a twentieth of the quota is
// free. In between it is neither, so that the alarm does not flap.
func (s *quotaMonitor) state() (full, hasHeadroom bool) {
	if s.m.node.LowSpace() && s.m.node.Full() {
		return true, false
	}
	if s.quota < 0 {
		return false, true
	}
	used := s.m.usedBytes()
	return used >= s.quota, used < s.quota-s.quota/20
}

// clearStaleAlarms clears the alarms of members that were removed, or have been disconnected for
// long.
func (s *quotaMonitor) clearStaleAlarms(ctx context.Context, view *fsm.View, now time.Time) {
	for _, a := range view.Alarms.All() {
		if a.Type != pb.AlarmType_NOSPACE || !a.Own || a.Member == s.m.cfg.ID {
			continue
		}
		if _, isMember := view.Members.Get(a.Member); !isMember {
			s.clear(ctx, a.Member, "the member was removed")
			continue
		}
		if _, up := s.m.connectedSince(a.Member); up {
			delete(s.disconnectedSince, a.Member)
			continue
		}

		since, noted := s.disconnectedSince[a.Member]
		if !noted {
			s.disconnectedSince[a.Member] = now
		} else if now.Sub(since) >= s.disconnectTimeout() {
			s.clear(ctx, a.Member, "the member is unreachable")
		}
	}
}

// disconnectTimeout returns how long the alarm of a disconnected member stays. Far below the quota, its cause was that
// member's disk, which does not matter while a quorum has space.
func (s *quotaMonitor) disconnectTimeout() time.Duration {
	farBelowQuota := s.quota < 0 || s.m.usedBytes() < s.quota/2
	if farBelowQuota && !s.m.node.Full() {
		return s.times.checkInterval
	}
	return s.times.disconnectTimeout
}

func (s *quotaMonitor) clear(ctx context.Context, member uint64, reason string) {
	err := s.m.ClearAlarm(ctx, pb.AlarmType_NOSPACE, member)
	if err == nil {
		s.log.Info().Uint64("member", member).Msg("cleared the NOSPACE alarm: " + reason)
		delete(s.disconnectedSince, member)
		return
	}
	if s.m.ctx.Err() == nil {
		s.log.Warn().Err(err).Uint64("member", member).Msg("failed to clear the NOSPACE alarm; retrying")
	}
}
