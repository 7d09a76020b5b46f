package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The check passes only for a verified backup that every leader would continue.
func TestBackups_verifiedOrNot(t *testing.T) {
	type report = conclavepb.RaftReport
	shipping := func(c *conclavepb.ContinuousReport) func(int, *report) {
		c.MaxLossSeconds = 5
		return func(_ int, r *report) { r.Backup.Continuous = c }
	}

	for name, tt := range map[string]struct {
		plant                  func(i int, r *report)
		problem, skipped, note string
	}{
		"healthy":       {plant: func(i int, r *report) { r.Backup.Stored.AgeSeconds, r.Backup.Stored.Name = float64(10+i), r.Name }, note: "newest snapshot: m1"},
		"none yet":      {plant: func(_ int, r *report) { r.Backup.Stored = &conclavepb.StoredBackup{} }, skipped: "no stored backup"},
		"never saved":   {plant: func(_ int, r *report) { r.Backup, r.NeverSaved = nil, true }, skipped: "no snapshot has been saved"},
		"one was saved": {plant: func(i int, r *report) { r.Backup, r.NeverSaved = nil, i > 0 }},
		"retention":     {plant: func(_ int, r *report) { r.Backup.RetentionFailure = "locked" }, problem: "cannot delete old backups: locked"},
		"versioned":     {plant: func(_ int, r *report) { r.Backup.RetentionWarning = "frees no space" }, note: "\nfrees no space"},
		"not tested":    {plant: func(_ int, r *report) { r.Backup.TestRestoreNotRun = "no memory" }, note: "\ntest restore not run on m1: no memory"},
		"lost data":     {plant: func(_ int, r *report) { r.Backup.Conflict = "an earlier cluster" }, problem: "an earlier cluster"},
		"other backups": {plant: func(_ int, r *report) { r.Backup.Others = "another incarnation" }, note: "another incarnation"},
		"two stores":    {plant: func(_ int, r *report) { r.Backup.Destination = r.Name }, problem: "m1 backs up to m1, but m2 to m2"},
		"two policies":  {plant: func(_ int, r *report) { r.Backup.Keep = r.MemberId + "d" }, problem: "different values of --backup-keep"},
		"two keys":      {plant: func(_ int, r *report) { r.Backup.EncryptedTo = r.Name }, problem: "m1 and m2 have different keys"},
		"shipping":      {plant: shipping(&conclavepb.ContinuousReport{LagSeconds: 6, UpkeepFailure: "locked"}), note: "cannot merge, delete or check segments: locked"},
		"not shipping":  {plant: shipping(&conclavepb.ContinuousReport{LagSeconds: 3, Revision: 8, Failure: "bucket full"}), problem: "is 3s behind: bucket full"},
		"slow shipping": {plant: shipping(&conclavepb.ContinuousReport{LagSeconds: 60}), problem: "is 1m0s behind, with --backup-max-loss 5s"},
		"bad segment":   {plant: shipping(&conclavepb.ContinuousReport{Damage: "checksum mismatch"}), problem: "damage in the backups: checksum mismatch"},
		"one ships": {plant: func(i int, r *report) {
			if i == 0 {
				r.Backup.Continuous = &conclavepb.ContinuousReport{}
			}
		}, problem: "m2 has no --backup-continuous"},
		"one without": {plant: func(i int, r *report) {
			if i == 2 {
				r.Backup = nil
			}
		}, problem: "m3 has no --backup-to"},
		"one is starting": {plant: func(i int, r *report) {
			if i == 2 {
				r.Backup, r.Ready = nil, false
			}
		}},
		"all are starting": {plant: func(_ int, r *report) { r.Backup, r.NeverSaved, r.Ready = nil, true, false }, skipped: "still starting"},
	} {
		all := []Member{member("1", "m1"), member("2", "m2"), member("3", "m3")}
		for i, m := range all {
			m.Raft.Ready = true
			m.Raft.UnsavedSeconds = 60
			m.Raft.Backup = hourlyBackups(7)
			tt.plant(i, m.Raft)
		}

		matches := func(got, want string) bool { return (got == "") == (want == "") && strings.Contains(got, want) }
		if f := backups(all); !matches(strings.Join(f.Problems, "\n"), tt.problem) || !matches(f.Skipped, tt.skipped) || !strings.Contains(f.Note, tt.note) {
			t.Errorf("%s: %+v", name, f)
		}
	}
}

// The check and the status draw the same conclusion from the same reports.
func TestBackups_doctorAndStatusAgree(t *testing.T) {
	type report = conclavepb.RaftReport
	const point = "restorable to 10 minutes ago (revision 7); "
	for name, tt := range map[string]struct {
		plant                     func(*report)
		check, health, line, text string
	}{
		"confirmed":   {func(*report) {}, OK, Healthy, OK, point + "confirmed 40 seconds ago"},
		"unconfirmed": {func(r *report) { r.Backup.Stored.ConfirmedSeconds = new(360.0) }, Unknown, Unknown, Unknown, point + "confirmed 6 minutes ago"},
		"new leader":  {func(r *report) { r.Backup.Stored.ConfirmedSeconds, r.LeaderSeconds = nil, 1 }, Skipped, Healthy, Unknown, point + "not confirmed yet"},
		"command":     {func(r *report) { r.Backup.Stored.Command = true }, OK, Healthy, OK, point + "a command's backups cannot be confirmed"},
		"conflict":    {func(r *report) { r.Backup.Conflict = "rolled back" }, Failed, Degraded, Warning, point + "confirmed 40 seconds ago"},
		"incomplete":  {func(r *report) { r.Backup.Stored.Incomplete = true }, Failed, Degraded, Warning, point + "confirmed 40 seconds ago"},
		"emptied":     {func(r *report) { r.Backup.Stored.Name = "" }, Failed, Degraded, Warning, "no stored backup is known"},
		"continuous": {func(r *report) {
			r.Backup.Continuous = &conclavepb.ContinuousReport{Shipping: true, MaxLossSeconds: 5, Revision: 9, ConfirmedSeconds: 70}
		}, OK, Healthy, OK, "restorable to now (revision 9); confirmed 70 seconds ago"},
	} {
		o := newTestCluster()
		var all []Member
		o.each(func(r *report) {
			r.LeaderSeconds = 9000
			r.Backup = &conclavepb.BackupReport{EverySeconds: 3600, Newest: "b", AgeSeconds: 600}
			r.Backup.Stored = &conclavepb.StoredBackup{Name: "b", Revision: 7, AgeSeconds: 600, ConfirmedSeconds: new(40.0)}
			tt.plant(r)
			all = append(all, Member{Raft: r})
		})

		var check Result
		f := backups(all)
		if check.setFinding(f); check.State != tt.check || !strings.HasPrefix(f.Note, tt.text) {
			t.Errorf("%s: the check is %+v", name, check)
		}

		status := Summarize(o.Observation)
		line := status.Details[slices.IndexFunc(status.Details, func(d *conclavepb.StatusDetail) bool { return d.Name == "backup" })]
		if status.Health != tt.health || line.State != tt.line || line.Text != tt.text {
			t.Errorf("%s: the status is %s, with %v", name, status.Health, line)
		}
	}
}

// hourlyBackups returns the report of a member whose newest snapshot, b, is age seconds old and was just confirmed.
func hourlyBackups(age float64) *conclavepb.BackupReport {
	stored := &conclavepb.StoredBackup{Name: "b", AgeSeconds: age, ConfirmedSeconds: new(1.0)}
	return &conclavepb.BackupReport{EverySeconds: 3600, AgeSeconds: age, Newest: "b", Stored: stored}
}
