package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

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

// belowTarget returns the problem of a cluster with fewer voters than its target size, or "".
func belowTarget(r *conclavepb.RaftReport) string {
	voters, size := len(votersOf(r)), int(r.GetAutopilot().GetSize())
	if voters == 0 || voters >= size {
		return ""
	}
	return fmt.Sprintf("the cluster has %s, but its target size is %d: start more hosts, or check what autopilot is waiting for in \"conclave status\" (docs/autopilot.md)", count(voters, "voter"), size)
}

// withoutAutopilot returns the problem of a cluster in which only some members have --autopilot, or "".
func withoutAutopilot(reports []*conclavepb.RaftReport) string {
	var names []string
	for _, r := range reports {
		if r.GetAutopilot() == nil && r.GetReady() { // a member that is starting does not report it
			names = append(names, cmp.Or(r.GetName(), r.GetMemberId()))
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return "--autopilot is not set on " + strings.Join(slices.Compact(names), ", ") + ", so it stops while such a member leads: set it, and the same discovery flag, on all members"
}

// autopilot checks the target size, and that all members have the flag.
func autopilot(all []Member) (f Finding) {
	reports := reportsOf(all)
	r := newestAutopilot(reports)
	if r == nil {
		return Finding{Skipped: "no member reports --autopilot"}
	}
	for _, problem := range []string{belowTarget(r), withoutAutopilot(reports)} {
		if problem != "" {
			f.add("%s", problem)
		}
	}
	f.Note = targetSize(r)
	if r.GetAutopilot().GetSize() == 0 {
		f.Unknown = f.Note
	}
	return f
}

func targetSize(r *conclavepb.RaftReport) string {
	if size := r.GetAutopilot().GetSize(); size > 0 {
		return fmt.Sprintf("target size %d", size)
	}
	return "no target size is stored yet (it requires feature level 6)"
}

// zones checks that the voters outside of each zone are a quorum.
func zones(all []Member) (f Finding) {
	zoneOf := map[string]string{}
	for _, r := range reportsOf(all) {
		if r.GetZone() != "" {
			zoneOf[r.GetMemberId()] = printable(r.GetZone())
		}
	}
	if len(zoneOf) == 0 {
		return Finding{Skipped: "no member reports a --zone"}
	}
	voters, inZone := votersOf(newest(all)), map[string]int{}
	var unknown []string
	for _, s := range voters {
		if zone := zoneOf[s.GetId()]; zone != "" {
			inZone[zone]++
		} else {
			unknown = append(unknown, cmp.Or(s.GetName(), s.GetId()))
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(inZone)) {
		if len(voters)-inZone[zone] <= len(voters)/2 {
			f.add("the loss of zone %s would cost the quorum, because it has %d of %s: spread the voters evenly over at least three zones", zone, inZone[zone], count(len(voters), "voter"))
		}
	}
	slices.Sort(unknown)
	switch {
	case len(voters) == 0:
		f.Unknown = "not checked: no member knows the membership yet"
	case len(unknown) > 0:
		f.Unknown = "the zone of " + strings.Join(unknown, ", ") + " is unknown (no --zone, or no response)"
	case len(f.Problems) == 0:
		f.Note = fmt.Sprintf("%d zones; the quorum survives the loss of any one", len(inZone))
	}
	return f
}

// zones adds the result of the check. A bad placement leaves the cluster healthy: it may be all that
// a site can offer.
func (s *summary) zones() {
	const label = "Zones"
	var all []Member
	for _, r := range s.reports {
		all = append(all, Member{Raft: r})
	}
	switch f := zones(all); {
	case f.Skipped != "":
	case len(f.Problems) > 0:
		s.detail(label, Warning, f.Problems[0])
	case f.Unknown != "":
		s.detail(label, Unknown, f.Unknown)
	default:
		s.detail(label, OK, f.Note)
	}
}

// autopilot adds what autopilot is doing, its standbys, and how hosts can join without a secret. Members
// without the flag leave the cluster healthy, so that a rolling restart can wait for that.
func (s *summary) autopilot() {
	r := newestAutopilot(s.reports)
	if r == nil {
		return
	}
	if problem := belowTarget(r); problem != "" {
		s.reason(Degraded, "below-target-size", "%s", problem)
	}
	var leader *conclavepb.RaftReport
	if i := slices.IndexFunc(s.reports, func(r *conclavepb.RaftReport) bool { return r.GetMemberId() == s.status.GetLeaderId() }); i >= 0 {
		leader = s.reports[i]
	}
	state, text := s.activity(leader)
	if problem := withoutAutopilot(s.reports); problem != "" {
		state, text = Warning, text+"; "+problem
	}
	s.detail("Autopilot", state, targetSize(r)+"; "+text)
	s.standbys(cmp.Or(leader.GetAutopilot(), r.GetAutopilot()))
	if r.GetAutopilot().GetNoSecret() {
		s.detail("Admission", Warning, `no cluster secret is valid, as after an eviction. For new hosts, create one with "conclave cluster-secret rotate", `+
			`or a token for each with "conclave join-token create --member NAME --peer-urls URL"`)
	}
}

// activity describes the leader's autopilot. leader is nil if there is none, or it sent no report.
func (s *summary) activity(leader *conclavepb.RaftReport) (state, text string) {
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
		text += fmt.Sprintf("; %s %s ago", printable(a.GetLastAction()), roughly(inSeconds(a.GetLastActionSeconds())))
	}
	return OK, text
}

// standbys adds the learners, and the hosts that wait to become one.
func (s *summary) standbys(a *conclavepb.AutopilotReport) {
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
		s.detail(label, None, "none")
	case n > maxStandbys:
		s.detail(label, OK, fmt.Sprintf("%d hosts: %s and %d more", n, strings.Join(names[:maxStandbys], ", "), n-maxStandbys))
	default:
		s.detail(label, OK, count(n, "host")+": "+strings.Join(names, ", "))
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
