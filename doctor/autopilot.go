package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// maxStandbys is how many standbys a status names.
const maxStandbys = 8

// reportsOf returns the reports of the members that sent one.
func reportsOf(all []Member) (reports []*conclavepb.RaftReport) {
	for _, m := range all {
		if m.Raft != nil {
			reports = append(reports, m.Raft)
		}
	}
	return reports
}

// votersOf returns the voters in a report's membership.
func votersOf(r *conclavepb.RaftReport) []*conclavepb.RaftServer {
	return slices.DeleteFunc(slices.Clone(r.GetMembership().GetServers()), func(s *conclavepb.RaftServer) bool { return s.GetSuffrage() != roleVoter })
}

// newestAutopilot returns the report with the highest applied index among those of members with
// --autopilot, or nil.
func newestAutopilot(reports []*conclavepb.RaftReport) (out *conclavepb.RaftReport) {
	for _, r := range reports {
		if r.GetAutopilot() != nil && r.GetAppliedIndex() >= out.GetAppliedIndex() {
			out = r
		}
	}
	return out
}

// withoutAutopilot returns the names of the members that lack --autopilot.
func withoutAutopilot(reports []*conclavepb.RaftReport) (names []string) {
	for _, r := range reports {
		if r.GetAutopilot() == nil && r.GetReady() { // a member that is starting does not report it
			names = append(names, cmp.Or(r.GetName(), r.GetMemberId()))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// autopilot checks the target size, and that all members have the flag.
func autopilot(all []Member) (f Finding) {
	reports := reportsOf(all)
	r := newestAutopilot(reports)
	if r == nil {
		return Finding{Skipped: "no member reports --autopilot"}
	}

	size := int(r.GetAutopilot().GetSize())
	f.Note = targetSize(r)
	if size == 0 {
		f.Unknown = f.Note
	}

	if voters := len(votersOf(r)); 0 < voters && voters < size {
		f.Add(health.BelowTargetSize.New(health.Args{"voters": pluralize(voters, "voter"), "size": size}))
	}
	if names := withoutAutopilot(reports); len(names) > 0 {
		f.Add(health.AutopilotPartial.New(health.Args{"members": strings.Join(names, ", ")}))
	}
	if r.GetAutopilot().GetNoSecret() {
		f.Add(health.NoAdmission.New(nil))
	}
	return f
}

func targetSize(r *conclavepb.RaftReport) string {
	if size := r.GetAutopilot().GetSize(); size > 0 {
		return fmt.Sprintf("target size %d", size)
	}
	return "no target size is stored yet, as just after a start"
}

// addAutopilot adds what autopilot is doing, its standbys, and how hosts can join without a secret. Members
// without the flag leave the cluster healthy, so that a rolling restart can wait for that.
func (s *statusBuilder) addAutopilot() {
	r := newestAutopilot(s.reports)
	if r == nil {
		return
	}

	var leader *conclavepb.RaftReport
	if i := slices.IndexFunc(s.reports, func(r *conclavepb.RaftReport) bool { return r.GetMemberId() == s.status.GetLeaderId() }); i >= 0 {
		leader = s.reports[i]
	}
	state, text := s.activity(leader)
	for _, c := range s.conditionsOfKind(health.AutopilotPartial) {
		state = Warning
		text += "; " + c.Error()
	}
	s.addDetail("Autopilot", state, targetSize(r)+"; "+text)
	s.addStandbys(cmp.Or(leader.GetAutopilot(), r.GetAutopilot()))
	for _, c := range s.conditionsOfKind(health.NoAdmission) {
		s.addConditionDetail("Admission", c)
	}
}

// activity describes the leader's autopilot. leader is nil if there is none, or it sent no report.
func (s *statusBuilder) activity(leader *conclavepb.RaftReport) (state, text string) {
	a := leader.GetAutopilot()
	switch {
	case s.status.GetLeaderId() == "":
		return Warning, "inactive without a leader"
	case leader == nil:
		return Unknown, "the leader sent no report"
	case a == nil:
		return Warning, "inactive"
	}
	text = cmp.Or(printable(a.GetWaiting()), "idle")
	if a.GetLastAction() != "" {
		text += fmt.Sprintf("; %s %s ago", printable(a.GetLastAction()), approxDuration(inSeconds(a.GetLastActionSeconds())))
	}
	return OK, text
}

// addStandbys adds the learners, and the hosts that wait to become one.
func (s *statusBuilder) addStandbys(a *conclavepb.AutopilotReport) {
	const label = "Standbys"
	var names []string
	for _, m := range s.status.GetMembers() {
		if m.GetRole() == roleLearner {
			names = append(names, m.GetName()+" (learner)")
		}
	}
	for _, name := range a.GetStandbys() {
		names = append(names, printable(name))
	}

	switch n := len(names); {
	case n == 0:
		s.addDetail(label, None, "none")
	case n > maxStandbys:
		s.addDetail(label, OK, fmt.Sprintf("%d hosts: %s and %d more", n, strings.Join(names[:maxStandbys], ", "), n-maxStandbys))
	default:
		s.addDetail(label, OK, pluralize(n, "host")+": "+strings.Join(names, ", "))
	}
}

// printable quotes a text from another host if it has control characters, or backticks, which the
// console would show as a command.
func printable(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r == '`' || !unicode.IsPrint(r) }) {
		return text
	}
	return strings.ReplaceAll(strconv.Quote(text), "`", `\x60`)
}
