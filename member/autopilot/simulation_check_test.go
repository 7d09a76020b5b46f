package autopilot_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/member/autopilot"
)

// This file checks the safety and liveness invariants of the simulation against its true state.

// ticketKey is the comparable identity of a formation.Ticket, with which a host consents to one bootstrap plan.
type ticketKey struct {
	instance string
	round    uint64
}

func keyOf(t formation.Ticket) ticketKey { return ticketKey{t.Instance, t.Round} }

// hasAllConsents reports whether all tickets of a plan have consented to it.
func (w *simulation) hasAllConsents(plan formation.Plan) bool {
	return !slices.ContainsFunc(plan, func(t formation.Ticket) bool { return !w.consents[keyOf(t)].Equal(plan) })
}

// checkDecision checks the two invariants that prevent a split brain at bootstrap: a ticket consents to at
// most one plan, and an abandoned plan never gets the consent of all its hosts.
func (w *simulation) checkDecision(h *host, d formation.Decision) {
	v := h.round.view
	outdated := func(s formation.Status) bool {
		current := w.hostOf(s.Ticket)
		return current.process == nil || current.status.Consented != s.Consented || !current.status.Plan.Equal(s.Plan)
	}
	if slices.ContainsFunc(v.Hosts, outdated) {
		w.count("decision on an outdated status")
	}

	switch key := keyOf(h.record.Ticket); d.Action {
	case formation.Consent:
		w.count("consent")
		w.logf("%s consents to %v", h.name, d.Plan)
		if old, used := w.consents[key]; used && !old.Equal(d.Plan) {
			w.failf("%s consents to two plans with one ticket", h.name)
		}
		peerKnowsCluster := slices.ContainsFunc(v.Hosts, func(s formation.Status) bool { return s.Phase != formation.Blank })
		if len(v.Unknown) > 0 || len(v.Unreachable) > w.founders/2 || peerKnowsCluster {
			w.failf("%s consents although its peers may already have formed a cluster", h.name)
		}

		if len(v.Unreachable) > 0 {
			w.count("forming despite silent hosts")
		}
		for _, otherPlan := range w.consents {
			if !otherPlan.Equal(d.Plan) {
				w.count("consent to a competing plan")
				break
			}
		}
		w.consents[key] = d.Plan
	case formation.Release:
		w.count("release")
		w.logf("%s gives up its plan: %s", h.name, d.Reason)
		w.released = append(w.released, h.record.Consent)
	default:
		if !h.existing && h.record.Consent == nil {
			w.count("blank host beside a cluster")
		}
	}

	if slices.ContainsFunc(w.released, w.hasAllConsents) {
		w.failf("an abandoned plan has the consent of all its hosts")
	}
}

// checkBootstrap checks that only one cluster forms, and only with the consent of all initial members.
func (w *simulation) checkBootstrap(h *host, plan formation.Plan) {
	switch {
	case w.plan != nil && !w.plan.Equal(plan):
		w.failf("two clusters: %v and %v", w.plan, plan)
	case len(plan) != w.founders || !w.hasAllConsents(plan):
		w.failf("%s forms a cluster without the consent of %d hosts: %v", h.name, w.founders, plan)
	}
}

// updateTimestamps records when each member was last unhealthy, disconnected and listed in discovery. A discovery
// result is credible only if it lists at least one connected member.
func (w *simulation) updateTimestamps(discovered discoveryResult) {
	credible := slices.ContainsFunc(w.members, func(s *simMember) bool { return discovered.listed.contains(s.host) && w.connected(w.leader, s) })
	for _, s := range w.members {
		if !w.healthy(s) {
			s.lastUnhealthy = w.now
		}
		if !w.connected(w.leader, s) {
			s.lastDisconnected = w.now
			s.down += w.now - s.lastObserved
		}
		if w.healthy(s) || w.now-s.lastDisconnected >= w.policy.DeadAfter {
			s.down = 0
		}
		s.lastObserved = w.now

		if !credible || discovered.listed.contains(s.host) {
			s.lastListed = w.now
		}
		if !credible && s.down == w.policy.DeadAfter+w.policy.Cooldown {
			w.count("kept despite useless discovery")
		}
	}
}

func (w *simulation) healthyFor(s *simMember, d time.Duration) bool {
	return w.now-s.lastUnhealthy >= d
}

// checkAction checks an action that the leader is about to take.
func (w *simulation) checkAction(kind autopilot.Kind, h *host, discovered discoveryResult) {
	if since := w.now - w.lastAction; since < w.policy.Cooldown {
		w.failf("%s only %s after the last action", kind, since)
	}

	switch s := h.member; kind {
	case autopilot.Add:
		w.count("add")
		if past := w.leader.additions; len(past) >= autopilot.MaxAdditions && w.now-past[len(past)-autopilot.MaxAdditions] < autopilot.AdditionWindow {
			w.failf("adding %s exceeds the rate limit", h.name)
		}
		switch {
		case s != nil:
			w.failf("added %s, which is already a member", h.name)
		case !discovered.listed.contains(h):
			w.failf("added %s, which is not in discovery", h.name)
		case len(w.withRole(autopilot.Learner)) >= w.policy.MaxLearners:
			w.failf("adding %s exceeds the learner limit", h.name)
		}
	case autopilot.Promote:
		w.checkPromotion(s)
		w.checkQuorum(s)
	case autopilot.Remove:
		w.count("remove " + w.checkRemoval(s, discovered))
		if s.role == autopilot.Voter {
			w.checkQuorum(s)
		}
	default:
		w.count("transfer")
		if s.role != autopilot.Voter || h.priority <= w.leader.priority || !w.healthyFor(s, w.policy.TransferDelay) {
			w.failf("%s is not a voter with a higher priority that has been healthy for %s", h.name, w.policy.TransferDelay)
		}
	}
}

func (w *simulation) checkPromotion(s *simMember) {
	switch voters := w.withRole(autopilot.Voter); {
	case s.role != autopilot.Learner || !w.healthyFor(s, w.policy.StabilizationTime):
		w.failf("%s is not a learner that has been healthy for %s", s.host.name, w.policy.StabilizationTime)
	case len(voters) < w.size:
		w.count("promote to fill")
	case len(voters) == w.size && w.balancesZones(s.host) && !slices.ContainsFunc(voters, func(v *simMember) bool { return !w.healthy(v) }):
		w.count("promote to spread")
	default:
		w.failf("%s was promoted with %d voters and a target size of %d", s.host.name, len(voters), w.size)
	}
}

// balancesZones reports whether promoting h would even out the zones: all zones are known, and that of h
// has at least two voters fewer than the largest.
func (w *simulation) balancesZones(h *host) bool {
	voters := map[string]int{}
	largestZone := 0
	for _, s := range w.withRole(autopilot.Voter) {
		voters[s.host.zone]++
		largestZone = max(largestZone, voters[s.host.zone])
	}
	return h.zone != "" && voters[""] == 0 && voters[h.zone]+2 <= largestZone
}

// checkRemoval returns the reason that justifies removing s, and fails the test if there is none. A failed
// or empty discovery result, or one without any connected member, never justifies a removal.
func (w *simulation) checkRemoval(s *simMember, discovered discoveryResult) string {
	p := w.policy
	voter := s.role == autopilot.Voter
	listedStandbys := w.leader.standbys & discovered.listed
	waiting := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return !listedStandbys.contains(h) })

	// A waiting host can replace a learner, but only a stable learner can replace a voter.
	replaceable := len(waiting) > 0
	if voter {
		replaceable = slices.ContainsFunc(w.withRole(autopilot.Learner), func(l *simMember) bool { return w.healthyFor(l, p.StabilizationTime) })
	}
	down := s.down
	unlisted := w.now - s.lastListed

	switch reachable := w.connected(w.leader, s) || w.seenByPeer(s); {
	case voter && len(w.withRole(autopilot.Voter)) > w.size:
		return "to shrink"
	case reachable && !voter && slices.ContainsFunc(waiting, w.balancesZones) && !w.balancesZones(s.host):
		return "a learner to spread"
	case reachable:
		w.failf("%s is removed although it is running and reachable", s.host.name)
	case s.dataLost && discovered.listed.contains(s.host):
		return "a wiped member"
	case replaceable && down >= p.DeadAfter:
		return "a dead member"
	case replaceable && min(down, unlisted) >= p.DepartedAfter:
		return "a departed member"
	case min(down, unlisted) >= p.DeadAfter:
		return "without a substitute"
	}

	w.failf("%s is removed after %s down and %s missing from discovery; replaceable: %t", s.host.name, down, unlisted, replaceable)
	return ""
}

// checkQuorum checks that promoting or removing s is safe. A voter is up if it is running,
// and connected to the leader.
//
// If any one host crashes between the observation and the change, the change must not cause the loss of
// quorum. Two steps cannot have that property, because two voters tolerate no failure: from one voter
// to two, and from three that are up to two. The second is only allowed if the target size is below three.
func (w *simulation) checkQuorum(s *simMember) {
	// marginAfter returns the failure tolerance with the vote of s toggled.
	marginAfter := func(up func(*simMember) bool) int {
		old := s.role
		defer func() { s.role = old }()
		s.role = autopilot.Voter
		if old == autopilot.Voter {
			s.role = autopilot.Learner
		}
		return w.failureTolerance(up)
	}

	up := func(o *simMember) bool { return w.connected(w.leader, o) }
	voters := len(w.withRole(autopilot.Voter))
	if voters > 1 && marginAfter(w.healthy) < 0 {
		w.failf("no healthy quorum after promoting or removing %s", s.host.name)
	}
	if current, next := w.failureTolerance(up), marginAfter(up); next < min(current, (w.size-1)/2) {
		w.failf("promoting or removing %s lowers the failure tolerance from %d to %d, and the target size is %d", s.host.name, current, next, w.size)
	}

	for _, victim := range w.members {
		survives := func(o *simMember) bool { return o != victim && up(o) }
		switch {
		case w.failureTolerance(survives) < 0 || marginAfter(survives) >= 0:
			continue
		case voters == 1 && s.role == autopilot.Learner:
			w.count("inherent risk: 1 to 2 voters")
		case voters == 3 && s.role == autopilot.Voter && w.size < 3:
			w.count("inherent risk: 3 to 2 voters")
		default:
			w.failf("promoting or removing %s loses the quorum if %s crashes", s.host.name, victim.host.name)
		}
		return
	}
}

// checkRestarts checks, in a converged cluster with a standby, that a voter may take long to start, and that it
// is replaced if it then crashes in a loop.
func (w *simulation) checkRestarts() {
	followers := slices.DeleteFunc(w.withRole(autopilot.Voter), func(s *simMember) bool { return s.host == w.leader })
	if len(followers) < 2 || !slices.ContainsFunc(w.withRole(autopilot.Learner), w.healthy) {
		return
	}
	s := pick(w, followers...)
	h := s.host
	staysUntil := func(end time.Duration) bool {
		for w.now < end && h.member == s {
			w.tick(w.policy.Tick, func() {})
		}
		return h.member == s
	}

	h.process = nil
	h.downUntil = w.now + w.policy.DepartedAfter/2
	h.startTime = 2 * w.policy.DeadAfter
	if !staysUntil(h.downUntil + h.startTime) {
		w.failf("%s was removed while it was starting", h.name)
	}
	w.count("waited for a slow start")

	h.loopUntil = w.now + 2*w.policy.DeadAfter + restartDelay // it is down for over half of the time
	if staysUntil(h.loopUntil) {
		w.failf("%s crashes in a loop, and was not replaced; the leader is waiting for %q", h.name, w.waitReason)
	}
	w.count("replaced a crash loop")
}

// unrecoverableReason returns why the cluster cannot recover without an operator, or "" if it can.
func (w *simulation) unrecoverableReason() string {
	lost := func(t formation.Ticket) bool { return w.destroyed[t.Instance] }
	switch {
	case !w.allowUnrecoverable:
		return ""
	case w.plan != nil && w.failureTolerance(func(s *simMember) bool { return !s.dataLost }) < 0:
		return "faults destroyed the disks of a quorum"
	case w.term > 0 || w.now < w.healedAt+time.Minute:
		return "" // the cluster has formed, or still has time to form
	case slices.ContainsFunc(w.hosts, func(h *host) bool { return slices.ContainsFunc(w.load(h).Consent, lost) }):
		return "a founder lost its disk before the first election"
	}
	return ""
}

// notConvergedReason returns how the cluster differs from the desired state, or "" if it has converged.
func (w *simulation) notConvergedReason() string {
	if w.leader == nil || !w.canLead(w.leader) {
		return "there is no leader"
	}
	if voters := len(w.withRole(autopilot.Voter)); voters != w.size {
		return fmt.Sprintf("%d of %d voters", voters, w.size)
	}

	// The leader cannot know that the sender of a request has been terminated since, so it may still act on it.
	if i := slices.IndexFunc(w.hosts, func(h *host) bool { return h.terminated && w.leader.standbys.contains(h) }); i >= 0 {
		return "the request of " + w.hosts[i].name + " has not expired"
	}

	learners := 0
	for _, s := range w.members {
		voter := s.role == autopilot.Voter
		// Autopilot prunes a terminated learner only if it had started and has left discovery.
		prunable := s.started && !s.host.staysListed
		mayRemain := !voter && s.host.terminated && !prunable
		switch {
		case !s.running() && !mayRemain:
			return s.host.name + " is still a member"
		case voter && s.host.priority > w.leader.priority:
			return s.host.name + " should lead"
		case !voter && s.running():
			learners++
		}
	}

	living := w.liveHosts()
	for _, h := range living {
		voter := h.member != nil && h.member.role == autopilot.Voter
		if !voter && w.balancesZones(h) {
			return h.name + " would spread the zones"
		}
	}

	if want := min(w.policy.MaxLearners, len(living)-w.size); learners != want {
		return fmt.Sprintf("%d of %d learners", learners, want)
	}
	return ""
}
