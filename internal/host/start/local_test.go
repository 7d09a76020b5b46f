package start_test

import (
	"slices"
	"strings"
	"testing"

	. "github.com/conclave-kv/conclave/internal/host/start" //nolint:staticcheck,revive // the table consists of its names
)

// inspected returns the evidence of a stopped member whose files and record agree.
func inspected() Evidence {
	e := member()
	e.Settings.Named = true
	e.Dir.Name = "a"
	e.Dir.History = History{Absolute: "/data", Instance: "x", StartCount: 2}
	e.Dir.Database = Database{Known: true, Incarnation: "ours", ListsMember: true, NeedsIncarnation: true}
	e.Dir.Log = Log{Owner: "x"}
	e.Record = NextRecord(e, abc[1:], true)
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

func refuses(name string, base func() Evidence, fix Fix, change func(*Evidence)) decision {
	return decision{name, base, change, Refuse, WrongData, fix}
}

func resumes(name string, base func() Evidence, change func(*Evidence)) decision {
	return decision{name, base, change, Resume, "", 0}
}

// Each group has the mistakes that one rule stops, and then the legitimate work that resembles them.
var fileDecisions = []decision{
	refuses("--wal-dir forgotten", inspected, FixSettings, func(e *Evidence) { e.Dir.Log = Log{Elsewhere: "/wal"} }),
	refuses("restored without --wal-dir", inspected, FixSettings, func(e *Evidence) {
		e.Dir.Log = Log{External: true, New: true, Elsewhere: "/data/member/wal"}
	}),
	resumes("a lost log is repaired", inspected, func(e *Evidence) { e.Dir.Log = Log{External: true} }),

	refuses("swapped volumes", inspected, FixSettings, func(e *Evidence) {
		moveToB(e)
		e.Settings.Name = "b"
	}),
	resumes("exchanged addresses", inspected, moveToB),
	resumes("a default name follows the address", inspected, func(e *Evidence) {
		moveToB(e)
		e.Settings.Name = "b"
		e.Settings.Named = false
	}),
	resumes("renamed", inspected, func(e *Evidence) { e.Settings.Name = "b" }),
	resumes("renamed after a move", inspected, func(e *Evidence) { e.Settings.Name, e.Settings.PeerURLs = "b", []string{urlB} }),

	refuses("a foreign log", inspected, FixSettings, func(e *Evidence) { e.Dir.Log.Owner = "y" }),
	refuses("a log without a member", blank, SetAside, func(e *Evidence) { e.Dir.Log.Owner = "y" }),
	refuses("a log of 0.3.0 after a restore", inspected, FixSettings, func(e *Evidence) { e.Dir.Log = Log{New: true, Used: true} }),
	resumes("a log of 0.3.0", inspected, func(e *Evidence) { e.Dir.Log = Log{Used: true} }),
	resumes("the log of a restore", inspected, func(e *Evidence) { e.Dir.Log = Log{New: true} }),

	refuses("a foreign database", inspected, SetAside, func(e *Evidence) { e.Dir.Database.Incarnation = "theirs" }),
	refuses("a database without the incarnation", inspected, SetAside, func(e *Evidence) { e.Dir.Database.Incarnation = "" }),
	refuses("a database without the member", inspected, SetAside, func(e *Evidence) { e.Dir.Database = Database{Known: true} }),
	resumes("an unreadable database", inspected, func(e *Evidence) { e.Dir.Database = Database{} }),
	resumes("a database that is rebuilt", inspected, func(e *Evidence) { e.Dir.Database = Database{Known: true, ListsMember: true} }),
	resumes("a new member catches up", inspected, func(e *Evidence) { e.Dir.Database, e.Dir.Joined = Database{Known: true}, true }),
}

var recordDecisions = []decision{
	refuses("the old directory after a move", ranElsewhere, FixSettings, func(*Evidence) {}),
	refuses("the same at another address", ranElsewhere, FixSettings, func(e *Evidence) { e.Record.PeerURLs = []string{urlD} }),
	refuses("its recovery", ranElsewhere, FixSettings, func(e *Evidence) { e.Recovery = recovering().Recovery }),
	refuses("the directory from before a restore", restoredElsewhere, FixSettings, func(*Evidence) {}),
	refuses("the same on another port", restoredElsewhere, FixSettings, moveToB),
	refuses("the first of two restores", restoredElsewhere, FixSettings, func(e *Evidence) {
		e.Dir.Cluster = Cluster{ClusterID: 4, Incarnation: "first", Ancestors: []string{"ours"}}
		e.Dir.Database = Database{}
	}),
	refuses("a recovery that was undone", restoredElsewhere, FixSettings, func(e *Evidence) { e.Dir.Kept, e.Dir.Unstarted = "/new", true }),
	resumes("a move", ranElsewhere, func(e *Evidence) { e.Dir.StartCount = 3 }),
	resumes("another restore", restoredElsewhere, func(e *Evidence) { e.Dir.Unstarted = true }),
	resumes("undoing a recovery", restoredElsewhere, func(e *Evidence) { e.Dir.KeptBy = "/new" }),
	resumes("after a drill on other ports", restoredElsewhere, func(e *Evidence) { e.Record.PeerURLs = []string{urlD} }),
	resumes("an unrelated cluster shares the record", restoredElsewhere, func(e *Evidence) { e.Record.Cluster = theirs }),
	resumes("a record of 0.3.0", inspected, func(e *Evidence) { e.Record = &Record{Cluster: Cluster{ClusterID: 1}} }),

	refuses("the volume from before a restore", restoredElsewhere, FixSettings, func(e *Evidence) { e.Record.DataDir = "/data" }),
	resumes("after a boot without the volume", restoredElsewhere, func(e *Evidence) { e.Record.DataDir, e.Record.Empty = "/data", true }),

	refuses("an earlier copy at the same path", inspected, SetAside, func(e *Evidence) { e.Dir.StartCount-- }),
	refuses("the volume from before a readmission", inspected, SetAside, func(e *Evidence) { e.Record.Instance, e.Record.Former = "y", []string{"x"} }),
	resumes("a restart", inspected, func(*Evidence) {}),
	resumes("the record has missed a start", inspected, func(e *Evidence) { e.Dir.StartCount++ }),

	{"a second cluster on the host", blank, func(e *Evidence) { e.Record = &Record{Cluster: ours, Unused: "/data"} }, Wait, WrongData, FixSettings},
}

// A refusal that comes from the record names the flag that forgets the record, and that ends the refusal.
func TestDecide_recordCanBeForgotten(t *testing.T) {
	for _, d := range slices.DeleteFunc(slices.Clone(recordDecisions), func(d decision) bool { return d.action == Resume }) {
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
