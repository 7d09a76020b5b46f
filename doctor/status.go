package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The health of a cluster, besides Unknown.
const (
	Healthy     = "healthy"
	Degraded    = "degraded"    // it serves clients, but needs attention
	Unavailable = "unavailable" // writes fail
)

// severity orders the kinds of health. A known problem outranks an unknown one.
var severity = []string{Unavailable, Degraded, Unknown, Healthy}

// Observation holds the facts about a cluster at one moment.
type Observation struct {
	// Overview has the members' reports and the findings of the checks.
	Overview *conclavepb.OverviewResponse
	// Running has the IDs of members that may be running although they sent no report.
	Running []string
	Now     time.Time
}

// statusBuilder is a status under construction.
type statusBuilder struct {
	Observation
	status  *conclavepb.ClusterStatus
	reports []*conclavepb.RaftReport // of the members that sent one
	newest  *conclavepb.RaftReport   // the one with the highest applied index; nil without reports
	outage  string                   // why writes fail, for the headline

	results    map[string]Result // by check
	conditions []checkCondition  // of the checks, in their order
}

// Summarize returns the status that conclave status and the console show. It is a pure function.
//
// A condition that a check finds needs no step here: its severity and its label decide where it appears.
func Summarize(o Observation) *conclavepb.ClusterStatus {
	s := &statusBuilder{Observation: o, status: &conclavepb.ClusterStatus{ClusterName: o.Overview.GetClusterName()}}
	for _, step := range []func(){
		s.addTotals, s.addMembers, s.collectConditions,
		s.addQuorum, s.addMemberProblems,
		s.addAutopilot, s.addZones, s.addCertificate, s.addBackup, s.addIntegrity, s.addMemory, s.addAlarms, s.addFollowing,
		s.addAuthentication, s.addClients, s.addConditionDetails, s.addFaults, s.setHealth,
	} {
		step()
	}
	return s.status
}

// Unobserved returns the status of a cluster that could not be queried.
func Unobserved(reasons ...string) *conclavepb.ClusterStatus {
	s := &statusBuilder{status: &conclavepb.ClusterStatus{}}
	for _, line := range reasons {
		s.addReason(health.NoReport.Text(line))
	}
	s.setHealth()
	return s.status
}

// Leaderless returns the status of a cluster about which nothing is known except that it has no leader.
func Leaderless(reason string) *conclavepb.ClusterStatus {
	s := &statusBuilder{status: &conclavepb.ClusterStatus{}}
	s.markUnavailable("no leader", health.NoLeader.Text(reason))
	s.setHealth()
	return s.status
}

// addReason adds a condition that lowers the health of the cluster.
func (s *statusBuilder) addReason(c health.Condition) {
	s.status.Reasons = append(s.status.Reasons, c.Reason(""))
}

// markUnavailable adds a reason that makes the cluster unavailable. The first cause is in the headline.
func (s *statusBuilder) markUnavailable(cause string, c health.Condition) {
	s.outage = cmp.Or(s.outage, cause)
	s.addReason(c)
}

// addTotals fills in the figures of the whole cluster.
func (s *statusBuilder) addTotals() {
	for _, m := range s.Overview.GetMembers() {
		if m.GetRaft() == nil {
			continue
		}
		s.reports = append(s.reports, m.GetRaft())
		if m.GetRaft().GetAppliedIndex() >= s.newest.GetAppliedIndex() {
			s.newest = m.GetRaft()
		}
		if revision := m.GetFigures().GetRevision(); revision > s.status.GetRevision() {
			s.status.Revision = &revision
		}
	}
	s.status.ClusterId = s.newest.GetClusterId()
	s.status.Incarnation = s.newest.GetIncarnation()
	if memory := s.newest.GetMemory(); memory != nil {
		s.status.Keys = new(memory.GetKeys())
	}
}

// addQuorum finds out whether the voters can commit writes, and how many of them may fail.
func (s *statusBuilder) addQuorum() {
	var voters, working, serving, unknown int
	var down, stalled []string
	for _, m := range s.status.GetMembers() {
		if m.GetRole() == roleLearner {
			continue
		}

		voters++
		if s.diskStalled(m.GetId()) {
			stalled = append(stalled, m.GetName())
			continue
		}
		if lacksSpace(s.reports, m.GetId()) {
			continue // it votes, but writes are rejected once the quorum depends on it
		}
		if lacksInodes(s.reports, m.GetId()) {
			continue // it cannot store the vote that follows a failure of the leader
		}
		switch m.GetState() {
		case Healthy, stateLagging:
			working++
			serving++
		case stateCorrupt, stateDamaged: // it still votes, but clients need another member
			working++
		case Unknown:
			unknown++
		case stateUnreachable, stateNotStarted:
			down = append(down, m.GetName())
		}
	}

	up := voters - len(down)
	required := voters/2 + 1
	switch {
	case len(s.reports) == 0 || voters == 0:
		return
	case up < required:
		s.markUnavailable(fmt.Sprintf("no quorum (%d of %d voters, %d required)", up, voters, required), noQuorum(voters, down))
	case up-len(stalled) < required:
		s.markUnavailable("disks are stalled", health.QuorumStalled.New(health.Args{"members": strings.Join(stalled, ", ")}))
	case s.status.GetLeaderId() == "":
		s.markUnavailable("no leader", health.NoLeader.New(nil))
	case unknown > 0:
		return // the number of tolerated failures is unknown too
	}

	// After the failures, a quorum must still vote, and at least one member must still serve clients.
	s.status.FailuresTolerated = new(int32(max(0, min(working-required, serving-1))))
}

// setHealth derives the health and the headline from the reasons.
func (s *statusBuilder) setHealth() {
	st := s.status
	if len(s.reports) == 0 && s.outage == "" {
		st.Health = Unknown
		st.Headline = "Unknown: no member reported its status"
		return
	}

	slices.SortStableFunc(st.GetReasons(), func(a, b *conclavepb.StatusReason) int {
		return slices.Index(severity, a.GetHealth()) - slices.Index(severity, b.GetHealth())
	})
	st.Health = Healthy
	if len(st.GetReasons()) > 0 {
		st.Health = st.GetReasons()[0].GetHealth()
	}
	if st.GetHealth() == Unavailable {
		st.Headline = "Unavailable: writes fail, " + cmp.Or(s.outage, st.GetReasons()[0].GetCondition().GetMessage())
		return
	}

	healthy := 0
	for _, m := range st.GetMembers() {
		if m.GetState() == Healthy {
			healthy++
		}
	}

	st.Headline = fmt.Sprintf("%s%s: %d of %s", strings.ToUpper(st.GetHealth()[:1]), st.GetHealth()[1:], healthy, pluralize(len(st.GetMembers()), "member"))
	switch n := int(st.GetFailuresTolerated()); {
	case st.FailuresTolerated == nil:
		st.Headline += " verified"
	case n == 0:
		st.Headline += ", tolerates no failures"
	default:
		st.Headline += ", tolerates " + pluralize(n, "failure")
	}
}

// pluralize returns a number with its noun.
func pluralize(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
