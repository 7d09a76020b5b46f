package takeover

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/storage/etcdwal"
)

func voters(n int) (all []Member) {
	for id := range uint64(n) {
		all = append(all, Member{ID: id + 1})
	}
	return all
}

// reportAt returns the report of one of three voters, whose entries up to index are applied writes.
func reportAt(id, index uint64, changes ...func(*Report)) Report {
	r := Report{ID: id, Members: voters(3), Position: &etcdwal.Position{Index: index, Revision: int64(index), LastWrite: index}}
	for _, change := range changes {
		change(&r)
	}
	return r
}

// withPending gives a report one pending log entry.
func withPending(index, term uint64) func(*Report) {
	return func(r *Report) { r.Position.Pending = []etcdwal.Entry{{Index: index, Term: term}} }
}

// withHistory gives a report a log history with the checksum sum at index 4.
func withHistory(sum uint32) func(*Report) {
	return func(r *Report) {
		r.Position.History = etcdwal.History{From: 1, To: r.Position.Index, Marks: []etcdwal.Mark{{Index: 4, Term: 2, Sum: sum}}}
	}
}

func converted(r *Report)  { r.Start = new(r.state()) }
func hasRun(r *Report)     { r.Start, r.HasRun = new(r.state()), true }
func serving(r *Report)    { r.Start, r.HasRun, r.Serving = new(r.state()), true, true }
func noPosition(r *Report) { r.Position = nil }
func restored(r *Report)   { r.Position.Restored, r.Position.Index, r.Position.LastWrite = true, 3, 0 }
func announces(r *Report)  { r.Intent = Convert }
func unapplied(r *Report)  { r.Position.LastWrite++ }
func changing(r *Report)   { r.Position.Change = r.Position.Index + 1 }
func corrupt(r *Report)    { r.Position.Revision++ }
func learner(r *Report)    { r.Members = append(r.Members, Member{ID: 4, Learner: true}) }
func firstGone(r *Report)  { r.Members = r.Members[1:] }
func firstRan(r *Report)   { r.Members[0].Name = "first" }

func evidenceOf(self Report, peers ...Report) Evidence { return Evidence{Self: self, Peers: peers} }

func TestDecide(t *testing.T) {
	tail := withPending(6, 2)

	for _, tt := range []struct {
		name   string
		e      Evidence
		action Action
		remedy problem.Code
	}{
		{"alone", evidenceOf(reportAt(1, 5)), Wait, startOthersOrForce},
		{"forced", Evidence{Self: reportAt(1, 5), Force: true}, Convert, ""},
		{"forced, with a tail", Evidence{Self: reportAt(1, 5, tail), Force: true}, Refuse, forceEtcd},
		{"forced, and the only voter", Evidence{Self: reportAt(3, 5, tail, firstGone, firstGone), Force: true}, Refuse, restartEtcd},
		{"another was forced", evidenceOf(reportAt(1, 5), reportAt(2, 5), Report{ID: 3, Successor: true}), Refuse, joinSuccessor},
		{"an empty majority", evidenceOf(reportAt(1, 5), Report{ID: 2}, Report{ID: 3}), Wait, startOthersOrForce},
		{"one is down", evidenceOf(reportAt(1, 5), reportAt(2, 5)), Convert, ""},
		{"one may be starting", Evidence{Self: reportAt(1, 5), Peers: []Report{reportAt(2, 5)}, InGracePeriod: true}, Wait, ""},
		{"another has announced", evidenceOf(reportAt(1, 5), reportAt(2, 5, announces)), Wait, ""},
		{"tails of two terms", evidenceOf(reportAt(1, 5, tail), reportAt(2, 5, withPending(6, 3)), reportAt(3, 5)), Convert, ""},
		{"a tail, and a silent voter", evidenceOf(reportAt(1, 5, tail), reportAt(2, 5)), Wait, startOthersOrEtcd},
		{"a tail, and an empty voter", evidenceOf(reportAt(1, 5, tail), reportAt(2, 5), Report{ID: 3}), Refuse, restartEtcd},
		{"a tail, and a restored voter", evidenceOf(reportAt(1, 5, tail), reportAt(2, 5), reportAt(3, 5, restored)), Refuse, restartEtcd},
		{"a tail, and a converted voter", evidenceOf(reportAt(1, 5, tail), reportAt(2, 5), reportAt(3, 5, converted)), Adopt, ""},
		{"a tail, and a voter of 0.4.0", evidenceOf(reportAt(1, 5, tail), reportAt(2, 5), reportAt(3, 5, converted, noPosition)), Refuse, rollBack},
		{"a voter of 0.4.0, and one down", evidenceOf(reportAt(1, 5), reportAt(3, 5, converted, noPosition)), Adopt, ""},
		{"a silent voter may have applied it", evidenceOf(reportAt(1, 5, unapplied), reportAt(2, 5)), Wait, startOthersOrEtcd},
		{"membership change", evidenceOf(reportAt(1, 5), reportAt(2, 5), reportAt(3, 5, changing)), Refuse, restartEtcd},
		{"finished membership change", evidenceOf(reportAt(1, 6), reportAt(2, 6), reportAt(3, 5, changing)), Convert, ""},
		{"a learner makes no majority", evidenceOf(reportAt(1, 5, learner), reportAt(4, 5, learner)), Wait, startOthersOrForce},
		{"a learner holds no vote", evidenceOf(reportAt(1, 5, learner, tail), reportAt(2, 5), reportAt(3, 5), reportAt(4, 5, learner, tail)), Convert, ""},
		{"a learner is ahead", evidenceOf(reportAt(1, 5, learner), reportAt(2, 5), reportAt(3, 5), reportAt(4, 6, learner)), Refuse, restartEtcd},
		{"restored", evidenceOf(reportAt(1, 5, restored)), Convert, ""},
		{"restored beside a log", evidenceOf(reportAt(1, 5, restored), reportAt(2, 5)), Wait, startOthersOrForce},
		{"restored beside a majority", evidenceOf(reportAt(1, 5, restored), reportAt(2, 6, converted), reportAt(3, 6)), Adopt, ""},
		{"a longer history of a minority", evidenceOf(reportAt(1, 5, withHistory(1)), reportAt(2, 5, withHistory(1)), reportAt(3, 9, withHistory(2))), Convert, ""},
		{"that minority", evidenceOf(reportAt(3, 9, withHistory(2)), reportAt(1, 5, withHistory(1)), reportAt(2, 5, withHistory(1))), Wait, startOthersOrForce},
		{"a voter fits both histories", evidenceOf(reportAt(1, 5, withHistory(1)), reportAt(2, 3), reportAt(3, 9, withHistory(2))), Wait, startOthersOrForce},
		{"one index, two revisions", evidenceOf(reportAt(1, 5, corrupt), reportAt(2, 5), reportAt(3, 5)), Wait, startOthersOrForce},
		{"etcd ran after a conversion", evidenceOf(reportAt(1, 6), reportAt(2, 6), reportAt(3, 5, converted)), Refuse, rollBack},
		{"ahead of a cluster that has run", evidenceOf(reportAt(1, 6), reportAt(2, 6), reportAt(3, 5, hasRun)), Refuse, stopMinority},
		{"ahead of one voter, and one is silent", evidenceOf(reportAt(1, 6), reportAt(3, 5, hasRun)), Wait, startOthers},
		{"ahead of one that may run", evidenceOf(reportAt(1, 6), reportAt(2, 5, converted), reportAt(3, 5, converted)), Refuse, joinEmpty},
		{"late, with a tail", evidenceOf(reportAt(1, 5, tail), reportAt(2, 5, serving, noPosition)), Adopt, ""},
		{"late, with a commit", evidenceOf(reportAt(1, 5, unapplied), reportAt(2, 5, serving)), Refuse, joinEmpty},
		{"late, with another history", evidenceOf(reportAt(1, 5, withHistory(1)), reportAt(2, 9, withHistory(2), serving)), Refuse, joinEmpty},
		{"late, for an empty cluster", evidenceOf(reportAt(1, 5), Report{ID: 2, Serving: true, Members: voters(3)}), Refuse, joinEmpty},
		{"late, and removed", evidenceOf(reportAt(1, 5), reportAt(2, 5, serving, firstGone)), Refuse, addAgain},
		{"rolled back alone", evidenceOf(reportAt(1, 5), reportAt(2, 5, serving, firstRan)), Refuse, readmit},
	} {
		if got := Decide(tt.e); got.Action != tt.action || got.Remedy != tt.remedy {
			t.Errorf("%s: got %+v, want %s with %q", tt.name, got, tt.action, tt.remedy)
		}
		if tt.remedy != "" && len(Decide(tt.e).Problem().Remedies) == 0 {
			t.Errorf("%s: %q has no text", tt.name, tt.remedy)
		}
	}
}

func TestVanished(t *testing.T) {
	before := []Report{reportAt(2, 5, announces), {ID: 3}}
	if !Vanished(before, before[1:]) || Vanished(before, before[:1]) {
		t.Error("only a member with an etcd directory counts")
	}
}

func TestConflict_neverDiscardsAFormedCluster(t *testing.T) {
	for order := -1; order <= 1; order++ {
		advice, yield := Conflict{Order: order, Formed: true}.Resolve()
		if yield || advice == "" || strings.Contains(advice, "stop") {
			t.Errorf("formed, order %d: %q, %v", order, advice, yield)
		}
		advice, yield = Conflict{Order: order}.Resolve()
		if yield != (order < 0) || (advice != "") != (order == 0) {
			t.Errorf("order %d: %q, %v", order, advice, yield)
		}
	}
}

func TestAdvice_namesTheStaleMinority(t *testing.T) {
	if step := Decide(evidenceOf(reportAt(1, 6), reportAt(2, 6), reportAt(3, 5, hasRun))); !strings.HasSuffix(step.Reason, "is converted (member 3)") {
		t.Errorf("before the conversion: %s", step.Reason)
	}
	advice, yield := Conflict{Self: "n3", Peer: "n1", Order: -1, Formed: true, Leaderless: true}.Resolve()
	if yield || !strings.Contains(advice, "n3 is left from an earlier takeover") {
		t.Errorf("after it: %q, %v", advice, yield)
	}
}
