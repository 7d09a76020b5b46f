package autopilot_test

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/member/autopilot"
)

const requestLifetime = 10 * time.Second

// cluster is the replicated state, and the leadership.
type cluster struct {
	plan         formation.Plan // nil until the first founder starts
	members      []*simMember
	addresses    hostSet
	removedAddrs hostSet // the addresses of removed members
	size         int
	// index counts the changes of the membership.
	index, lastID uint64

	term       uint64
	leader     *host
	lastAction time.Duration
	waitReason string
}

// simMember is an entry of the membership.
type simMember struct {
	id   uint64
	host *host
	role autopilot.Role
	// claimed: a data directory has taken the ID. started: it has published its name. lost: its data is gone.
	claimed, started, dataLost bool
	// When the current leader last found it unhealthy, disconnected, and not credibly missing from discovery.
	lastUnhealthy, lastDisconnected, lastListed time.Duration
	// down is its time without a connection since it was last healthy or stayed connected, up to lastObserved.
	down, lastObserved time.Duration
}

func (s *simMember) running() bool { return s.host.process != nil && s.host.id == s.id }

// request is a host's request to join.
type request struct {
	at      time.Duration
	refused uint64
	// replaces had the host's address when the request arrived.
	replaces *simMember
}

func (w *simulation) addMember(h *host, id uint64, role autopilot.Role) *simMember {
	h.member = &simMember{id: id, host: h, role: role, lastUnhealthy: w.now, lastDisconnected: w.now, lastListed: w.now, lastObserved: w.now}
	w.members = append(w.members, h.member)
	w.addresses |= h.bit()
	return h.member
}

func (w *simulation) withRole(role autopilot.Role) []*simMember {
	return slices.DeleteFunc(slices.Clone(w.members), func(s *simMember) bool { return s.role != role })
}

// failureTolerance returns how many of the voters that are up may fail. It is negative without a quorum.
func (w *simulation) failureTolerance(up func(*simMember) bool) int {
	voters := 0
	n := 0
	for _, s := range w.members {
		if s.role == autopilot.Voter {
			if voters++; up(s) {
				n++
			}
		}
	}
	return n - (voters/2 + 1)
}

func (w *simulation) connected(h *host, s *simMember) bool {
	return s.running() && w.canDial(h, s.host) && w.canDial(s.host, h)
}

func (w *simulation) healthy(s *simMember) bool {
	return w.connected(w.leader, s) && w.now >= s.host.slowUntil
}

// seenByPeer reports whether a member that the leader can ask is connected to s.
func (w *simulation) seenByPeer(s *simMember) bool {
	return slices.ContainsFunc(w.members, func(o *simMember) bool {
		return o != s && o.started && w.connected(w.leader, o) && w.connected(o.host, s)
	})
}

func (w *simulation) canLead(h *host) bool {
	s := h.member
	return s != nil && s.running() && s.role == autopilot.Voter && w.failureTolerance(func(o *simMember) bool { return w.connected(h, o) }) >= 0
}

func (w *simulation) elect(h *host) {
	w.leader = h
	w.term++
	w.logf("%s leads term %d", h.name, w.term)
	for _, s := range w.members {
		s.lastUnhealthy = w.now
		s.lastDisconnected = w.now
		s.lastObserved = w.now
		s.down = 0
		s.lastListed = w.now
	}
}

// stepRaft elects leaders. One that has lost its quorum may not notice for a while.
func (w *simulation) stepRaft() {
	if l := w.leader; l != nil {
		stopped := l.member == nil || !l.member.running()
		stepsDown := !stopped && !w.canLead(l) && w.oneIn(2)
		if stopped || stepsDown {
			w.leader = nil
		}
	}
	if w.leader == nil && w.plan != nil {
		if h := pick(w, w.members...).host; w.canLead(h) {
			w.elect(h)
		}
	}
	for _, s := range w.members {
		s.started = s.started || (w.leader != nil && w.connected(w.leader, s) && !w.faultOneIn(2))
	}
}

// request passes a candidate's request to join to a member.
func (w *simulation) request(member, h *host) {
	member.requests[h.index] = request{w.now, h.refused, h.member}
	member.standbys |= h.bit()
	if s := h.member; s != nil && !s.started && s.id != h.refused {
		member.standbys &^= h.bit()
	}
}

// forgetObsolete drops the join request of h if it has expired, or if the member at its address is new or connected.
func (w *simulation) forgetObsolete(member, h *host) {
	r := member.requests[h.index]
	s := h.member
	addressInUse := s != nil && (s != r.replaces || w.connected(member, s))
	if w.now-r.at > requestLifetime || addressInUse {
		member.standbys &^= h.bit()
	}
}

func (w *simulation) stepMember(h *host) {
	// A removed member can learn of its removal from any member that it reaches, and then becomes a candidate.
	if h.member == nil || h.member.id != h.id {
		if slices.ContainsFunc(w.members, func(s *simMember) bool { return w.connected(h, s) }) && w.oneIn(2) {
			h.id = 0
			h.removed = true
			w.start(h)
		}
		return
	}

	for _, standby := range w.hosts {
		if h.standbys.contains(standby) {
			w.forgetObsolete(h, standby)
		}
	}

	if l := w.leader; l != nil && l.member != nil && w.connected(h, l.member) {
		h.history.ObserveLeader(w.clock(), w.term, l.id)
	}
	if h == w.leader {
		w.reconcile(h)
	}
}

// reconcile runs one autopilot pass: it observes, decides, checks the decision, and acts.
func (w *simulation) reconcile(leader *host) {
	discovered := w.discover(leader)
	w.updateTimestamps(discovered)
	c := w.observe(leader, discovered)
	leader.history.Update(w.clock(), w.policy, w.index, &c)

	a := autopilot.Decide(w.policy, c)
	if a.Kind == autopilot.Wait {
		if a.Reason != w.waitReason {
			w.waitReason = a.Reason
			w.logf("waiting: %s", a.Reason)
			w.countWaiting(a.Reason)
		}
		return
	}

	w.logf("%s %s: %s", a.Kind, a.Name(), a.Reason)
	subject := w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.name == a.Name() })]
	w.checkAction(a.Kind, subject, discovered)
	w.lastAction = w.now

	if w.faultOneIn(6) {
		w.count("crash between observation and action")
		if w.crash(pick(w, subject, pick(w, w.members...).host)); leader.process == nil {
			if a.Kind != autopilot.Transfer && w.oneIn(2) { // the entry has reached other members
				w.change(a.Kind, subject)
			}
			return
		}
	}

	succeeded := w.act(a.Kind, subject)
	if leader.history.Record(w.clock(), a, succeeded); succeeded && a.Kind == autopilot.Add {
		leader.additions = append(leader.additions, w.now)
	}
}

func (w *simulation) countWaiting(reason string) {
	switch {
	case strings.HasPrefix(reason, "cannot promote"):
		w.count("promote refused for the quorum")
	case strings.HasPrefix(reason, "the leader cannot reach"):
		w.count("kept by a witness")
	case strings.Contains(reason, "the limit is"):
		w.count("rate limit reached")
	}
}

func (w *simulation) observe(leader *host, discovered discoveryResult) autopilot.Cluster {
	c := autopilot.Cluster{Leader: leader.id, Size: w.size, Members: make([]autopilot.Member, len(w.members))}
	if discovered.failed {
		c.DiscoveryError = "discovery has no answer"
		c.LookupPending = w.oneIn(4)
	}

	for i, s := range w.members {
		m := autopilot.Member{ID: s.id, Name: s.host.name, Started: s.started, Role: s.role, Listed: discovered.listed.contains(s.host)}
		if m.Connected = w.connected(leader, s); m.Connected {
			m.Zone = s.host.zone
			m.Priority = s.host.priority
			m.Ready = w.healthy(s)
		} else if w.seenByPeer(s) {
			m.Witness = "another member is connected to it"
		}
		c.Members[i] = m
	}

	for _, h := range w.hosts {
		if leader.standbys.contains(h) {
			standby := autopilot.Host{Name: h.name, PeerURLs: h.urls, Zone: h.zone, Refused: leader.requests[h.index].refused, Listed: discovered.listed.contains(h)}
			if standby.Removed = w.removedAddrs.contains(h); h.member != nil {
				standby.Replaces = h.member.id
			}
			c.Hosts = append(c.Hosts, standby)
		}
	}
	return c
}

// act reports whether the leader learns that the action has succeeded.
func (w *simulation) act(kind autopilot.Kind, subject *host) bool {
	switch {
	case kind == autopilot.Transfer && (!w.canLead(subject) || w.faultOneIn(5)):
		w.count("transfer failed")
		return false
	case kind == autopilot.Transfer:
		w.elect(subject)
		return true
	case !w.canLead(w.leader) || w.faultOneIn(20):
		w.count("unknown outcome")
		if w.oneIn(2) {
			w.change(kind, subject)
		}
		return false
	case kind == autopilot.Remove && subject == w.leader:
		w.count("remove the leader")
		for _, s := range w.members {
			if s.host != subject && w.canLead(s.host) {
				w.elect(s.host) // the next leader decides again
				return false
			}
		}
	}

	w.change(kind, subject)
	return true
}

func (w *simulation) change(kind autopilot.Kind, h *host) {
	w.index++
	switch kind {
	case autopilot.Add:
		w.lastID++
		w.addMember(h, w.lastID, autopilot.Learner)
	case autopilot.Promote:
		h.member.role = autopilot.Voter
	default:
		w.members = slices.DeleteFunc(w.members, func(s *simMember) bool { return s.host == h })
		h.member = nil
		w.addresses &^= h.bit()
		w.removedAddrs |= h.bit()
	}
}
