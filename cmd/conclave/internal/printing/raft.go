package printing

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

var raftHeader = []string{"endpoint", "ID", "name", "role", "ready", "term", "leader", "log", "durable", "committed", "applied", "state", "peers", "problems"}

func (p *jsonPrinter) RaftReports(list []RaftAnswer) error { return p.write(list) }

// RaftReports prints a summary row for each member. The other formats have the details.
func (p *tablePrinter) RaftReports(list []RaftAnswer) error {
	var rows [][]string
	for _, a := range list {
		row := make([]string, len(raftHeader))
		row[0], row[len(row)-1] = a.Endpoint, a.Error
		if r := a.Report; r != nil {
			connected := 0
			for _, p := range r.Peers {
				if p.Inbound || p.Outbound {
					connected++
				}
			}

			row = []string{
				a.Endpoint, r.MemberId, r.Name, r.Role, fmt.Sprint(r.Ready), fmt.Sprint(r.Term), r.Leader,
				fmt.Sprintf("%d-%d", r.Log.GetFirstIndex(), r.Log.GetLastIndex()), fmt.Sprint(r.Log.GetDurableIndex()),
				fmt.Sprint(r.CommitIndex), fmt.Sprint(r.AppliedIndex), fmt.Sprint(r.StateIndex),
				fmt.Sprintf("%d of %d", connected, len(r.Peers)), strings.Join(r.Troubles, "; "),
			}
		}
		rows = append(rows, row)
	}

	return writeTable(p.out, raftHeader, rows)
}

// RaftReports prints a paragraph for each member.
func (p *simplePrinter) RaftReports(list []RaftAnswer) error {
	for i, a := range list {
		if printHeading(p.Out, i, a.Endpoint, a.Error) {
			printReport(p.Out, a.Report)
		}
	}
	return nil
}

// printHeading prints the heading for the i-th endpoint, and its failure, if any. It reports whether the endpoint responded.
func printHeading(w io.Writer, i int, endpoint, failure string) bool {
	if i > 0 {
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, endpoint)
	if failure != "" {
		reportLine(w, "error", "%s", failure)
	}
	return failure == ""
}

// reportLine writes one line of a paragraph. An empty heading continues the previous one.
func reportLine(w io.Writer, heading, format string, args ...any) {
	label := term.Plain.Text(fmt.Sprintf("  %-9s ", heading))
	text := fmt.Sprintf(format, args...)
	if heading == "error" || heading == "problems" || heading == "alarms" {
		label.Color = term.Bad
	}
	if term.IsScreen(w) {
		_ = term.Paragraph(w, label, term.Plain.Text(text)) // as with Fprintln, nobody could see the error
		return
	}
	fmt.Fprintln(w, label.Value+text)
}

func printReport(w io.Writer, r *conclavepb.RaftReport) {
	stopped := r.Role == "stopped"
	ready := ""
	if !r.Ready && !stopped {
		ready = ", not ready"
	}
	reportLine(w, "member", "%s of cluster %s, %s%s", memberLabel(r, r.MemberId), r.ClusterId, r.Role, ready)

	heading := "problems"
	for _, t := range r.Troubles {
		reportLine(w, heading, "%s", t)
		heading = ""
	}

	vote := "has not voted"
	if r.VotedFor != "" {
		vote = fmt.Sprintf("voted for %s in term %d", memberLabel(r, r.VotedFor), r.VotedTerm)
	}
	reportLine(w, "term", "%d, %s", r.Term, vote)
	if !stopped {
		printLeader(w, r)
	}

	printLog(w, r)
	printMembers(w, "members", r, r.Membership)
	printMembers(w, "committed", r, r.AgreedMembership)
	if stopped {
		return
	}

	printPeers(w, r)
	if in := r.Install; in.GetReceivingFrom() != "" {
		reportLine(w, "install", "receiving the snapshot at entry %d from %s: %s of %s", in.ReceivingIndex, memberLabel(r, in.ReceivingFrom), BytesText(in.ReceivingBytes), BytesText(in.TotalBytes))
	}
	if r.Install.GetSending() {
		reportLine(w, "install", "sending a snapshot to another member")
	}

	d := r.Disk
	text := fmt.Sprintf("write latency p50 %s, p99 %s; %s free", formatSeconds(d.GetSyncP50Seconds()), formatSeconds(d.GetSyncP99Seconds()), BytesText(d.GetFreeBytes()))
	if d.GetStuckSeconds() > 0 {
		text += fmt.Sprintf("; the current write has taken %s", formatSeconds(d.GetStuckSeconds()))
	}
	reportLine(w, "disk", "%s", text)
	if len(r.Alarms) > 0 {
		reportLine(w, "alarms", "%s", strings.Join(r.Alarms, ", "))
	}
}

func printLeader(w io.Writer, r *conclavepb.RaftReport) {
	if r.Leader == "" {
		reportLine(w, "leader", "none for %s", formatSeconds(r.LeaderSeconds))
		return
	}
	contact := ""
	if r.Leader != r.MemberId {
		contact = ", last contact " + formatSeconds(r.ContactSeconds) + " ago"
	}
	reportLine(w, "leader", "%s for %s%s", memberLabel(r, r.Leader), formatSeconds(r.LeaderSeconds), contact)
}

func printLog(w io.Writer, r *conclavepb.RaftReport) {
	log := r.Log
	switch {
	case log.GetLastIndex() > 0:
		reportLine(w, "log", "entries %d to %d of term %d, durable to %d; %s in %s", log.FirstIndex, log.LastIndex, log.LastTerm, log.DurableIndex, BytesText(log.Bytes), Count(log.Segments, "file"))
	case log.GetStartIndex() > 0:
		reportLine(w, "log", "empty, continues after entry %d", log.StartIndex)
	default:
		reportLine(w, "log", "empty")
	}

	applied := fmt.Sprintf("applied to %d, ", r.AppliedIndex)
	if r.Role == "stopped" {
		applied = ""
	}
	reportLine(w, "state", "committed to %d, %sdatabase at %d of term %d", r.CommitIndex, applied, r.StateIndex, r.StateTerm)
}

func printMembers(w io.Writer, heading string, r *conclavepb.RaftReport, m *conclavepb.RaftMembership) {
	if m == nil {
		return
	}
	at := ""
	if m.Index > 0 {
		at = fmt.Sprintf(", as of entry %d", m.Index)
	}
	reportLine(w, heading, "%d%s", len(m.Servers), at)
	for _, s := range m.Servers {
		reportLine(w, "", "%s %s %s", memberLabel(r, s.Id), s.Suffrage, strings.Join(s.PeerUrls, ","))
	}
}

func printPeers(w io.Writer, r *conclavepb.RaftReport) {
	heading := "peers"
	for _, p := range r.Peers {
		parts := []string{"not connected"}
		switch {
		case p.Inbound && p.Outbound:
			parts = []string{"inbound and outbound for " + formatSeconds(p.ConnectedSeconds)}
		case p.Inbound:
			parts = []string{"inbound only for " + formatSeconds(p.ConnectedSeconds)}
		case p.Outbound:
			parts = []string{"outbound only for " + formatSeconds(p.ConnectedSeconds)}
		}

		if p.RoundTripSeconds > 0 {
			parts = append(parts, "round trip "+formatSeconds(p.RoundTripSeconds), formatClockSkew(p.ClockSkewSeconds))
		}
		if p.AckedIndex > 0 {
			parts = append(parts, fmt.Sprintf("acknowledged %d", p.AckedIndex))
		}
		if p.Error != "" {
			parts = append(parts, p.Error)
		}

		reportLine(w, heading, "%s %s", memberLabel(r, p.Id), strings.Join(parts, ", "))
		heading = ""
	}
}

func formatClockSkew(ahead float64) string {
	if ahead < 0 {
		return "clock " + formatSeconds(-ahead) + " behind"
	}
	return "clock " + formatSeconds(ahead) + " ahead"
}

// memberLabel formats a member as "name (id)", or as its ID alone if the report has no name for it.
func memberLabel(r *conclavepb.RaftReport, id string) string {
	name := ""
	if id == r.MemberId {
		name = r.Name
	}
	for _, s := range r.Membership.GetServers() {
		if s.Id == id && s.Name != "" {
			name = s.Name
		}
	}
	if name == "" {
		return id
	}
	return name + " (" + id + ")"
}

// formatSeconds formats a number of seconds as a rounded duration, such as 12.3ms.
func formatSeconds(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	for _, unit := range []time.Duration{time.Second, time.Millisecond, time.Microsecond} {
		if d.Abs() >= 10*unit {
			return d.Round(unit / 10).String()
		}
	}
	return d.String()
}
