package start_test

import (
	"slices"
	"strings"
	"testing"

	. "github.com/conclave-kv/conclave/bootstrap/start" //nolint:staticcheck,revive // the table consists of its names
)

// inspected returns the evidence of a stopped member whose files and record agree.
func inspected() Evidence {
	e := member()
	e.Settings.NameSet = true
	e.Dir.Name = "a"
	e.Dir.History = History{AbsPath: "/data", Instance: "x", StartCount: 2}
	e.Dir.Database = Database{Known: true, Incarnation: "ours", ListsMember: true, NeedsIncarnation: true}
	e.Dir.Log = Log{Owner: "x"}
	e.Record = NextRecord(e, membersABC[1:], true)
	return e
}

// ranElsewhere is inspected after the member has started once more, from a copy in /new.
func ranElsewhere() Evidence {
	e := inspected()
	e.Record.DataDir = "/new"
	e.Record.StartCount = 3
	return e
}

// restoredElsewhere is inspected after the host has run a restored member in /new.
func restoredElsewhere() Evidence {
	e := ranElsewhere()
	e.Record.Cluster = successor().Cluster
	e.Record.Instance = "y"
	return e
}

func moveToB(e *Evidence) { e.Settings.PeerURLs, e.Dir.MovedFrom = []string{urlB}, []string{urlA} }

func refuseCase(name string, base func() Evidence, fix Fix, change func(*Evidence)) decisionCase {
	return decisionCase{name, base, change, Refuse, WrongData, fix}
}

func resumeCase(name string, base func() Evidence, change func(*Evidence)) decisionCase {
	return decisionCase{name, base, change, Resume, "", 0}
}

// Each group has the mistakes that one rule stops, and then the legitimate work that resembles them.
var fileDecisions = []decisionCase{
	refuseCase("--wal-dir forgotten", inspected, FixSettings, func(e *Evidence) { e.Dir.Log = Log{PreviousPath: "/wal"} }),
	refuseCase("restored without --wal-dir", inspected, FixSettings, func(e *Evidence) {
		e.Dir.Log = Log{External: true, New: true, PreviousPath: "/data/member/wal"}
	}),
	resumeCase("a lost log is repaired", inspected, func(e *Evidence) { e.Dir.Log = Log{External: true} }),

	refuseCase("swapped volumes", inspected, FixSettings, func(e *Evidence) {
		moveToB(e)
		e.Settings.Name = "b"
	}),
	resumeCase("exchanged addresses", inspected, moveToB),
	resumeCase("a default name follows the address", inspected, func(e *Evidence) {
		moveToB(e)
		e.Settings.Name = "b"
		e.Settings.NameSet = false
	}),
	resumeCase("renamed", inspected, func(e *Evidence) { e.Settings.Name = "b" }),
	resumeCase("renamed after a move", inspected, func(e *Evidence) { e.Settings.Name, e.Settings.PeerURLs = "b", []string{urlB} }),

	refuseCase("a foreign log", inspected, FixSettings, func(e *Evidence) { e.Dir.Log.Owner = "y" }),
	refuseCase("a log without a member", emptyHost, SetAside, func(e *Evidence) { e.Dir.Log.Owner = "y" }),
	refuseCase("a log of 0.3.0 after a restore", inspected, FixSettings, func(e *Evidence) { e.Dir.Log = Log{New: true, Used: true} }),
	resumeCase("a log of 0.3.0", inspected, func(e *Evidence) { e.Dir.Log = Log{Used: true} }),
	resumeCase("the log of a restore", inspected, func(e *Evidence) { e.Dir.Log = Log{New: true} }),

	refuseCase("a foreign database", inspected, SetAside, func(e *Evidence) { e.Dir.Database.Incarnation = "theirs" }),
	refuseCase("a database without the incarnation", inspected, SetAside, func(e *Evidence) { e.Dir.Database.Incarnation = "" }),
	refuseCase("a database without the member", inspected, SetAside, func(e *Evidence) { e.Dir.Database = Database{Known: true} }),
	resumeCase("an unreadable database", inspected, func(e *Evidence) { e.Dir.Database = Database{} }),
	resumeCase("a database that is rebuilt", inspected, func(e *Evidence) { e.Dir.Database = Database{Known: true, ListsMember: true} }),
	resumeCase("a new member catches up", inspected, func(e *Evidence) { e.Dir.Database, e.Dir.Joined = Database{Known: true}, true }),
}

var recordDecisions = []decisionCase{
	refuseCase("the old directory after a move", ranElsewhere, FixSettings, func(*Evidence) {}),
	refuseCase("the same at another address", ranElsewhere, FixSettings, func(e *Evidence) { e.Record.PeerURLs = []string{urlD} }),
	refuseCase("its recovery", ranElsewhere, FixSettings, func(e *Evidence) { e.Recovery = recovering().Recovery }),
	refuseCase("the directory from before a restore", restoredElsewhere, FixSettings, func(*Evidence) {}),
	refuseCase("the same on another port", restoredElsewhere, FixSettings, moveToB),
	refuseCase("the first of two restores", restoredElsewhere, FixSettings, func(e *Evidence) {
		e.Dir.Cluster = Cluster{ClusterID: 4, Incarnation: "first", Ancestors: []string{"ours"}}
		e.Dir.Database = Database{}
	}),
	refuseCase("a recovery that was undone", restoredElsewhere, FixSettings, func(e *Evidence) { e.Dir.KeptDir, e.Dir.Unstarted = "/new", true }),
	resumeCase("a move", ranElsewhere, func(e *Evidence) { e.Dir.StartCount = 3 }),
	resumeCase("another restore", restoredElsewhere, func(e *Evidence) { e.Dir.Unstarted = true }),
	resumeCase("undoing a recovery", restoredElsewhere, func(e *Evidence) { e.Dir.KeptBy = "/new" }),
	resumeCase("after a drill on other ports", restoredElsewhere, func(e *Evidence) { e.Record.PeerURLs = []string{urlD} }),
	resumeCase("an unrelated cluster shares the record", restoredElsewhere, func(e *Evidence) { e.Record.Cluster = otherCluster }),
	resumeCase("a record of 0.3.0", inspected, func(e *Evidence) { e.Record = &Record{Cluster: Cluster{ClusterID: 1}} }),

	refuseCase("the volume from before a restore", restoredElsewhere, FixSettings, func(e *Evidence) { e.Record.DataDir = "/data" }),
	resumeCase("after a boot without the volume", restoredElsewhere, func(e *Evidence) { e.Record.DataDir, e.Record.Empty = "/data", true }),

	refuseCase("an earlier copy at the same path", inspected, SetAside, func(e *Evidence) { e.Dir.StartCount-- }),
	refuseCase("the volume from before a readmission", inspected, SetAside, func(e *Evidence) { e.Record.Instance, e.Record.Former = "y", []string{"x"} }),
	resumeCase("a restart", inspected, func(*Evidence) {}),
	resumeCase("the record has missed a start", inspected, func(e *Evidence) { e.Dir.StartCount++ }),

	{"a second cluster on the host", emptyHost, func(e *Evidence) { e.Record = &Record{Cluster: ourCluster, Unused: "/data"} }, Wait, WrongData, FixSettings},
}

// A refusal that comes from the record names the flag that forgets the record, and that ends the refusal.
func TestDecide_recordCanBeForgotten(t *testing.T) {
	for _, d := range slices.DeleteFunc(slices.Clone(recordDecisions), func(d decisionCase) bool { return d.action == Resume }) {
		e := d.base()
		d.change(&e)
		if text := Decide(e).Problem.Error(); !strings.Contains(text, "conclave reset --forget-cluster") {
			t.Errorf("%s: %s", d.name, text)
		}
		e.Record = nil
		if p := Decide(e).Problem; p.Cause != "" {
			t.Errorf("%s, without the record: %v", d.name, p)
		}
	}
}
