package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

// applyLagThreshold is how many committed entries may wait to be applied before a report lists that as a problem.
const applyLagThreshold = 1000

// listProblems describes the member's problems, the most severe first.
func listProblems(r *conclavepb.RaftReport, peers []mesh.PeerStatus, election time.Duration) []string {
	var problems []string
	add := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }

	if r.Role == roleRemoved {
		add("this member was removed from the cluster: to reuse its host, run \"conclave member add\", " +
			"then run \"conclave reset\" on that host, and start it with --initial-cluster-state existing")
	}
	if r.Disk.StuckSeconds > 0 && r.Disk.StuckSeconds >= election.Seconds()/stuckDivisor {
		add("disk stuck: a write to the log has been blocked for %s", formatSeconds(r.Disk.StuckSeconds))
	}

	voters, missing := disconnectedVoters(r, peers)
	switch {
	case r.Role == roleRemoved:
	case r.Role == roleJoining:
		add("no log entries received yet: waiting for the leader of the cluster that this member was added to%s", formatUnreachable(missing))
	case r.Leader == "":
		problems = append(problems, noLeaderReason(r, voters, missing))
	case r.Leader != r.MemberId && r.ContactSeconds > election.Seconds():
		add("no contact with leader %s for %s", r.Leader, formatSeconds(r.ContactSeconds))
	case len(missing) > 0:
		add("%d of %d voters unreachable: %s", len(missing), voters, strings.Join(missing, ", "))
	}

	if r.AgreedMembership != nil {
		add("a membership change is in the log but not committed yet")
	}
	if r.Install.GetReceivingFrom() != "" {
		add("log behind: receiving a snapshot from %s, %s of %s", r.Install.ReceivingFrom, humanize.Bytes(uint64(r.Install.ReceivingBytes)), humanize.Bytes(uint64(r.Install.TotalBytes)))
	}
	if r.CommitIndex > r.AppliedIndex+applyLagThreshold {
		add("%d committed entries are not applied yet", r.CommitIndex-r.AppliedIndex)
	}
	return problems
}

// noLeaderReason returns the reason why there is no leader, as far as this member knows it.
func noLeaderReason(r *conclavepb.RaftReport, voters int, missing []string) string {
	since := "no leader for " + formatSeconds(r.LeaderSeconds)
	switch {
	case voters-len(missing) <= voters/2:
		return fmt.Sprintf("%s: %d of %d voters unreachable: %s", since, len(missing), voters, strings.Join(missing, ", "))
	case r.Role == roleLearner || r.Role == rolePending:
		return fmt.Sprintf("%s, and this member is not a voter%s", since, formatUnreachable(missing))
	default:
		return fmt.Sprintf("%s, although a majority is connected: an election is in progress in term %d%s; check the other members too", since, r.Term, formatUnreachable(missing))
	}
}

func formatUnreachable(missing []string) string {
	if len(missing) == 0 {
		return ""
	}
	return "; unreachable: " + strings.Join(missing, ", ")
}

// disconnectedVoters counts the voters, and describes those that are not connected to this member.
func disconnectedVoters(r *conclavepb.RaftReport, peers []mesh.PeerStatus) (voters int, missing []string) {
	byID := map[string]mesh.PeerStatus{}
	for _, p := range peers {
		byID[hexID(p.ID)] = p
	}
	for _, s := range r.Membership.GetServers() {
		if s.Suffrage != suffrageVoter {
			continue
		}
		voters++
		p := byID[s.Id]
		if s.Id == r.MemberId || connected(p) {
			continue
		}
		name := cmp.Or(s.Name, s.Id)
		missing = append(missing, fmt.Sprintf("%s (%s)", name, disconnectReason(p.LastError)))
	}
	return voters, missing
}

// disconnectReason returns a short reason why a peer is not connected.
func disconnectReason(err error) string {
	for _, known := range []struct {
		is   error
		text string
	}{
		{syscall.ECONNREFUSED, "connection refused"},
		{mesh.ErrOtherCluster, "wrong cluster"},
		{ErrRemoved, "reports that this member was removed"},
		{mesh.ErrDuplicate, "another process uses this member's ID"},
		{mesh.ErrNotMember, "does not recognize this member"},
		{syscall.EHOSTUNREACH, "no route to host"},
		{syscall.ENETUNREACH, "network unreachable"},
	} {
		if errors.Is(err, known.is) {
			return known.text
		}
	}

	if err == nil {
		return "not connected yet"
	}
	return err.Error()
}

// formatSeconds returns a rounded duration for users.
func formatSeconds(s float64) string {
	d := time.Duration(s * float64(time.Second))
	if d < time.Minute {
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}
