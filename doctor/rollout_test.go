package doctor

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// rolloutView is an observation of the leader m1, and of m2.
type rolloutView struct {
	role, state     string // of m2
	commit, applied uint64 // of m1, and of m2
	autopilot       *conclavepb.AutopilotReport
}

func (v rolloutView) observe(r *Rollout) (awaited string, done bool) {
	status := &conclavepb.ClusterStatus{Health: Degraded, LeaderId: "1", Members: []*conclavepb.MemberStatus{
		{Id: "1", Name: "m1", Role: roleLeader, State: Healthy},
		{Id: "2", Name: "m2", Role: v.role, State: v.state},
	}}
	overview := &conclavepb.OverviewResponse{Members: []*conclavepb.OverviewMember{
		{Raft: &conclavepb.RaftReport{MemberId: "1", Ready: true, CommitIndex: v.commit, AppliedIndex: v.commit, Autopilot: v.autopilot}},
		{Raft: &conclavepb.RaftReport{MemberId: "2", Ready: true, AppliedIndex: v.applied, Autopilot: v.autopilot}},
	}}

	list, done := r.Observe(status, overview)
	return strings.Join(list, ", "), done
}

func TestRollout_observations(t *testing.T) {
	serving := rolloutView{role: roleFollower, state: Healthy}
	down := rolloutView{role: roleVoter, state: stateUnreachable}
	learner := rolloutView{role: roleLearner, state: stateUnreachable}
	rejoined := rolloutView{role: roleLearner, state: Healthy, autopilot: &conclavepb.AutopilotReport{Size: 2}}
	sizeless := rolloutView{role: roleFollower, state: Healthy, autopilot: &conclavepb.AutopilotReport{}}
	behind := func(commit, applied uint64) rolloutView {
		return rolloutView{role: roleFollower, state: Healthy, commit: commit, applied: applied}
	}

	for name, test := range map[string]struct {
		views   []rolloutView
		awaited string
		done    bool
	}{
		"one observation":        {views: []rolloutView{serving}},
		"confirmed":              {views: []rolloutView{serving, serving}, done: true},
		"from before a restart":  {views: []rolloutView{serving, down}, awaited: "m2 (unreachable)"},
		"just after a restart":   {views: []rolloutView{serving, down, serving}},
		"catching up":            {views: []rolloutView{behind(900, 100), behind(900, 800)}, awaited: "m2 to catch up"},
		"busy":                   {views: []rolloutView{behind(900, 800), behind(1900, 1800)}, done: true},
		"learner":                {views: []rolloutView{learner, learner}, done: true},
		"rejoined as a learner":  {views: []rolloutView{rejoined, rejoined}, awaited: "autopilot's target size (1 of 2 voters)"},
		"target size is unknown": {views: []rolloutView{sizeless, sizeless}, awaited: "autopilot to store its target size"},
	} {
		t.Run(name, func(t *testing.T) {
			var r Rollout
			var awaited string
			var done bool
			for _, v := range test.views {
				awaited, done = v.observe(&r)
			}
			if awaited != test.awaited || done != test.done {
				t.Errorf("got %q, %t; want %q, %t", awaited, done, test.awaited, test.done)
			}
		})
	}
}
