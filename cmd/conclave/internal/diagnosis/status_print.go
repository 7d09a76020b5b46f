package diagnosis

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// statusJSON is a status whose lists are present even if they are empty.
type statusJSON struct {
	*conclavepb.ClusterStatus
	Context string                     `json:"context,omitempty"`
	User    string                     `json:"user,omitempty"`
	Reasons []*conclavepb.StatusReason `json:"reasons"`
	Members []*conclavepb.MemberStatus `json:"members"`
	Details []*conclavepb.StatusDetail `json:"details"`
}

func statusReport(s *conclavepb.ClusterStatus, conns *connections) printing.Report {
	var details []*conclavepb.StatusDetail
	if name := conns.Settings.Name; name != "" {
		if saved, _ := session.SelectedContext(conns.CLI); !saved.Overlaps(conns.Settings) {
			name += ", but flags replace its endpoints"
		}
		details = append(details, &conclavepb.StatusDetail{Label: "Context", Text: name})
	} else if reason := session.UnusedContext(conns.CLI.App); reason != "" {
		details = append(details, &conclavepb.StatusDetail{Label: "Context", Text: "none; " + reason})
	}

	identity := conns.Identity
	if name, ok := conns.user.Load().(string); ok {
		identity.User = name
	}
	details = append(details, &conclavepb.StatusDetail{Label: "Acts as", Text: identity.String()})
	if len(s.GetMembers()) == 0 {
		const next = "if this persists, run conclave doctor on a member's host, and read its log (with systemd: journalctl -u conclave)"
		details = append(details, &conclavepb.StatusDetail{Label: "Next", Text: next})
	}

	app := conns.CLI.App
	value := proto.CloneOf(s) // its one-line fields get the connection flags
	for _, r := range value.GetReasons() {
		r.Message = conditionLine(app, conditionFromProto(r.GetCondition(), r.GetMessage()))
	}
	for _, d := range value.GetDetails() {
		d.Text = conditionLine(app, conditionFromProto(d.GetCondition(), d.GetText()))
	}

	return printing.Report{
		Text:   func(w io.Writer) error { return printStatus(w, app, s, details) },
		Screen: func(w io.Writer) error { return showStatus(w, conns, s, details) },
		Table:  memberRows(s.GetMembers()),
		Value: statusJSON{
			ClusterStatus: s,
			Context:       conns.Settings.Name,
			User:          identity.User,
			Reasons:       append([]*conclavepb.StatusReason{}, value.GetReasons()...),
			Members:       append([]*conclavepb.MemberStatus{}, s.GetMembers()...),
			Details:       append([]*conclavepb.StatusDetail{}, value.GetDetails()...),
		},
	}
}

// A memberColumn is a column of the table of members.
type memberColumn struct {
	term.Column
	text  func(*conclavepb.MemberStatus) string
	color func(text string) term.Color // nil: none
}

// memberColumns returns the columns for these members. Those for placement come last, and only if a member
// has a value.
func memberColumns(members []*conclavepb.MemberStatus) []memberColumn {
	type status = conclavepb.MemberStatus
	columns := []memberColumn{
		{Column: term.Column{Name: "Member"}, text: (*status).GetName},
		{Column: term.Column{Name: "Role"}, text: (*status).GetRole},
		{Column: term.Column{Name: "State"}, text: (*status).GetState, color: statusColor},
		{Column: term.Column{Name: "Lag", Right: true}, text: func(m *status) string { return optional(m.Lag) }},
		{Column: term.Column{Name: "Version", Drop: 1}, text: (*status).GetVersion},
		{Column: term.Column{Name: "Database", Wrap: true}, text: databaseText},
		{Column: term.Column{Name: "Zone", OmitEmpty: true}, text: (*status).GetZone},
		{Column: term.Column{Name: "Priority", OmitEmpty: true}, text: func(m *status) string { return optional(m.LeaderPriority) }},
	}
	return slices.DeleteFunc(columns, func(c memberColumn) bool {
		return c.OmitEmpty && !slices.ContainsFunc(members, func(m *status) bool { return c.text(m) != "" })
	})
}

// memberRows returns the header and the rows for --write-out table.
func memberRows(members []*conclavepb.MemberStatus) [][]string {
	rows := make([][]string, 1+len(members))
	for _, c := range memberColumns(members) {
		rows[0] = append(rows[0], c.Name)
		for i, m := range members {
			rows[i+1] = append(rows[i+1], c.text(m))
		}
	}
	return rows
}

// memberTable returns the table for the default format.
func memberTable(members []*conclavepb.MemberStatus) *term.Table {
	var header []term.Column
	rows := make([][]any, len(members))
	for _, c := range memberColumns(members) {
		header = append(header, c.Column)
		for i, m := range members {
			rows[i] = append(rows[i], c.cell(m))
		}
	}

	table := term.NewTable(header...)
	for _, row := range rows {
		table.Row(row...)
	}
	return table
}

func (c memberColumn) cell(m *conclavepb.MemberStatus) term.Text {
	text := c.text(m)
	if c.color == nil {
		return term.Plain.Text(text)
	}
	return c.color(text).Text(text)
}

// printStatus writes the headline, its reasons and warnings, the members, and the details, starting with the
// client's own.
func printStatus(w io.Writer, app *cli.App, s *conclavepb.ClusterStatus, clientDetails []*conclavepb.StatusDetail) error {
	errs := []error{term.Paragraph(w, term.Text{}, statusColor(s.GetHealth()).Text(s.GetHeadline()))}
	if term.IsScreen(w) { // the reasons explain the headline
		errs = append(errs, printReasons(w, app, s), printClientTrouble(w, app, s))
	} else {
		errs = append(errs, printClientTrouble(w, app, s), printReasons(w, app, s))
	}

	var details []*conclavepb.StatusDetail
	for _, d := range s.GetDetails() {
		if c := health.FromProto(d.GetCondition()); c.Severity == health.Warning {
			errs = append(errs, printCondition(w, app, term.Warn.Text("Warning: "), term.Plain, c))
		} else {
			details = append(details, d)
		}
	}

	if len(s.GetMembers()) == 0 {
		return errors.Join(append(errs, printDetails(w, app, clientDetails))...)
	}

	table := memberTable(s.GetMembers())
	errs = append(errs, term.Fprint(w, "\n"), table.Print(w), term.Fprint(w, "\n"))
	return errors.Join(append(errs, printDetails(w, app, slices.Concat(clientDetails, clusterDetails(s), details)))...)
}

func printReasons(w io.Writer, app *cli.App, s *conclavepb.ClusterStatus) (err error) {
	for _, r := range s.GetReasons() {
		c := conditionFromProto(r.GetCondition(), r.GetMessage())
		if term.IsScreen(w) {
			c = withListenAdvice(c)
		}
		err = cmp.Or(err, printCondition(w, app, statusColor(r.GetHealth()).Text("  - "), term.Plain, c))
	}
	return err
}

func printClientTrouble(w io.Writer, app *cli.App, s *conclavepb.ClusterStatus) (err error) {
	for _, trouble := range s.GetClientTrouble() {
		err = cmp.Or(err, printCondition(w, app, term.Warn.Text("Warning: "), term.Plain, troubleCondition(trouble)))
	}
	return err
}

func printDetails(w io.Writer, app *cli.App, details []*conclavepb.StatusDetail) error {
	var errs []error
	width := 0
	for _, d := range details {
		width = max(width, len(d.GetLabel()))
	}
	for _, d := range details {
		color := term.Plain
		if d.GetState() == doctor.Warning {
			color = term.Warn
		}
		label := term.Bold.Text(fmt.Sprintf("%-*s", width+3, d.GetLabel()+":"))
		errs = append(errs, printCondition(w, app, label, color, conditionFromProto(d.GetCondition(), d.GetText())))
	}
	return errors.Join(errs...)
}

// clusterDetails returns the lines for the fields of the status itself.
func clusterDetails(s *conclavepb.ClusterStatus) []*conclavepb.StatusDetail {
	cluster := cmp.Or(s.GetClusterId(), doctor.Unknown)
	leader := cmp.Or(s.GetLeader(), "none")
	if s.GetClusterName() != "" {
		cluster = s.GetClusterName() + " (" + cluster + ")"
	}
	if s.GetHealth() == doctor.Unknown {
		leader = cmp.Or(s.GetLeader(), doctor.Unknown)
	}
	return []*conclavepb.StatusDetail{
		{Label: "Cluster", Text: cluster},
		{Label: "Leader", Text: leader},
		{Label: "Keys", Text: cmp.Or(optional(s.Keys), doctor.Unknown)},
		{Label: "Revision", Text: cmp.Or(optional(s.Revision), doctor.Unknown)},
	}
}

// statusColor returns the color for the health of a cluster or the state of a member.
func statusColor(state string) term.Color {
	switch state {
	case doctor.Healthy:
		return term.Good
	case doctor.Unavailable, "unreachable", "corrupt", "damaged":
		return term.Bad
	}
	return term.Warn
}

// databaseText returns the part of the database that is in use, which counts against the quota.
func databaseText(m *conclavepb.MemberStatus) string {
	used := m.GetDbSizeInUse()
	quota := m.GetDbQuota()
	switch {
	case used == 0:
		return ""
	case quota == 0:
		return printing.BytesText(used)
	}
	return fmt.Sprintf("%s of %s (%d%%)", printing.BytesText(used), printing.BytesText(quota), used*100/quota)
}

// optional formats a number, which is empty if it is unknown.
func optional(n *int64) string {
	if n == nil {
		return ""
	}
	return strconv.FormatInt(*n, 10)
}
