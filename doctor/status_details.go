package doctor

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/conclavepb"
)

// The states of a detail, besides OK and Unknown. They do not change the cluster's health.
const (
	Warning = "warning"
	None    = "none" // the feature is not in use
)

// expiryWarning is the remaining validity below which a certificate gets a warning.
const expiryWarning = 7 * 24 * time.Hour

// notReported is the text of a detail that etcd and older versions do not have.
const notReported = "not reported by the members"

// detail adds a line. Its name for programs is the label in lower case.
func (s *summary) detail(label, state, text string) *conclavepb.StatusDetail {
	d := &conclavepb.StatusDetail{Name: strings.ToLower(label), Label: label, State: state, Text: text}
	s.status.Details = append(s.status.Details, d)
	return d
}

// certificate adds the member certificate that expires next.
func (s *summary) certificate() {
	const label = "Certificate"
	var next *conclavepb.OverviewMember
	for _, m := range s.Overview.GetMembers() {
		if end := m.GetFigures().GetCertificateEnds(); end != 0 && (next == nil || end < next.GetFigures().GetCertificateEnds()) {
			next = m
		}
	}
	switch {
	case next != nil:
	case s.status.Keys == nil || s.status.Revision == nil: // members that report both also report certificates
		s.detail(label, Unknown, notReported)
		return
	default:
		s.detail(label, None, "none")
		return
	}
	end := time.Unix(next.GetFigures().GetCertificateEnds(), 0)
	left := end.Sub(s.Now)
	state, text := OK, "next expiry in "+roughly(left)
	if left < expiryWarning {
		state = Warning
	}
	if left < 0 {
		text = "expired " + roughly(-left) + " ago"
	}
	s.detail(label, state, text+" ("+s.name(next.GetId())+")").Time = timestamp(end)
}

// backup adds the newest backup, or else the newest snapshot that a client saved. Automatic backups
// that fail degrade the cluster; a cluster that has none only gets a warning.
func (s *summary) backup() {
	const label, check = "Backup", "last-snapshot"
	var automatic *conclavepb.BackupReport
	var saved []float64
	for _, r := range s.reports {
		if r.GetBackup() != nil {
			automatic = newer(automatic, r.GetBackup())
		}
		if r.GetCas() != nil && !r.GetNeverSaved() { // 0.2.0 has neither field
			saved = append(saved, r.GetUnsavedSeconds())
		}
	}
	state := OK
	for _, problem := range s.problems(check) {
		if state = Warning; automatic != nil {
			s.reason(Degraded, check, "%s", problem)
		}
	}
	taken := func(what string, seconds float64) {
		age := time.Duration(seconds * float64(time.Second))
		s.detail(label, state, what+" "+roughly(age)+" ago").Time = timestamp(s.Now.Add(-age))
	}
	switch {
	case automatic != nil && automatic.GetAgeSeconds() >= 0:
		taken("last taken", automatic.GetAgeSeconds())
	case automatic != nil:
		s.detail(label, Warning, "none stored yet")
	case s.newest.GetCas() == nil && s.newest.GetUnsavedSeconds() == 0:
		s.detail(label, Unknown, notReported)
	case s.newest.GetCas() == nil: // 0.2.0 reports its start like a snapshot
		s.detail(label, Unknown, "no --backup-to; this version does not report snapshots")
	case len(saved) > 0:
		taken("snapshot saved", slices.Min(saved))
	case state == Warning:
		s.detail(label, Warning, "none for over a day; set --backup-to (docs/backup.md)")
	default:
		s.detail(label, None, "none since the members started; set --backup-to")
	}
}

// alarms adds the active alarms. The check member-disks has their remedies.
func (s *summary) alarms() {
	const label = "Alarms"
	var active []string
	for _, alarm := range s.newest.GetAlarms() {
		kind, id, _ := strings.Cut(alarm, " of member ")
		text := kind + " on " + s.name(id)
		active = append(active, text)
		// If a member finds that its own data is corrupt, the others keep serving.
		if kind == "CORRUPT" && slices.ContainsFunc(s.reports, func(r *conclavepb.RaftReport) bool { return !r.GetCorrupt() }) {
			s.reason(Degraded, "alarm", "the alarm %s is active (docs/damage.md)", text)
			continue
		}
		s.writesFail("alarm "+text, "alarm", "the cluster rejects writes while the alarm %s is active (docs/space.md)", text)
	}
	switch {
	case s.newest == nil:
		s.detail(label, Unknown, notReported)
	case len(active) == 0:
		s.detail(label, OK, "none")
	default:
		s.detail(label, Warning, strings.Join(active, ", "))
	}
}

// following adds the cluster that this one follows, if any. The check follow has the remedy.
func (s *summary) following() {
	source := s.newest.GetFollows()
	if source == "" {
		return
	}
	s.detail("Follows", OK, source)
	if !slices.ContainsFunc(s.reports, func(r *conclavepb.RaftReport) bool { return r.GetReady() && r.GetFollowError() == "" }) {
		s.writesFail("the source cluster is not connected", "no-source", "no member can forward writes to %s", source)
	}
}

// upgrade adds an unfinished upgrade or founding. The cluster stays healthy, so that a rolling upgrade can wait
// for that after each member.
func (s *summary) upgrade() {
	for _, problem := range s.problems("feature-level") {
		s.detail("Upgrade", Warning, problem)
	}
	if slices.ContainsFunc(s.Overview.GetFindings(), func(f *conclavepb.OverviewFinding) bool { return strings.HasSuffix(f.GetNote(), cannotRevoke) }) {
		s.detail("Revocation", Warning, cannotRevoke)
	}
}

// roughly returns a duration in the largest unit of which it has at least two.
func roughly(d time.Duration) string {
	for _, unit := range []struct {
		name string
		size time.Duration
	}{{"day", 24 * time.Hour}, {"hour", time.Hour}, {"minute", time.Minute}} {
		if d >= 2*unit.size {
			return count(int(d/unit.size), unit.name)
		}
	}
	return count(int(d/time.Second), "second")
}
