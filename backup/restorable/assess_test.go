package restorable

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

type (
	report     = conclavepb.RaftReport
	continuous = conclavepb.ContinuousReport
)

// cluster returns three members that share a store. The last one has been the leader for hours.
func cluster() (all []*report) {
	for _, id := range []string{"1", "2", "3"} {
		all = append(all, &report{MemberId: id, Name: "m" + id, Ready: true, Leader: "3", LeaderSeconds: 9000, UnsavedSeconds: 600, Backup: &conclavepb.BackupReport{
			EverySeconds: 3600, Newest: "b", AgeSeconds: 600, Stored: &conclavepb.StoredBackup{Name: "b", Revision: 7, AgeSeconds: 600},
		}})
	}
	all[2].Backup.Stored.ConfirmedSeconds = new(40.0)
	return all
}

func summary(a Assessment) string {
	text := "none"
	if p := a.Point; p != nil {
		text = fmt.Sprintf("r%d %v %s", p.Revision, p.Age, []string{"recent", "pending", "overdue", "command"}[p.Confirmation])
	}
	for _, p := range a.problems {
		text += ", " + string(p.kind)
	}
	return text
}

func TestAssess_pointAndProblems(t *testing.T) {
	type change = func(all []*report)
	leader := func(do func(*report)) change { return func(all []*report) { do(all[2]) } }
	each := func(do func(*report)) change {
		return func(all []*report) {
			for _, r := range all {
				do(r)
			}
		}
	}
	ships := func(c *continuous) change {
		return each(func(r *report) {
			if r.Backup.Continuous = (&continuous{MaxLossSeconds: 5}); TakesBackups(r) {
				c.MaxLossSeconds = 5
				c.Shipping = true
				r.Backup.Continuous = c
			}
		})
	}
	keeps := func(a, b string) []change {
		return []change{each(func(r *report) { r.Backup.Keep = a }), leader(func(r *report) { r.Backup.Keep = b })}
	}

	var (
		elected     = each(func(r *report) { r.LeaderSeconds = 2 })
		unconfirmed = leader(func(r *report) { r.Backup.Stored.ConfirmedSeconds = nil })
		stale       = leader(func(r *report) { r.Backup.Stored.ConfirmedSeconds = new(301.0) })
		forgotten   = leader(func(r *report) { r.Backup.Stored.Name, r.Backup.AgeSeconds = "", -1 })
		leaderless  = each(func(r *report) { r.Leader = "" })
		own         = each(func(r *report) { r.Backup.Own, r.Backup.Stored.ConfirmedSeconds = true, new(40.0) })
		waiting     = leader(func(r *report) { r.Backup.Failure, r.Backup.Newest, r.Backup.AgeSeconds = "down", "/data/b2", 5 })
	)

	for _, tt := range []struct {
		name    string
		changes []change
		want    string
	}{
		{"healthy", nil, "r7 10m0s recent"},
		{"confirmed too long ago", []change{stale}, "r7 10m0s overdue, unconfirmed"},
		{"never confirmed", []change{unconfirmed}, "r7 10m0s overdue, unconfirmed"},
		{"during an election", []change{unconfirmed, leaderless, elected}, "r7 10m0s pending"},
		{"after an election", []change{stale, elected}, "r7 10m0s pending"},
		{"the new leader has not asked the others", []change{unconfirmed, forgotten, elected, leader(func(r *report) { r.UnsavedSeconds = 9000 })}, "r7 10m0s pending"},
		{"only the leader knows that the store is empty", []change{forgotten}, "none, missing"},
		{"first start", []change{each(func(r *report) { r.Backup.Stored = &conclavepb.StoredBackup{} })}, "none"},
		{"no backup for hours", []change{unconfirmed, forgotten, leader(func(r *report) { r.UnsavedSeconds = 9000 })}, "none, late"},
		{"late", []change{leader(func(r *report) { r.Backup.Stored.AgeSeconds = 7200 })}, "r7 2h0m0s recent, late"},
		{"a snapshot that waits is not in the store", []change{waiting}, "r7 10m0s recent, failing"},
		{"incomplete", []change{each(func(r *report) { r.Backup.Stored.Incomplete = true })}, "r7 10m0s recent, incomplete"},
		{"conflict", []change{leader(func(r *report) { r.Backup.Conflict = "x" })}, "r7 10m0s recent, conflict"},
		{"different retention", keeps("7d,4w", "7d"), "r7 10m0s recent, settings"},
		{"equal retention", keeps("7d,4w", "4w,7d"), "r7 10m0s recent"},
		{"command", []change{stale, leader(func(r *report) { r.Backup.Stored.Command = true })}, "r7 10m0s command"},

		{"segments", []change{ships(&continuous{Revision: 9, LagSeconds: 2})}, "r9 2s recent"},
		{"segments not confirmed", []change{ships(&continuous{Revision: 9, ConfirmedSeconds: 301})}, "r9 0s overdue, unconfirmed"},
		{"segments after a gap", []change{ships(&continuous{Revision: 9, LagSeconds: 20, NeedsSnapshot: true})}, "r7 10m0s recent, lagging"},
		{"segments without a snapshot", []change{ships(&continuous{Revision: 9}), forgotten}, "none, missing"},
		{"shipping has not resumed", []change{ships(&continuous{LagSeconds: 8})}, "r7 10m0s recent"},
		{"shipping fails", []change{ships(&continuous{Revision: 9, LagSeconds: 60, Failure: "x"})}, "r9 1m0s recent, failing"},
		{"snapshots overtake the segments", []change{ships(&continuous{Revision: 5, LagSeconds: 900, Failure: "x"})}, "r7 10m0s recent, failing"},

		{"own stores", []change{own, func(all []*report) { all[1].Backup.Stored.Revision, all[1].Backup.Stored.AgeSeconds = 8, 60 }}, "r8 1m0s recent"},
		{"an own store does not depend on elections", []change{own, stale, elected}, "r7 10m0s recent, unconfirmed"},
		{"an own store is empty", []change{own, forgotten}, "r7 10m0s recent, missing"},
	} {
		all := cluster()
		for _, change := range tt.changes {
			change(all)
		}
		if got := summary(Assess(all)); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// Members that stand by do not confirm, so their reports alone are not a success.
func TestAssess_withoutTheLeader(t *testing.T) {
	a := Assess(cluster()[:2])
	if got := a.Messages(Unconfirmed); len(got) != 1 || !strings.Contains(got[0], "conclave snapshot list") || len(a.Conditions()) > 1 {
		t.Errorf("got %s: %q", summary(a), got)
	}
}
