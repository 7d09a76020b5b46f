package doctor

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The roles of members in a status.
const (
	roleLeader   = "leader"
	roleFollower = "follower"
	roleLearner  = "learner"
	roleVoter    = "voter" // it follows no leader, or did not report
)

// The states of members in a status, besides Healthy and Unknown.
const (
	stateLagging     = "lagging"
	stateCorrupt     = "corrupt"
	stateDamaged     = "damaged" // the check integrity has the remedy
	stateNoLeader    = "no leader"
	stateStarting    = "starting"
	stateNotStarted  = "not started"
	stateUnreachable = "unreachable"
)

// maxLag is how many entries a healthy member may be behind. Members do not report at the same
// moment, so a busy cluster always shows some lag.
const maxLag = 1000

// maxStallSeconds is how long a member may make no progress before its clients' requests time out.
const maxStallSeconds = 5

// addMembers fills in the leader and the members.
func (s *statusBuilder) addMembers() {
	s.status.LeaderId = s.leader()
	for _, m := range s.Overview.GetMembers() {
		s.status.Members = append(s.status.Members, s.member(m))
	}
	slices.SortFunc(s.status.GetMembers(), func(a, b *conclavepb.MemberStatus) int {
		return cmp.Or(cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(a.GetId(), b.GetId()))
	})
	s.status.Leader = s.name(s.status.GetLeaderId())
}

// leader returns the ID of the leader of the highest term, "" if it is down or has resigned.
func (s *statusBuilder) leader() string {
	var latest *conclavepb.RaftReport
	for _, r := range s.reports {
		if currentLeader(r) != "" && r.GetTerm() >= latest.GetTerm() {
			latest = r
		}
	}

	// The leader's own report, if there is one, shows whether it has resigned.
	id := latest.GetLeader()
	for _, r := range s.reports {
		if r.GetMemberId() == id {
			return r.GetLeader()
		}
	}

	if !s.running(id) {
		return ""
	}
	return id
}

// currentLeader returns the leader that a member has heard from recently.
func currentLeader(r *conclavepb.RaftReport) string {
	if r.GetContactSeconds() >= maxContactSeconds {
		return ""
	}
	return r.GetLeader()
}

// running reports whether there is evidence that a member without a report is running. After a
// timeout, a connection is not evidence: it stays open for a while if a host hangs or loses power.
func (s *statusBuilder) running(id string) bool {
	if slices.Contains(s.Running, id) {
		return true
	}
	silent := slices.ContainsFunc(s.Overview.GetMembers(), func(m *conclavepb.OverviewMember) bool {
		return m.GetId() == id && errcode.IsPeerTimeout(m.GetError())
	})
	return !silent && slices.ContainsFunc(s.reports, func(r *conclavepb.RaftReport) bool {
		return slices.ContainsFunc(r.GetPeers(), func(p *conclavepb.RaftPeer) bool {
			return p.GetId() == id && (p.GetInbound() || p.GetOutbound())
		})
	})
}

// name returns the name of a member, or else its ID.
func (s *statusBuilder) name(id string) string {
	for _, m := range s.status.GetMembers() {
		if m.GetId() == id {
			return m.GetName()
		}
	}
	return id
}

func (s *statusBuilder) member(m *conclavepb.OverviewMember) *conclavepb.MemberStatus {
	report := m.GetRaft()
	stats := m.GetFigures()
	leader := s.status.GetLeaderId()
	out := &conclavepb.MemberStatus{
		Id: m.GetId(), Name: cmp.Or(m.GetName(), report.GetName(), m.GetId()), Role: roleVoter, Error: m.GetError(), ClientUrls: m.GetClientUrls(),
		Version: stats.GetVersion(), DbSize: positiveOrNil(stats.GetSize()), DbSizeInUse: positiveOrNil(stats.GetInUse()), DbQuota: positiveOrNil(stats.GetQuota()),
	}
	out.Zone = printable(report.GetZone())
	if report.GetLeaderPriority() != 0 {
		out.LeaderPriority = new(report.GetLeaderPriority())
	}
	if expiry := stats.GetCertificateEnds(); expiry != 0 {
		out.CertificateExpires = timestamp(time.Unix(expiry, 0))
	}

	learner := m.GetLearner()
	for _, server := range s.newest.GetMembership().GetServers() {
		if server.GetId() == m.GetId() {
			out.PeerUrls = server.GetPeerUrls()
			learner = server.GetSuffrage() != roleVoter
		}
	}

	switch {
	case learner:
		out.Role = roleLearner
	case leader == m.GetId():
		out.Role = roleLeader
	case leader != "" && currentLeader(report) == leader:
		out.Role = roleFollower
	}

	if report != nil {
		commit := report.GetAppliedIndex()
		for _, other := range s.reports {
			commit = max(commit, other.GetCommitIndex())
		}
		out.Lag = new(int64(commit - report.GetAppliedIndex()))
	}

	out.State = s.state(m, out.GetLag())
	return out
}

func (s *statusBuilder) state(m *conclavepb.OverviewMember, lag int64) string {
	switch r := m.GetRaft(); {
	case r == nil && s.running(m.GetId()):
		return Unknown
	case r == nil && m.GetName() == "":
		return stateNotStarted
	case r == nil:
		return stateUnreachable
	case slices.Contains(r.GetAlarms(), "CORRUPT of member "+m.GetId()):
		return stateCorrupt
	case r.GetIntegrity().GetDamagedValues() > 0:
		return stateDamaged
	case !r.GetReady():
		return stateStarting
	case s.status.GetLeaderId() == "" || currentLeader(r) != s.status.GetLeaderId():
		return stateNoLeader
	case lag > maxLag, lag > 0 && s.unacknowledged(m.GetId()):
		return stateLagging
	}
	return Healthy
}

// unacknowledged reports whether the leader has long been waiting for a member to acknowledge entries.
func (s *statusBuilder) unacknowledged(id string) bool {
	for _, r := range s.reports {
		for _, peer := range r.GetPeers() {
			if peer.GetId() == id && peer.GetBehindSeconds() > maxStallSeconds {
				return true
			}
		}
	}
	return false
}

// diskStalled reports whether a write to a member's log has long been blocked, or its syncs are so slow
// that writes time out.
func (s *statusBuilder) diskStalled(id string) bool {
	return slices.ContainsFunc(s.reports, func(r *conclavepb.RaftReport) bool {
		stalled := r.GetDisk().GetStuckSeconds() > maxStallSeconds || hasNotice(r, health.DiskStalled)
		return r.GetMemberId() == id && stalled
	})
}

// addMemberProblems adds a reason for each member that is not healthy.
func (s *statusBuilder) addMemberProblems() {
	for _, m := range s.status.GetMembers() {
		args := health.Args{"member": m.GetName(), "id": m.GetId(), "error": cmp.Or(m.GetError(), "it sent no report"), "entries": m.GetLag()}
		switch m.GetState() {
		case Unknown:
			s.addReason(health.MemberUnknown.New(args))
		case stateNotStarted:
			s.addReason(health.MemberNotStarted.New(args))
		case stateUnreachable:
			s.addReason(health.MemberUnreachable.New(args))
		case stateStarting:
			s.addReason(health.MemberStarting.New(args))
		case stateLagging:
			s.addReason(health.MemberLagging.New(args))
		case stateNoLeader:
			if s.outage == "" {
				s.addReason(health.MemberNoLeader.New(args))
			}
		}
	}
}

// positiveOrNil returns nil for a figure that a member did not report.
func positiveOrNil(n int64) *int64 {
	if n <= 0 {
		return nil
	}
	return &n
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
