package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// withAutopilot returns three members with --autopilot. m1 leads.
func withAutopilot() *testCluster {
	o := newTestCluster()
	o.each(func(r *conclavepb.RaftReport) {
		r.Name = "m" + r.GetMemberId()
		r.Membership = member("1", "m1").Raft.GetMembership()
		r.Autopilot = &conclavepb.AutopilotReport{Size: 3}
	})
	return o
}

// withZones assigns zones to m1, m2 and so on.
func withZones(zones ...string) func(*testCluster) {
	return func(o *testCluster) {
		for i, zone := range zones {
			o.member(fmt.Sprint(i + 1)).Raft.Zone = zone
		}
	}
}

// withNodes assigns Kubernetes nodes to m1, m2 and so on.
func withNodes(nodes ...string) func(*testCluster) {
	return func(o *testCluster) {
		for i, node := range nodes {
			o.member(fmt.Sprint(i + 1)).Raft.KubernetesNode = node
		}
	}
}

// Each case has the start of one detail of the status, and the result of one check.
func TestAutopilotAndZones(t *testing.T) {
	for _, c := range []struct {
		name                  string
		plant                 func(*testCluster)
		health, detail, check string
	}{
		{"idle", func(*testCluster) {}, Healthy, "autopilot ok: target size 3; idle", "autopilot ok"},
		{"no standbys, no zones", func(*testCluster) {}, Healthy, "standbys none: none", "zones skipped"},
		{"below the target size", func(o *testCluster) {
			o.each(func(r *conclavepb.RaftReport) { r.Autopilot.Size = 5 })
			a := o.member("1").Raft.Autopilot
			a.Waiting = "waiting for more hosts"
			a.LastAction = "promoted m3"
			a.LastActionSeconds = 180
		}, Degraded, "autopilot ok: target size 5; waiting for more hosts; promoted m3 3 minutes ago", "autopilot failed"},
		{"above the target size", func(o *testCluster) {
			o.each(func(r *conclavepb.RaftReport) { r.Autopilot.Size = 1 })
		}, Healthy, "autopilot ok: target size 1", "autopilot ok"},
		{"no target size", func(o *testCluster) {
			o.each(func(r *conclavepb.RaftReport) { r.Autopilot.Size = 0 })
		}, Healthy, "autopilot ok: no target size", "autopilot unknown"},
		{
			"leader without the flag", func(o *testCluster) { o.member("1").Raft.Autopilot = nil },
			Healthy, "autopilot warning: target size 3; inactive; --autopilot is not set on m1,", "autopilot failed",
		},
		{"no leader", func(o *testCluster) { o.stop("1") }, Unavailable, "autopilot warning: target size 3; inactive without a leader", "autopilot ok"},
		{"a learner is not a voter", func(o *testCluster) {
			o.each(func(r *conclavepb.RaftReport) { r.Membership.Servers[2].Suffrage = roleLearner })
			o.member("1").Raft.Autopilot.Standbys = []string{"m4", "`x`\n\x1b"}
		}, Degraded, `standbys ok: 3 hosts: m3 (learner), m4, "\x60x\x60\n\x1b"`, "autopilot failed"},
		{
			"many standbys", func(o *testCluster) { o.member("1").Raft.Autopilot.Standbys = strings.Fields("a b c d e f g h i j") },
			Healthy, "standbys ok: 10 hosts: a, b, c, d, e, f, g, h and 2 more", "autopilot ok",
		},
		{"after an eviction", func(o *testCluster) {
			o.each(func(r *conclavepb.RaftReport) { r.Autopilot.NoSecret = true })
		}, Healthy, "admission warning: no cluster secret is valid", "autopilot ok"},
		{"three zones", withZones("a", "b", "c"), Healthy, "zones ok: 3 zones", "zones ok"},
		{"two zones", withZones("a", "b", "b"), Healthy, "zones warning: the loss of zone b would cost the quorum, because it has 2 of 3", "zones failed"},
		{"a voter without a zone", withZones("a", "b", ""), Healthy, "zones unknown: the zone of m3", "zones unknown"},
		{"too many in a zone anyway", withZones("a", "a", ""), Healthy, "zones warning: the loss of zone a", "zones failed"},
		{"one node", withNodes("a", "a", "a"), Healthy, "nodes warning: the loss of node a would cost the quorum, because it has 3 of 3", "nodes ok"},
		{"too many on a node anyway", withNodes("", "b\n", "b\n"), Healthy, `nodes warning: the loss of node "b\n"`, "nodes ok"},
		{"a voter without a node", withNodes("a", "b", ""), Healthy, "autopilot ok", "nodes skipped"},
		{"a silent voter", func(o *testCluster) { withZones("a", "b", "c")(o); o.stop("2") }, Degraded, "zones unknown: the zone of m2", "zones unknown"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := withAutopilot()
			c.plant(o)
			var all []Member
			for _, m := range o.Overview.GetMembers() {
				all = append(all, Member{Raft: m.GetRaft(), Err: m.GetError()})
			}

			results := Run(t.Context(), Command, Patient{Members: func(context.Context) []Member { return all }})
			name, state, _ := strings.Cut(c.check, " ")
			r := results[slices.IndexFunc(results, func(r Result) bool { return r.Check == name })]
			if r.State != state {
				t.Errorf("got %+v, want %s", r, state)
			}

			o.Overview.Findings = slices.DeleteFunc(Findings(t.Context(), all), func(f *conclavepb.OverviewFinding) bool { return f.GetCheck() != name })
			s := Summarize(o.Observation)
			if s.GetHealth() != c.health || !slices.ContainsFunc(s.GetDetails(), func(d *conclavepb.StatusDetail) bool {
				return strings.HasPrefix(d.GetName()+" "+d.GetState()+": "+d.GetText(), c.detail)
			}) {
				t.Errorf("got %s with %v, want %s with %q", s.GetHealth(), s.GetDetails(), c.health, c.detail)
			}
		})
	}
}

func TestSummarize_withoutAutopilotOrZones(t *testing.T) {
	s := Summarize(newTestCluster().Observation)
	for _, d := range s.GetDetails() {
		if slices.Contains([]string{"autopilot", "standbys", "admission", "zones"}, d.GetName()) {
			t.Errorf("unexpected detail %v", d)
		}
	}
}

// There is no note unless another placement would help.
func TestNodes_noNote(t *testing.T) {
	for _, names := range [][]string{{"a"}, {"a", "b"}, {"a", "b", "c"}} {
		var all []Member
		for i, node := range names {
			m := member(fmt.Sprint(i+1), fmt.Sprint("m", i+1))
			m.Raft.KubernetesNode = node
			m.Raft.Membership.Servers = m.Raft.Membership.Servers[:len(names)]
			all = append(all, m)
		}

		f := nodes(all)
		survives := strings.Contains(f.Note, "survives")
		if len(f.Conditions) > 0 || survives != (len(names) == 3) {
			t.Errorf("nodes %v: %+v", names, f)
		}
	}
}
