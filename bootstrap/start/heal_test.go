package start_test

import (
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
	. "github.com/conclave-kv/conclave/bootstrap/start" //nolint:staticcheck,revive // the table consists of its names
	"github.com/conclave-kv/conclave/internal/storage/copies"
)

// healable returns the evidence of a rolled-back member that meets all conditions. The first peer is the leader.
func healable() Evidence {
	e := member()
	e.Settings.Autopilot = true
	e.Settings.CanRejoin = true
	e.Dir.History = History{AbsPath: "/data", Instance: "first", StartCount: 1}
	e.Record = &Record{Cluster: ourCluster, DataDir: "/data", Instance: "first", StartCount: 2}
	e.Rollback.Committed = &Commit{Index: 10, Term: 2}
	e.Peers = []Peer{servingPeer(urlB, 2, ourCluster), servingPeer(urlC, 3, ourCluster)}
	e.Peers[0].Leader = &LeaderView{Quorum: true, HasCommitted: true}
	return e
}

// healCase returns a test case that applies change to healable and expects action.
func healCase(name string, action Action, change func(*Evidence)) decisionCase {
	d := decisionCase{name: "rolled back: " + name, base: healable, change: change, action: action}
	if action == Wait || action == Refuse {
		d.cause = WrongData
		d.fix = ForgetCluster
	}
	return d
}

var healingDecisions = []decisionCase{
	healCase("all conditions hold", Heal, func(*Evidence) {}),
	healCase("to a former member", Heal, func(e *Evidence) {
		e.Record.Instance = "second"
		e.Record.Former = []string{"first"}
		e.Peers[0].Removed = true
	}),
	healCase("only the leader responds", Heal, func(e *Evidence) { e.Peers[1] = Peer{URL: urlC} }),
	healCase("for the third time", Heal, func(e *Evidence) { e.Rollback.Healings = 2 }),
	healCase("for the fourth time", Refuse, func(e *Evidence) { e.Rollback.Healings = 3 }),
	healCase("together with the record", Resume, func(e *Evidence) { e.Record.StartCount = 1 }),

	healCase("without autopilot", Refuse, func(e *Evidence) { e.Settings.Autopilot, e.Settings.CanRejoin = false, false }),
	healCase("with a join token", Refuse, func(e *Evidence) { e.Settings.JoinToken = true }),
	healCase("at another path", Refuse, func(e *Evidence) { e.Record.DataDir = "/new" }),
	healCase("in a recovery", Refuse, func(e *Evidence) { e.Recovery = &Recovery{} }),

	healCase("all are silent", Wait, func(e *Evidence) { e.Peers = emptyHost().Peers }),
	healCase("the leader has an older version", Wait, func(e *Evidence) { e.Peers[0].Leader = nil }),
	healCase("the leader has no quorum", Wait, func(e *Evidence) { e.Peers[0].Leader.Quorum = false }),
	healCase("the leader has another incarnation", Wait, func(e *Evidence) { e.Peers[0].Incarnation = "theirs" }),
	healCase("the leader has no incarnation", Wait, func(e *Evidence) { e.Peers[0].Incarnation = "" }),
	healCase("neither has an incarnation", Refuse, func(e *Evidence) {
		e.Dir.Cluster.Incarnation, e.Peers[0].Incarnation = "", ""
	}),

	healCase("the leader lacks a commit", Refuse, func(e *Evidence) { e.Peers[0].Leader.HasCommitted = false }),
	healCase("the last commit is unknown", Refuse, func(e *Evidence) { e.Rollback.Committed = nil }),

	healCase("the leader sees another process", Wait, func(e *Evidence) { e.Peers[0].Leader.Connected = true }),
	healCase("another process responds", Wait, func(e *Evidence) { e.Peers = append(e.Peers, servingPeer(urlD, 1, ourCluster)) }),
	healCase("a copy that knows it", Refuse, func(e *Evidence) { e.Dir.RejectedAs = "s1" }),
	healCase("a copy that a peer knows", Refuse, func(e *Evidence) {
		e.Peers[1].Copies = []copies.Rejection{{Member: 1, Copy: "s1", Original: "s2"}}
	}),
	{"rolled back: superseded", healable, func(e *Evidence) { e.Dir.SupersededFile = "file" }, Refuse, Superseded, ForgetSuccessor},
}

// The leader may be at an address that only the record knows, or at the one that the directory takes for its own.
func TestTargets_rolledBack(t *testing.T) {
	e := healable()
	e.Record.Peers = []bootstrap.Member{{ID: 4, PeerURLs: []string{urlD}}}
	if got, want := e.Targets(), []string{urlA, urlB, urlC, urlD}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
