package doctor

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestIntegrity(t *testing.T) {
	type report = conclavepb.IntegrityReport
	for _, c := range []struct {
		change        func(*report)
		note, problem string
	}{
		{func(*report) {}, "checksums active, last scrub 2 hours ago", ""},
		{func(r *report) { r.Checksums, r.ScrubbedSeconds = false, nil }, "not active on m2 (docs/damage.md), first scrub pending on m2", ""},
		{func(r *report) { r.ScrubIntervalSeconds, r.RunningSeconds = 0, 1e7 }, "scrub disabled on m2", ""},
		{func(r *report) { r.ScrubbedSeconds, r.RunningSeconds = nil, 1e6 }, "", "m2 has not completed a scrub for 11 days"},
		{func(r *report) { r.ScrubError = "input/output error" }, "", "the scrub on m2 is failing: input/output error"},
		{func(r *report) { r.RecentRepairs = 2 }, "2 repairs in 24 hours", ""},
		{func(r *report) { r.RecentRepairs, r.DiskFailing = 10, true }, "", "the disk of m2 is failing"},
		{func(r *report) { r.MissingValues = 1 }, "", "m2 has 1 damaged value and is waiting"},
		{func(r *report) { r.DamagedValues, r.RepairError = 2, "it is off" }, "", "2 damaged values, and it is off"},
		{func(r *report) { r.LostValues, r.LostKeys = 1, []string{`"k"`} }, "1 value lost", `copy of 1 value ("k")`},
	} {
		var all []Member
		for _, name := range []string{"m1", "m2"} {
			r := &report{Checksums: true, ScrubIntervalSeconds: 3600, ScrubbedSeconds: new(7200.0)}
			all = append(all, Member{Raft: &conclavepb.RaftReport{Name: name, Integrity: r}})
		}
		c.change(all[1].Raft.Integrity)

		f := integrity(all)
		problems := strings.Join(f.Problems, "\n")
		if !strings.Contains(f.Note, c.note) || !strings.Contains(problems, c.problem) || (problems == "") != (c.problem == "") {
			t.Errorf("got %q and %q, want %q and %q", f.Note, problems, c.note, c.problem)
		}
	}
}
