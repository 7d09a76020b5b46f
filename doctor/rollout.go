package doctor

import (
	"fmt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Rollout decides from successive observations whether all voters serve and have caught up, so that the next
// member may restart. The zero value has observed nothing.
//
// One observation is not enough. Its reports may be from before a restart, and a healthy member may be up to
// maxLag entries behind. So a later one must show that every voter has applied what was committed in the first.
type Rollout struct {
	leader    string // empty unless all voters served in the previous observation
	committed uint64 // when all voters began to serve under that leader
}

// Observe returns what the rollout has to wait for. If that is nothing, done reports whether this observation
// confirms an earlier one. overview is nil for etcd, which has none.
func (r *Rollout) Observe(status *conclavepb.ClusterStatus, overview *conclavepb.OverviewResponse) (awaited []string, done bool) {
	var reports []*conclavepb.RaftReport
	for _, m := range overview.GetMembers() {
		if m.GetRaft() != nil {
			reports = append(reports, m.GetRaft())
		}
	}

	if awaited = awaitedVoters(status, reports); len(awaited) > 0 {
		*r = Rollout{}
		return awaited, false
	}

	if r.leader != status.GetLeaderId() {
		*r = Rollout{leader: status.GetLeaderId()}
		for _, report := range reports {
			r.committed = max(r.committed, report.GetCommitIndex())
		}
		return nil, false
	}

	for _, m := range status.GetMembers() {
		for _, report := range reports {
			if report.GetMemberId() == m.GetId() && m.GetRole() != roleLearner && report.GetAppliedIndex() < r.committed {
				awaited = append(awaited, m.GetName()+" to catch up")
			}
		}
	}
	return awaited, len(awaited) == 0
}

// awaitedVoters returns what is missing for all voters to serve.
func awaitedVoters(status *conclavepb.ClusterStatus, reports []*conclavepb.RaftReport) (awaited []string) {
	switch {
	case status.GetLeaderId() == "" && status.GetHealth() == Unknown:
		return []string{"a member to report its status"}
	case status.GetLeaderId() == "":
		awaited = append(awaited, "a leader")
	}

	voters := 0
	for _, m := range status.GetMembers() {
		if m.GetRole() == roleLearner {
			continue
		}
		voters++
		if m.GetState() != Healthy {
			awaited = append(awaited, fmt.Sprintf("%s (%s)", m.GetName(), m.GetState()))
		}
	}

	autopilot := newestAutopilot(reports).GetAutopilot()
	switch size := int(autopilot.GetSize()); {
	case voters < size:
		awaited = append(awaited, fmt.Sprintf("autopilot's target size (%d of %d voters)", voters, size))
	case autopilot != nil && size == 0 && len(withoutAutopilot(reports)) == 0: // otherwise, a rollout is still adding the flag
		awaited = append(awaited, "autopilot to store its target size")
	}
	return awaited
}
