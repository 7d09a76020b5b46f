package autopilot

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Role is a member's part in Raft.
type Role int

// The roles.
const (
	Voter   Role = iota
	Pending      // an operator added it as a voter; Raft gives it its vote when it has caught up
	Learner
)

// Cluster is the leader's view at one moment.
type Cluster struct {
	Leader uint64
	// Size is the target number of voters.
	Size int
	// Provisional: Size is only a flag's value, so the voters must never outnumber it.
	Provisional bool
	Members     []Member
	// Hosts have proved their identity and ask to join.
	Hosts []Host
	// DiscoveryError is why the leader has no answer from discovery, or "" if it has one.
	DiscoveryError string
	// LookupPending: there is no answer because the lookup has only just begun.
	LookupPending bool

	// History sets the following fields.

	// SinceChange is the time since the membership or the leader last changed.
	SinceChange time.Duration
	// Manual: an operator may have made the last change of the membership, because this leader's autopilot did not.
	Manual bool
	// Additions is the number of members that this leader has added within AdditionWindow.
	Additions int
}

// Member is one member of a Cluster.
type Member struct {
	ID       uint64
	Name     string // its peer URLs until it has started
	Started  bool
	Role     Role
	Zone     string
	Priority int64
	// Connected says whether the leader has a connection to it. If not, Witness says why it may
	// still be running.
	Connected bool
	Witness   string
	// Ready: it responds, has caught up with the log, and its disk is not Full.
	Ready, Full bool
	// Listed: the answer of discovery contains it, or cannot tell.
	Listed bool

	// History sets the following fields.

	// Stable, Unready, Up and Unlisted say for how long it has been ready, not ready, connected,
	// and missing from discovery, without interruption.
	Stable, Unready, Up, Unlisted time.Duration
	// Down is the total time that it has been disconnected since it last recovered; see Policy.recovered.
	Down time.Duration
	// Terms is how often it became the leader, or failed to, within termWindow.
	Terms int
	// Added: the autopilot of this leader has added it.
	Added bool
}

// Host is a host without data that asks to join.
type Host struct {
	Name     string
	PeerURLs []string
	Zone     string
	// ID is the member ID that its join token is for, or 0.
	ID uint64
	// Refused is a member ID that the cluster does not let this host use, or 0.
	Refused uint64
	// Valid reports whether the cluster still accepts the credentials of its request; nil means that it
	// does. It must not block.
	Valid func() bool
	// Replaces is the member that has one of its peer URLs, or 0.
	Replaces uint64
	// Removed: a member with one of its peer URLs was removed.
	Removed bool
	// Listed: the answer of discovery contains it. If not, Refusal may say more.
	Listed  bool
	Refusal string
	// Additions is how often this leader has added it within AdditionWindow. History sets it.
	Additions int
}

// Key identifies a host by its addresses.
func (h Host) Key() string { return strings.Join(h.PeerURLs, ",") }

// withRole returns the members that have one of the roles.
func (c Cluster) withRole(roles ...Role) []Member {
	return filter(c.Members, func(m Member) bool { return slices.Contains(roles, m.Role) })
}

// VoterCount returns the number of voters, including those that do not have their vote yet.
func (c Cluster) VoterCount() int { return len(c.withRole(Voter, Pending)) }

// readyQuorum reports whether the ready voters are a majority of n voters.
func (c Cluster) readyQuorum(n int) bool {
	return len(filter(c.withRole(Voter), func(m Member) bool { return m.Ready })) > n/2
}

// votersInZone returns the number of connected voters in a zone. The empty zone is unknown, so it counts
// as the worst choice for a new voter.
func (c Cluster) votersInZone(zone string) int {
	return len(filter(c.withRole(Voter), func(m Member) bool { return m.Connected && (m.Zone == zone || zone == "") }))
}

// balancesZones reports whether a voter in a zone could relieve the zone with the most voters.
func (c Cluster) balancesZones(zone string) bool {
	largestZone := 0
	for _, m := range c.withRole(Voter) {
		if m.Zone == "" {
			return false
		}
		largestZone = max(largestZone, c.votersInZone(m.Zone))
	}
	return !c.Provisional && c.votersInZone(zone)+1 < largestZone
}

func filter[T any](all []T, keep func(T) bool) (kept []T) {
	for _, v := range all {
		if keep(v) {
			kept = append(kept, v)
		}
	}
	return kept
}

// trueFirst orders true before false.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// CompareNames sorts m10 after m9.
func CompareNames(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) }
