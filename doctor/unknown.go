package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// ErrAddressUnknown is returned by Host.Unasked if the member's current port is not known.
var ErrAddressUnknown = errors.New("this member listens on port 0 and does not respond at its last recorded port; if it is running, pass its client URL with --endpoints")

// notProbedReason returns why a check has no peers or no answers to look at, "" if it has.
func notProbedReason(ctx context.Context, h Host) string {
	if _, err := h.Peers(ctx); err != nil {
		return "not checked: the peers are unknown (see the check peers)"
	}
	if err := h.Unasked(); err != nil {
		if errors.Is(err, ErrAddressUnknown) {
			return "not checked: " + ErrAddressUnknown.Error()
		}
		return "not checked: this host has no certificate to query the members with (see the check certificate-files)"
	}
	return ""
}

// withPeers makes a check unknown if the peers are not known.
func withPeers(check func(context.Context, Host) Finding) func(context.Context, Host) Finding {
	return func(ctx context.Context, h Host) Finding {
		if _, err := h.Peers(ctx); err != nil {
			return Finding{Unknown: notProbedReason(ctx, h)}
		}
		return check(ctx, h)
	}
}

// withAnswers makes a check unknown if the peers could not be asked.
func withAnswers(check func(context.Context, Host) Finding) func(context.Context, Host) Finding {
	return func(ctx context.Context, h Host) Finding {
		if reason := notProbedReason(ctx, h); reason != "" {
			return Finding{Unknown: reason}
		}
		return check(ctx, h)
	}
}

// exists reports whether this host has evidence that the cluster has formed.
func (p Peers) exists() bool { return p.Formed || p.Emptied || p.Joins }

// noResponseFinding returns the finding of a check that lacks the responses of other members. That is
// normal only before the cluster has formed.
func noResponseFinding(ctx context.Context, h Host, reason string) Finding {
	if known, err := h.Peers(ctx); err != nil || known.exists() || slices.ContainsFunc(h.Answers(ctx), serves) {
		return Finding{Unknown: reason}
	}
	return Finding{Skipped: reason + " yet"}
}

// unreportedMembers returns the members that should have reported and did not. It leaves out the member
// of this host, which may be stopped for the check, and those of a cluster that has not formed.
func (p Patient) unreportedMembers(ctx context.Context, members []Member) (names []string) {
	for _, m := range members {
		if m.Raft == nil && cmp.Or(m.Err, m.NoReport) != "" {
			names = append(names, m.At)
		}
	}
	if len(names) > 0 || p.Host == nil || p.Host.Settings() != nil {
		return names
	}

	known, err := p.Host.Peers(ctx)
	answers := p.Host.Answers(ctx)
	if err != nil || (!known.exists() && !slices.ContainsFunc(answers, serves)) {
		return nil
	}

	for _, a := range answers {
		down := !serves(a) && (!a.Own || !slices.ContainsFunc(answers, serves))
		if (down || a.NoReport != "") && !slices.Contains(names, a.Name) {
			names = append(names, a.Name)
		}
	}
	return names
}

func serves(a Answer) bool { return a.State == Serves }

// withoutReports returns the finding of a check for which no member has reported.
func (p Patient) withoutReports(ctx context.Context, members []Member) Finding {
	switch {
	case p.Host != nil && p.Host.TakesOver():
		return Finding{Skipped: "etcd sends no report"}
	case len(p.unreportedMembers(ctx, members)) > 0:
		return Finding{Unknown: "not checked: no member sent a report"}
	case len(members) > 0 || p.Host == nil:
		return Finding{Skipped: "the members run etcd or a version that sends no report"}
	case p.Host.Settings() != nil:
		return Finding{Unknown: invalidSettings}
	}
	return Finding{Skipped: "no member has reported yet", Unknown: notProbedReason(ctx, p.Host)}
}

const invalidSettings = "not checked: the settings are not valid (see the check settings)"

// markIncomplete adds to the finding of a check about each member which members it has not seen.
func (p Patient) markIncomplete(ctx context.Context, members []Member, f Finding) Finding {
	if names := p.unreportedMembers(ctx, members); len(names) > 0 {
		f.Unknown = cmp.Or(f.Unknown, "no report from "+strings.Join(names, ", ")+"; no problem found on the other members")
		return f
	}

	reported := func(s *conclavepb.RaftServer) bool {
		return slices.ContainsFunc(members, func(m Member) bool { return m.Raft.GetMemberId() == s.GetId() })
	}
	var names []string
	for _, s := range newestReport(members).GetMembership().GetServers() {
		if !reported(s) {
			names = append(names, cmp.Or(s.GetName(), s.GetId()))
		}
	}

	switch {
	case len(names) == 0:
	case !slices.ContainsFunc(votersOf(newestReport(members)), reported):
		f.Unknown = cmp.Or(f.Unknown, "not checked on "+strings.Join(names, ", ")+": a learner does not list the members; set --endpoints to a voter")
	default:
		f.addNote("skipped " + strings.Join(names, ", ") + " (not started)")
	}
	return f
}
