package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/backup/restorable"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The states of a detail, besides OK and Unknown. They do not change the cluster's health.
const (
	Warning = "warning"
	None    = "none" // the feature is not in use
)

// expiryWarning is the remaining validity below which a certificate gets a warning.
const expiryWarning = 7 * 24 * time.Hour

// notReported is the text of a detail that etcd does not have.
const notReported = "not reported by the members"

// addDetail adds a line. Its name for programs is the label in lower case, with hyphens.
func (s *statusBuilder) addDetail(label, state, text string) *conclavepb.StatusDetail {
	name := strings.ReplaceAll(strings.ToLower(label), " ", "-")
	d := &conclavepb.StatusDetail{Name: name, Label: label, State: state, Text: text}
	s.status.Details = append(s.status.Details, d)
	return d
}

// addCertificate adds the member certificate that expires next.
func (s *statusBuilder) addCertificate() {
	const label = "Certificate"
	var next *conclavepb.OverviewMember
	for _, m := range s.Overview.GetMembers() {
		if expiry := m.GetFigures().GetCertificateEnds(); expiry != 0 && (next == nil || expiry < next.GetFigures().GetCertificateEnds()) {
			next = m
		}
	}

	switch {
	case next != nil:
	case s.status.Keys == nil || s.status.Revision == nil: // members that report both also report certificates
		s.addDetail(label, Unknown, notReported)
		return
	default:
		s.addDetail(label, None, "none")
		return
	}

	expiry := time.Unix(next.GetFigures().GetCertificateEnds(), 0)
	remaining := expiry.Sub(s.Now)
	state := OK
	text := "next expiry in " + approxDuration(remaining)
	if remaining < expiryWarning {
		state = Warning
	}
	if remaining < 0 {
		text = "expired " + approxDuration(-remaining) + " ago"
	}
	s.addDetail(label, state, text+" ("+s.name(next.GetId())+")").Time = timestamp(expiry)
}

// addBackup adds what can be restored. Automatic backups that fail degrade the cluster; a cluster that
// has none only gets a warning.
func (s *statusBuilder) addBackup() {
	a := restorable.Assess(s.reports)
	if !a.Enabled {
		s.addSavedSnapshot()
		return
	}

	state := OK
	switch s.results["last-snapshot"].State {
	case Failed:
		state = Warning
	case Unknown:
		state = Unknown
	}

	line := s.addDetail("Backup", state, describePoint(a.Point))
	if a.Point == nil {
		line.State = Warning
	} else {
		line.Time = timestamp(s.Now.Add(-a.Point.Age))
		if state == OK && a.Point.Confirmation == restorable.Pending {
			line.State = Unknown
		}
	}

	switch c := a.Continuous; {
	case c == nil:
	case !c.Shipping && s.lacksLeaderReport(): // only the leader knows what it has shipped
		line.Text += "; newer backups may exist"
		if state == OK {
			line.State = Unknown
		}
		s.addDetail("Backup lag", Unknown, "unknown without a report from the leader")
	default:
		s.addBackupLag(c)
	}
}

// lacksLeaderReport reports whether the leader may be among the members that sent no report.
func (s *statusBuilder) lacksLeaderReport() bool {
	leads := func(r *conclavepb.RaftReport) bool { return r.GetMemberId() == s.status.GetLeaderId() }
	return len(s.reports) < len(s.Overview.GetMembers()) && !slices.ContainsFunc(s.reports, leads)
}

// addBackupLag adds the state of continuous backup.
func (s *statusBuilder) addBackupLag(c *conclavepb.ContinuousReport) {
	state := Warning
	text := inSeconds(c.LagSeconds).Round(time.Second).String()
	switch {
	case !c.Shipping:
		text = "no member is shipping changes"
	case c.Failure != "":
		text += "; shipping is failing"
	case c.NeedsSnapshot:
		text += "; waiting for a snapshot"
	case c.LagSeconds <= c.MaxLossSeconds:
		state = OK
		fallthrough
	default:
		text += fmt.Sprintf("; shipped up to revision %d", c.Revision)
	}
	s.addDetail("Backup lag", state, text)
}

// addSavedSnapshot adds the newest snapshot that a client saved.
func (s *statusBuilder) addSavedSnapshot() {
	const label = "Backup"
	var saved []float64
	for _, r := range s.reports {
		if r.GetCas() != nil && !r.GetNeverSaved() {
			saved = append(saved, r.GetUnsavedSeconds())
		}
	}

	state := OK
	if len(s.conditionsOfKind(health.SnapshotOverdue)) > 0 {
		state = Warning
	}
	switch {
	case s.newest.GetCas() == nil: // etcd, or a member that is starting
		s.addDetail(label, Unknown, notReported)
	case len(saved) > 0:
		age := inSeconds(slices.Min(saved))
		s.addDetail(label, state, "snapshot saved "+approxDuration(age)+" ago").Time = timestamp(s.Now.Add(-age))
	case state == Warning:
		s.addDetail(label, Warning, "none for over a day; set --backup-to (docs/backup.md)")
	default:
		s.addDetail(label, None, "none since the members started; set --backup-to")
	}
}

// addAlarms adds the active alarms. The check member-disks has their remedies.
func (s *statusBuilder) addAlarms() {
	const label = "Alarms"
	var active []string
	for _, alarm := range s.newest.GetAlarms() {
		kind, id, _ := strings.Cut(alarm, " of member ")
		text := kind + " on " + s.name(id)
		active = append(active, text)
		// If a member finds that its own data is corrupt, the others keep serving.
		if kind == "CORRUPT" && slices.ContainsFunc(s.reports, func(r *conclavepb.RaftReport) bool { return !r.GetCorrupt() }) {
			s.addReason(health.AlarmActive.New(health.Args{"alarm": text}))
			continue
		}
		s.markUnavailable("alarm "+text, health.AlarmBlocksWrites.New(health.Args{"alarm": text}))
	}

	switch {
	case s.newest == nil:
		s.addDetail(label, Unknown, notReported)
	case len(active) == 0:
		s.addDetail(label, OK, "none")
	default:
		s.addDetail(label, Warning, strings.Join(active, ", "))
	}
}

// addFollowing adds the cluster that this one follows, if any. The check follow has the remedy.
func (s *statusBuilder) addFollowing() {
	source := s.newest.GetFollows()
	if source == "" {
		return
	}
	s.addDetail("Follows", OK, source)
	if !slices.ContainsFunc(s.reports, func(r *conclavepb.RaftReport) bool { return r.GetReady() && r.GetFollowError() == "" }) {
		s.markUnavailable("the source cluster is not connected", health.NoSource.New(health.Args{"source": source}))
	}
}

// addAuthentication says if authentication is disabled. That is not a warning, because many clusters rely on
// client certificates alone.
func (s *statusBuilder) addAuthentication() {
	var latest *conclavepb.RaftReport
	for _, r := range s.reports {
		if r.GetReady() && r.GetAppliedIndex() >= latest.GetAppliedIndex() {
			latest = r
		}
	}
	if latest.GetAuthDisabled() {
		s.addDetail("Authentication", None, "disabled; permissions are not enforced")
	}
}

// approxDuration returns a duration in the largest unit of which it has at least two.
func approxDuration(d time.Duration) string {
	for _, unit := range []struct {
		name string
		size time.Duration
	}{{"day", 24 * time.Hour}, {"hour", time.Hour}, {"minute", time.Minute}} {
		if d >= 2*unit.size {
			return pluralize(int(d/unit.size), unit.name)
		}
	}
	return pluralize(int(d/time.Second), "second")
}
