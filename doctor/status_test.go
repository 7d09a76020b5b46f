package doctor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// testCluster is a cluster of three members, m1 to m3, that a test can damage.
type testCluster struct{ Observation }

func newTestCluster() *testCluster {
	o := &testCluster{Observation{Now: time.Unix(1e9, 0), Overview: &conclavepb.OverviewResponse{}}}
	for _, id := range []string{"3", "1", "2"} {
		o.Overview.Members = append(o.Overview.Members, &conclavepb.OverviewMember{
			Id: id, Name: "m" + id,
			Raft: &conclavepb.RaftReport{
				MemberId: id, Ready: true, Term: 2, Leader: "1", CommitIndex: 5000, AppliedIndex: 5000,
				Memory: &conclavepb.RaftMemory{Keys: 7}, Cas: &conclavepb.CAReport{}, UnsavedSeconds: 60, NeverSaved: true,
			},
			Figures: &conclavepb.MemberFigures{Revision: 9},
		})
	}
	return o
}

func (o *testCluster) member(id string) *conclavepb.OverviewMember {
	all := o.Overview.GetMembers()
	return all[slices.IndexFunc(all, func(m *conclavepb.OverviewMember) bool { return m.GetId() == id })]
}

func (o *testCluster) stop(ids ...string) {
	for _, id := range ids {
		m := o.member(id)
		m.Raft = nil
		m.Figures = nil
		m.Error = "connection refused"
	}
}

func (o *testCluster) each(change func(*conclavepb.RaftReport)) {
	for _, m := range o.Overview.GetMembers() {
		change(m.GetRaft())
	}
}

func (o *testCluster) addFinding(check, state string, conditions ...health.Condition) {
	f := &conclavepb.OverviewFinding{Check: check, State: state}
	for _, c := range conditions {
		f.Problems = append(f.Problems, c.Error())
		f.Conditions = append(f.Conditions, c.Proto())
	}
	o.Overview.Findings = append(o.Overview.Findings, f)
}

func TestSummarize_health(t *testing.T) {
	const (
		fine     = "Healthy: 3 of 3 members, tolerates 1 failure"
		oneLost  = "Degraded: 2 of 3 members, tolerates no failures"
		troubled = "Degraded: 3 of 3 members, tolerates 1 failure"
		noLeader = "Unavailable: writes fail, no leader"
	)

	for _, c := range []struct {
		name            string
		plant           func(*testCluster)
		headline, codes string
	}{
		{"healthy", func(*testCluster) {}, fine, ""},
		{"single member", func(o *testCluster) { o.Overview.Members = o.Overview.Members[1:2] }, "Healthy: 1 of 1 member, tolerates no failures", ""},
		{"follower down", func(o *testCluster) {
			o.stop("3")
			o.addFinding("quota", Unknown)
			o.addFinding("endpoints", Failed, health.EndpointDown.Text("x"))
		}, oneLost, "member-unreachable"},
		{"leader just died", func(o *testCluster) { o.stop("1") }, noLeader, "no-leader member-unreachable"},
		{"leader resigned", func(o *testCluster) { o.member("1").Raft.Leader = "" }, noLeader, "no-leader"},
		{
			"leader has not noticed the loss of its quorum", func(o *testCluster) { o.stop("2", "3") },
			"Unavailable: writes fail, no quorum (1 of 3 voters, 2 required)", "no-quorum member-unreachable member-unreachable",
		},
		{
			"a learner does not count", func(o *testCluster) { o.member("2").Learner = true; o.stop("3") },
			"Unavailable: writes fail, no quorum (1 of 2 voters, 2 required)", "no-quorum member-unreachable",
		},
		{"deposed leader", func(o *testCluster) { r := o.member("2").Raft; r.Term, r.Leader = 1, "2" }, oneLost, "member-no-leader"},
		{"no contact", func(o *testCluster) { o.member("2").Raft.ContactSeconds = 30 }, oneLost, "member-no-leader"},
		{"starting", func(o *testCluster) { o.member("2").Raft.Ready = false }, oneLost, "member-starting"},
		{"never started", func(o *testCluster) { o.stop("2"); o.member("2").Name = "" }, oneLost, "member-not-started"},
		{"small lag", func(o *testCluster) { o.member("2").Raft.AppliedIndex -= maxLag }, fine, ""},
		{"small lag that lasts", func(o *testCluster) {
			o.member("2").Raft.AppliedIndex--
			o.member("1").Raft.Peers = []*conclavepb.RaftPeer{{Id: "2", Inbound: true, Outbound: true, BehindSeconds: 6}}
		}, "Degraded: 2 of 3 members, tolerates 1 failure", "member-lagging"},
		{"large lag", func(o *testCluster) { o.member("2").Raft.AppliedIndex = 1 }, "Degraded: 2 of 3 members, tolerates 1 failure", "member-lagging"},
		{"connected leader without a report", func(o *testCluster) {
			o.stop("1")
			o.member("2").Raft.Peers = []*conclavepb.RaftPeer{{Id: "1", Inbound: true}}
		}, "Unknown: 2 of 3 members verified", "member-unknown"},
		{"frozen follower", func(o *testCluster) {
			o.stop("3")
			o.member("3").Error, o.member("2").Raft.Peers = "no response within 1s", []*conclavepb.RaftPeer{{Id: "3", Inbound: true}}
		}, oneLost, "member-unreachable"},
		{
			"all reports are hidden", func(o *testCluster) { o.stop("1", "2", "3"); o.Running = []string{"1", "2", "3"} },
			"Unknown: no member reported its status", "member-unknown member-unknown member-unknown",
		},
		{"no members", func(o *testCluster) { o.Overview.Members = nil }, "Unknown: no member reported its status", ""},
		{"alarm", func(o *testCluster) {
			o.each(func(r *conclavepb.RaftReport) { r.Alarms = []string{"NOSPACE of member 2"} })
		}, "Unavailable: writes fail, alarm NOSPACE on m2", "alarm"},
		{"one corrupt member", func(o *testCluster) {
			o.each(func(r *conclavepb.RaftReport) {
				r.Alarms, r.Corrupt = []string{"CORRUPT of member 2"}, r.GetMemberId() == "2"
			})
		}, "Degraded: 2 of 3 members, tolerates 1 failure", "alarm"},
		{"two corrupt members", func(o *testCluster) {
			o.each(func(r *conclavepb.RaftReport) {
				r.Alarms, r.Corrupt = []string{"CORRUPT of member 2", "CORRUPT of member 3"}, r.GetMemberId() != "1"
			})
		}, "Degraded: 1 of 3 members, tolerates no failures", "alarm alarm"},
		{"cluster declared corrupt", func(o *testCluster) {
			o.each(func(r *conclavepb.RaftReport) { r.Alarms, r.Corrupt = []string{"CORRUPT of member 2"}, true })
		}, "Unavailable: writes fail, alarm CORRUPT on m2", "alarm"},
		{"no connection to the source", func(o *testCluster) {
			o.each(func(r *conclavepb.RaftReport) { r.Follows, r.FollowError = "a:1", "x" })
		}, "Unavailable: writes fail, the source cluster is not connected", "no-source follow follow follow"},
		{"check that could not run", func(o *testCluster) { o.addFinding("quota", Unknown) }, "Unknown: 3 of 3 members, tolerates 1 failure", "quota"},
		{"unfinished upgrade", func(o *testCluster) { o.addFinding("feature-level", Failed, health.UpgradeUnfinished.Text("x")) }, fine, ""},
		{"no backups", func(o *testCluster) { o.addFinding("last-snapshot", Failed, health.SnapshotOverdue.Text("x")) }, fine, ""},
		{"failing backups", func(o *testCluster) {
			o.member("1").Raft.Backup = &conclavepb.BackupReport{Own: true, Failure: "x"}
		}, troubled, "last-snapshot"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := newTestCluster()
			c.plant(o)

			s := Summarize(o.Observation)
			var codes []string
			for _, r := range s.GetReasons() {
				codes = append(codes, r.GetCode())
			}
			if s.GetHeadline() != c.headline || strings.Join(codes, " ") != c.codes || !strings.HasPrefix(strings.ToLower(c.headline), s.GetHealth()+":") {
				t.Errorf("got %s, %q, %v; want %q, [%s]", s.GetHealth(), s.GetHeadline(), codes, c.headline, c.codes)
			}
		})
	}
}

func TestSummarize_details(t *testing.T) {
	notShipping := func(r *conclavepb.RaftReport) {
		r.Backup = &conclavepb.BackupReport{EverySeconds: 3600, Continuous: &conclavepb.ContinuousReport{}}
	}

	for _, c := range []struct {
		plant func(*testCluster)
		want  string
	}{
		{func(*testCluster) {}, "certificate none: none"},
		{func(o *testCluster) {
			o.member("1").Figures.CertificateEnds, o.member("2").Figures.CertificateEnds = 2e9, 1e9+30*86400
		}, "certificate ok: next expiry in 30 days (m2)"},
		{func(o *testCluster) { o.member("1").Figures.CertificateEnds = 1e9 - 7200 }, "certificate warning: expired 2 hours ago (m1)"},
		{func(o *testCluster) { o.each(func(r *conclavepb.RaftReport) { r.Memory = nil }) }, "certificate unknown: " + notReported},
		{func(*testCluster) {}, "backup none: none since the members started; set --backup-to"},
		{func(o *testCluster) { o.member("3").Raft.NeverSaved = false }, "backup ok: snapshot saved 60 seconds ago"},
		{func(o *testCluster) {
			o.each(func(r *conclavepb.RaftReport) { r.Cas, r.NeverSaved = nil, false })
		}, "backup unknown: " + notReported},
		{func(o *testCluster) {
			o.member("1").Raft.Backup = &conclavepb.BackupReport{Continuous: &conclavepb.ContinuousReport{Shipping: true, MaxLossSeconds: 5, NeedsSnapshot: true}}
		}, "backup-lag warning: 0s; waiting for a snapshot"},
		{func(o *testCluster) {
			o.member("1").Raft.Backup = &conclavepb.BackupReport{Continuous: &conclavepb.ContinuousReport{Shipping: true, MaxLossSeconds: 5, LagSeconds: 2, Revision: 9}}
		}, "backup-lag ok: 2s; shipped up to revision 9"},
		{func(o *testCluster) {
			o.member("1").Raft.Backup = &conclavepb.BackupReport{Continuous: &conclavepb.ContinuousReport{Shipping: true, LagSeconds: 90, Failure: "down"}}
		}, "backup-lag warning: 1m30s; shipping is failing"},
		{func(o *testCluster) { o.each(notShipping); o.stop("2") }, "backup-lag warning: no member is shipping changes"},
		{func(o *testCluster) { o.each(notShipping); o.stop("1") }, "backup-lag unknown: unknown without a report from the leader"},
		{func(o *testCluster) { o.each(notShipping); o.stop("1") }, "backup unknown: no stored backup is known; newer backups may exist"},
		{func(o *testCluster) { o.stop("1", "2", "3") }, "alarms unknown: " + notReported},
	} {
		o := newTestCluster()
		c.plant(o)

		var lines []string
		for _, d := range Summarize(o.Observation).GetDetails() {
			lines = append(lines, d.GetName()+" "+d.GetState()+": "+d.GetText())
		}
		if !slices.Contains(lines, c.want) {
			t.Errorf("%q lacks %q", lines, c.want)
		}
	}
}

func TestStatus_saysThatAuthenticationIsDisabled(t *testing.T) {
	disabled := everyReport(func(r *conclavepb.RaftReport) { r.AuthDisabled = new(true) })
	ahead := func(s *fixture) { s.m2.AppliedIndex++ }
	enabled := func(s *fixture) { s.m2.AuthDisabled = new(false) }

	for name, c := range map[string]struct {
		change scenario
		state  string
	}{
		"disabled":      {disabled, None},
		"enabled since": {both(disabled, both(ahead, enabled)), ""},
	} {
		f := factsOf(t, c.change)
		if state := f["status.details.authentication.state"]; state != c.state || f["status.health"] != Healthy {
			t.Errorf("%s: the detail is %q, and the cluster is %s", name, state, f["status.health"])
		}
	}
}
