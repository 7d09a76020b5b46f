package doctor

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/backup/restorable"
	"github.com/conclave-kv/conclave/internal/health"
)

// maxSnapshotAge is the time without a snapshot after which a nightly backup must have failed.
const maxSnapshotAge = 26 * time.Hour

// backups checks that the cluster is backed up, either automatically by its members or by a client that saves snapshots.
func backups(all []Member) Finding {
	a := restorable.Assess(reportsOf(all))
	if !a.Enabled {
		return lastSnapshot(all)
	}

	f := Finding{Note: strings.Join(append([]string{describePoint(a.Point)}, a.Notes...), "\n")}
	for _, c := range a.Conditions() {
		f.Add(c)
	}
	if a.Point == nil || a.Point.Confirmation == restorable.Pending {
		f.Skipped = f.Note
	}
	return f
}

// describePoint returns the sentence about backups that doctor, status and the console share.
func describePoint(p *restorable.Point) string {
	if p == nil {
		return "no stored backup is known"
	}

	text := "restorable to " + approxDuration(p.Age) + " ago"
	if p.Age < time.Second {
		text = "restorable to now"
	}
	if p.Revision > 0 {
		text += fmt.Sprintf(" (revision %d)", p.Revision)
	}

	switch {
	case p.Confirmation == restorable.ByCommand:
		return text + "; a command's backups cannot be confirmed"
	case p.Confirmed < 0:
		return text + "; not confirmed yet"
	}
	return text + "; confirmed " + approxDuration(p.Confirmed) + " ago"
}

// lastSnapshot warns if nobody saves snapshots of the cluster. Those of one member are enough.
func lastSnapshot(all []Member) (f Finding) {
	sinceSnapshot := time.Duration(math.MaxInt64)
	savedRecently := false
	for _, m := range all {
		if s := m.Raft.GetUnsavedSeconds(); s > 0 { // 0 if the member sent no report
			sinceSnapshot = min(sinceSnapshot, inSeconds(s))
			savedRecently = savedRecently || (!m.Raft.NeverSaved && s <= maxSnapshotAge.Seconds())
		}
	}

	switch {
	case sinceSnapshot == math.MaxInt64:
		return Finding{Skipped: "no member reports when a snapshot was last saved"}
	case sinceSnapshot > maxSnapshotAge:
		f.Add(health.SnapshotOverdue.New(health.Args{"hours": int(sinceSnapshot.Hours())}))
	case !savedRecently && !slices.ContainsFunc(all, func(m Member) bool { return m.Raft.GetReady() }):
		f.Skipped = "the members are still starting, and have reported no backups"
	case !savedRecently:
		f.Skipped = "no snapshot has been saved since the members started, and none has --backup-to"
	}
	return f
}
