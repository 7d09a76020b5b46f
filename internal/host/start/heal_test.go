package start_test

import (
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
	. "github.com/conclave-kv/conclave/internal/host/start" //nolint:staticcheck,revive // the table consists of its names
	"github.com/conclave-kv/conclave/internal/storage/copies"
)

// healable returns the evidence of a rolled-back member that meets all conditions. The first peer is the leader.
func healable() Evidence {
	e := member()
	e.Settings.Autopilot = true
	e.Settings.Rejoins = true
	e.Dir.History = History{Absolute: "/data", Instance: "first", StartCount: 1}
	e.Record = &Record{Cluster: ours, DataDir: "/data", Instance: "first", StartCount: 2}
	e.Rollback.Committed = &Commit{Index: 10, Term: 2}
	e.Peers = []Peer{serves(urlB, 2, ours), serves(urlC, 3, ours)}
	e.Peers[0].Leader = &LeaderView{Quorum: true, HasCommitted: true}
	return e
}

// healing returns a test case that applies change to healable and expects action.
func healing(name string, action Action, change func(*Evidence)) decision {
	d := decision{name: "rolled back: " + name, base: healable, change: change, action: action}
	if action == Wait || action == Refuse {
		d.cause = WrongData
		d.fix = ForgetCluster
	}
	return d
}

var healingDecisions = []decision{
	healing("all conditions hold", Heal, func(*Evidence) {}),
	healing("to a former member", Heal, func(e *Evidence) {
		e.Record.Instance = "second"
		e.Record.Former = []string{"first"}
		e.Peers[0].Removed = true
	}),
	healing("only the leader responds", Heal, func(e *Evidence) { e.Peers[1] = Peer{URL: urlC} }),
	healing("for the third time", Heal, func(e *Evidence) { e.Rollback.Healings = 2 }),
	healing("for the fourth time", Refuse, func(e *Evidence) { e.Rollback.Healings = 3 }),
	healing("together with the record", Resume, func(e *Evidence) { e.Record.StartCount = 1 }),

	healing("without autopilot", Refuse, func(e *Evidence) { e.Settings.Autopilot, e.Settings.Rejoins = false, false }),
	healing("with a join token", Refuse, func(e *Evidence) { e.Settings.JoinToken = true }),
	healing("at another path", Refuse, func(e *Evidence) { e.Record.DataDir = "/new" }),
	healing("in a recovery", Refuse, func(e *Evidence) { e.Recovery = &Recovery{} }),

	healing("all are silent", Wait, func(e *Evidence) { e.Peers = blank().Peers }),
	healing("the leader has an older version", Wait, func(e *Evidence) { e.Peers[0].Leader = nil }),
	healing("the leader has no quorum", Wait, func(e *Evidence) { e.Peers[0].Leader.Quorum = false }),
	healing("the leader has another incarnation", Wait, func(e *Evidence) { e.Peers[0].Incarnation = "theirs" }),
	healing("the leader has no incarnation", Wait, func(e *Evidence) { e.Peers[0].Incarnation = "" }),
	healing("neither has an incarnation", Refuse, func(e *Evidence) {
		e.Dir.Cluster.Incarnation, e.Peers[0].Incarnation = "", ""
	}),

	healing("the leader lacks a commit", Refuse, func(e *Evidence) { e.Peers[0].Leader.HasCommitted = false }),
	healing("the last commit is unknown", Refuse, func(e *Evidence) { e.Rollback.Committed = nil }),

	healing("the leader sees another process", Wait, func(e *Evidence) { e.Peers[0].Leader.Connected = true }),
	healing("another process responds", Wait, func(e *Evidence) { e.Peers = append(e.Peers, serves(urlD, 1, ours)) }),
	healing("a copy that knows it", Refuse, func(e *Evidence) { e.Dir.RejectedAs = "s1" }),
	healing("a copy that a peer knows", Refuse, func(e *Evidence) {
		e.Peers[1].Copies = []copies.Rejection{{Member: 1, Copy: "s1", Original: "s2"}}
	}),
	{"rolled back: superseded", healable, func(e *Evidence) { e.Dir.Superseded = "file" }, Refuse, Superseded, ForgetSuccessor},
}

// The leader may be at an address that only the record knows, or at the one that the directory takes for its own.
func TestTargets_rolledBack(t *testing.T) {
	e := healable()
	e.Record.Peers = []bootstrap.Member{{ID: 4, PeerURLs: []string{urlD}}}
	if got, want := e.Targets(), []string{urlA, urlB, urlC, urlD}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
