package autopilot

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Kind is the kind of an Action. The values appear in logs, audit records and metrics.
type Kind string

// The kinds of actions.
const (
	Wait     Kind = ""
	Add      Kind = "add" // as a learner
	Promote  Kind = "promote"
	Remove   Kind = "remove"
	Transfer Kind = "transfer-leadership"
)

// Pausing is the reason to wait while Policy.Cooldown delays an action.
const Pausing = "pausing between changes"

// Action is the leader's next step.
type Action struct {
	Kind Kind
	// Member is the member to promote, to remove or to transfer leadership to.
	Member Member
	// Host is the host to add.
	Host Host
	// Reason says why. For Wait it says what for, and is empty if there is nothing to do.
	Reason string
}

// Name returns the name of the member or host that the action applies to.
func (a Action) Name() string { return cmp.Or(a.Host.Name, a.Member.Name) }

// Decide returns the next action: that of the first rule which has one.
func Decide(p Policy, c Cluster) Action {
	rules := []func(Cluster) Action{p.fill, p.replace, p.transfer}
	if p.Manage {
		rules = []func(Cluster) Action{p.readmit, p.shrink, p.fill, p.replace, p.prune, p.admit, p.spread, p.transfer}
	}

	var waiting Action
	for _, rule := range rules {
		switch a := rule(c); {
		case a.Kind == Wait:
			waiting.Reason = cmp.Or(waiting.Reason, a.Reason)
		case c.SinceChange < p.Cooldown:
			return Action{Reason: Pausing}
		default:
			return a
		}
	}

	if missing := c.Size - c.VoterCount(); p.Manage && waiting.Reason == "" && missing > 0 {
		waiting = wait("waiting for more hosts: %d of %d voters", c.VoterCount(), c.Size)
	}
	if c.DiscoveryError != "" && !c.LookupPending && !strings.Contains(waiting.Reason, c.DiscoveryError) {
		waiting.Reason = strings.TrimPrefix(waiting.Reason+"; discovery fails: "+c.DiscoveryError, "; ")
	}
	return waiting
}

func wait(format string, args ...any) Action { return Action{Reason: fmt.Sprintf(format, args...)} }

// remove removes a member that is not connected, or a learner, unless too few voters are ready.
func remove(c Cluster, m Member, reason string) Action {
	if m.Role == Voter && !c.readyQuorum(len(c.withRole(Voter))) {
		return wait("cannot remove %s until a quorum of the voters has caught up", m.Name)
	}
	return Action{Kind: Remove, Member: m, Reason: reason}
}

// readmit removes a member whose address now belongs to a host without data. The host then joins
// like any other.
func (p Policy) readmit(c Cluster) Action {
	for _, h := range c.Hosts {
		i := slices.IndexFunc(c.Members, func(m Member) bool { return m.ID == h.Replaces })
		if i >= 0 && h.Listed && absent(c.Members[i], 0) {
			return remove(c, c.Members[i], "its host has returned with an empty data directory")
		}
	}
	return Action{}
}

// shrink removes a voter while there are too many. A dead one goes first. Otherwise all must be
// stable, so that the removal costs no more fault tolerance than the lower size requires.
func (p Policy) shrink(c Cluster) Action {
	voters := c.withRole(Voter)
	if len(voters) <= c.Size {
		return Action{}
	}

	reason := fmt.Sprintf("the cluster has %d voters, and the target size is %d", len(voters), c.Size)
	if i := slices.IndexFunc(voters, func(m Member) bool { return absent(m, p.DepartedAfter) }); i >= 0 {
		return remove(c, voters[i], reason)
	}
	if c.LookupPending {
		return wait("waiting for discovery before removing a voter: %s", reason)
	}

	// Prefer a voter that has left discovery, then one in the most crowded zone, then the lowest priority.
	// The order does not depend on who leads, because a leader hands over before it is removed.
	surplus := slices.MinFunc(voters, func(a, b Member) int {
		return cmp.Or(trueFirst(a.Unlisted > 0, b.Unlisted > 0), cmp.Compare(c.votersInZone(b.Zone), c.votersInZone(a.Zone)),
			cmp.Compare(a.Priority, b.Priority), CompareNames(b.Name, a.Name), cmp.Compare(a.ID, b.ID))
	})
	if i := slices.IndexFunc(voters, func(m Member) bool { return m.ID != surplus.ID && !p.stable(m) }); i >= 0 {
		return wait("waiting for %s to be stable before removing a voter: %s", voters[i].Name, reason)
	}
	return Action{Kind: Remove, Member: surplus, Reason: reason}
}

// bestReplacement returns the stable learner that would make the best voter.
func (p Policy) bestReplacement(c Cluster) (best Member, found bool) {
	learners := filter(c.withRole(Learner), p.stable)
	if len(learners) == 0 {
		return best, false
	}

	// Prefer a learner that is in discovery, then one in the least crowded zone, then the highest priority.
	return slices.MinFunc(learners, func(a, b Member) int {
		return cmp.Or(trueFirst(a.Unlisted == 0, b.Unlisted == 0), cmp.Compare(c.votersInZone(a.Zone), c.votersInZone(b.Zone)),
			cmp.Compare(b.Priority, a.Priority), CompareNames(a.Name, b.Name))
	}), true
}

// fill promotes a learner while there are too few voters.
func (p Policy) fill(c Cluster) Action {
	voters := len(c.withRole(Voter))
	learners := c.withRole(Learner)
	if c.VoterCount() >= c.Size || len(learners) == 0 {
		return Action{}
	}

	best, found := p.bestReplacement(c)
	switch {
	case !found:
		return wait("waiting for %s to catch up and be stable", learners[0].Name)
	case voters > 1 && !c.readyQuorum(voters+1):
		return wait("cannot promote %s until more voters are healthy, because the quorum would depend on it", best.Name)
	}
	return Action{Kind: Promote, Member: best, Reason: fmt.Sprintf("the cluster has %d of %d voters", c.VoterCount(), c.Size)}
}

// replace removes a dead voter if a learner can take its place. fill then promotes that learner,
// under this leader or the next.
func (p Policy) replace(c Cluster) Action {
	replaceable := func(m Member) bool { return m.Role == Voter || (m.Role == Pending && p.Manage) }
	down := filter(c.Members, func(m Member) bool { return !m.Connected && replaceable(m) })
	if len(down) == 0 || p.DeadAfter == 0 {
		return Action{}
	}

	// Consider a dead member first, then the one that has been down longest.
	m := slices.MinFunc(down, func(a, b Member) int { return cmp.Or(trueFirst(p.dead(a), p.dead(b)), cmp.Compare(b.Down, a.Down)) })
	best, found := p.bestReplacement(c)
	switch learners := filter(c.withRole(Learner), func(m Member) bool { return m.Connected || !m.Started }); {
	case m.Witness != "":
		return wait("the leader cannot reach %s, but %s", m.Name, m.Witness)
	case !found && len(learners) > 0:
		return wait("%s is down; waiting for %s to catch up and be stable", m.Name, learners[0].Name)
	case !found:
		return wait("%s is down, and there is no standby to replace it", m.Name)
	case !p.dead(m):
		return wait("%s is down; %s replaces it unless it returns within %s", m.Name, best.Name, p.DeadAfter)
	}
	return remove(c, m, fmt.Sprintf("it is dead, and %s is ready to replace it", best.Name))
}

// prune removes a member that is dead and has left discovery. An operator may have added a member
// that is not in discovery yet, so one without a vote must have started, or be this leader's addition.
func (p Policy) prune(c Cluster) Action {
	for _, m := range c.Members {
		mayPrune := m.Started || m.Added || m.Role == Voter
		if mayPrune && p.departed(m, p.DeadAfter) {
			return remove(c, m, "it is dead and has left discovery")
		}
	}
	return Action{}
}

// mayJoinNow is false for a removed host that may be about to be stopped. A scale-down lowers the target size only
// after each removal, and may restart the other members, so a voter may be missing only briefly.
func (p Policy) mayJoinNow(c Cluster, h Host) bool {
	if !h.Removed || c.SinceChange >= p.RejoinDelay {
		return true
	}
	present := filter(c.withRole(Voter, Pending), func(m Member) bool { return m.Connected || m.Down < p.Grace })
	sizeMayFall := c.Manual && c.SinceChange < p.Grace
	hasToken := h.ID != 0
	return len(present) < c.Size && (hasToken || !sizeMayFall)
}

// admit adds the best waiting host as a learner. At the limit of learners, it removes a learner that is
// dead or stuck, or that cannot spread the zones while the host can.
func (p Policy) admit(c Cluster) Action {
	hosts := filter(c.Hosts, func(h Host) bool { return h.Listed && h.Replaces == 0 && p.mayJoinNow(c, h) })
	if len(hosts) == 0 {
		if i := slices.IndexFunc(c.Hosts, func(h Host) bool { return !h.Listed }); i >= 0 {
			h := c.Hosts[i]
			return wait("%s asks to join, but %s", h.Name, cmp.Or(h.Refusal, c.DiscoveryError, "the leader's discovery does not list "+h.Key()))
		}
		return Action{}
	}

	// Prefer the host with the fewest recent additions, then one in the least crowded zone.
	best := slices.MinFunc(hosts, func(a, b Host) int {
		return cmp.Or(cmp.Compare(a.Additions, b.Additions), cmp.Compare(c.votersInZone(a.Zone), c.votersInZone(b.Zone)), CompareNames(a.Name, b.Name))
	})
	next := Action{Kind: Add, Host: best, Reason: "it is in discovery and has proved its identity"}

	if learners := c.withRole(Learner); len(learners) >= p.MaxLearners {
		dead := slices.IndexFunc(learners, p.dead)
		stuck := slices.IndexFunc(learners, p.stuck)
		useful := slices.ContainsFunc(learners, func(m Member) bool { return !p.stable(m) || c.balancesZones(m.Zone) })
		switch {
		case dead >= 0:
			next = remove(c, learners[dead], fmt.Sprintf("it is dead, and %s is waiting to join", best.Name))
		case stuck >= 0:
			next = remove(c, learners[stuck], fmt.Sprintf("it does not catch up or its disk is full, and %s is waiting to join", best.Name))
		case !useful && len(learners) > 0 && p.improvesSpread(c, best.Zone):
			next = remove(c, learners[0], fmt.Sprintf("%s spreads the zones better", best.Name))
		default:
			return Action{}
		}
	}

	if c.Additions >= MaxAdditions {
		return wait("%s must wait: the limit is %d additions in %s", best.Name, MaxAdditions, AdditionWindow)
	}
	return next
}

// steady reports whether the cluster has its target size, and all voters are stable.
func (p Policy) steady(c Cluster) bool {
	return c.VoterCount() == c.Size && len(filter(c.withRole(Voter), p.stable)) == c.Size
}

// improvesSpread reports whether the cluster is steady, and a voter in zone would even out the zones.
func (p Policy) improvesSpread(c Cluster, zone string) bool {
	return p.steady(c) && c.balancesZones(zone)
}

// spread promotes a learner beyond the target size if it relieves the zone with the most voters.
// shrink then removes a voter of that zone.
func (p Policy) spread(c Cluster) Action {
	if best, found := p.bestReplacement(c); found && best.Unlisted == 0 && p.improvesSpread(c, best.Zone) {
		return Action{Kind: Promote, Member: best, Reason: "it spreads the voters over more zones"}
	}
	return Action{}
}

// maxDoublings bounds how often Policy.TransferDelay doubles.
const maxDoublings = 6

// transfer moves leadership to the voter with the highest priority, if that is above the leader's.
// A member that keeps losing leadership waits longer each time.
func (p Policy) transfer(c Cluster) Action {
	voters := c.withRole(Voter)
	i := slices.IndexFunc(voters, func(m Member) bool { return m.ID == c.Leader })
	if i < 0 {
		return Action{}
	}

	preferred := filter(voters, func(m Member) bool {
		return m.Priority > voters[i].Priority && m.Ready && m.Stable >= p.TransferDelay<<min(m.Terms, maxDoublings)
	})
	if len(preferred) == 0 {
		return Action{}
	}

	best := slices.MaxFunc(preferred, func(a, b Member) int { return cmp.Compare(a.Priority, b.Priority) })
	return Action{Kind: Transfer, Member: best, Reason: fmt.Sprintf("its leader priority is %d, and the leader's is %d", best.Priority, voters[i].Priority)}
}
