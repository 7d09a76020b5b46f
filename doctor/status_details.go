package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/backup/restorable"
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

// notReported is the text of a detail that etcd and older versions do not have.
const notReported = "not reported by the members"

// detail adds a line. Its name for programs is the label in lower case, with hyphens.
func (s *summary) detail(label, state, text string) *conclavepb.StatusDetail {
	name := strings.ReplaceAll(strings.ToLower(label), " ", "-")
	d := &conclavepb.StatusDetail{Name: name, Label: label, State: state, Text: text}
	s.status.Details = append(s.status.Details, d)
	return d
}

// certificate adds the member certificate that expires next.
func (s *summary) certificate() {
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
		s.detail(label, Unknown, notReported)
		return
	default:
		s.detail(label, None, "none")
		return
	}

	expiry := time.Unix(next.GetFigures().GetCertificateEnds(), 0)
	remaining := expiry.Sub(s.Now)
	state := OK
	text := "next expiry in " + roughly(remaining)
	if remaining < expiryWarning {
		state = Warning
	}
	if remaining < 0 {
		text = "expired " + roughly(-remaining) + " ago"
	}
	s.detail(label, state, text+" ("+s.name(next.GetId())+")").Time = timestamp(expiry)
}

// backup adds what can be restored. Automatic backups that fail degrade the cluster; a cluster that
// has none only gets a warning.
func (s *summary) backup() {
	a := restorable.Assess(s.reports)
	if !a.Enabled {
		s.savedSnapshot()
		return
	}

	state := OK
	switch s.results["last-snapshot"].State {
	case Failed:
		state = Warning
	case Unknown:
		state = Unknown
	}

	line := s.detail("Backup", state, describePoint(a.Point))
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
		s.detail("Backup lag", Unknown, "unknown without a report from the leader")
	default:
		s.backupLag(c)
	}
}

// lacksLeaderReport reports whether the leader may be among the members that sent no report.
func (s *summary) lacksLeaderReport() bool {
	leads := func(r *conclavepb.RaftReport) bool { return r.GetMemberId() == s.status.GetLeaderId() }
	return len(s.reports) < len(s.Overview.GetMembers()) && !slices.ContainsFunc(s.reports, leads)
}

// backupLag adds the state of continuous backup.
func (s *summary) backupLag(c *conclavepb.ContinuousReport) {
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
	s.detail("Backup lag", state, text)
}

// savedSnapshot adds the newest snapshot that a client saved.
func (s *summary) savedSnapshot() {
	const label = "Backup"
	var saved []float64
	for _, r := range s.reports {
		if r.GetCas() != nil && !r.GetNeverSaved() { // 0.2.0 has neither field
			saved = append(saved, r.GetUnsavedSeconds())
		}
	}

	state := OK
	if len(s.withCode(health.SnapshotOverdue)) > 0 {
		state = Warning
	}
	switch {
	case s.newest.GetCas() == nil && s.newest.GetUnsavedSeconds() == 0:
		s.detail(label, Unknown, notReported)
	case s.newest.GetCas() == nil: // 0.2.0 reports its start like a snapshot
		s.detail(label, Unknown, "no --backup-to; this version does not report snapshots")
	case len(saved) > 0:
		age := inSeconds(slices.Min(saved))
		s.detail(label, state, "snapshot saved "+roughly(age)+" ago").Time = timestamp(s.Now.Add(-age))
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
			s.reason(health.AlarmActive.New(health.Args{"alarm": text}))
			continue
		}
		s.writesFail("alarm "+text, health.AlarmBlocksWrites.New(health.Args{"alarm": text}))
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
		s.writesFail("the source cluster is not connected", health.NoSource.New(health.Args{"source": source}))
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
