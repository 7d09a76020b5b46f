package autopilot_test

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/autopilot"
	"github.com/conclave-kv/conclave/internal/autopilot/formation"
)

const requestLifetime = 10 * time.Second

// cluster is the replicated state, and the leadership.
type cluster struct {
	plan      formation.Plan // nil until the first founder starts
	seats     []*seat
	addresses set
	former    set // the addresses of removed members
	size      int
	// index counts the changes of the membership.
	index, lastID uint64

	term       uint64
	leader     *host
	lastAction time.Duration
	waiting    string
}

// seat is an entry of the membership.
type seat struct {
	id   uint64
	host *host
	role autopilot.Role
	// claimed: a data directory has taken the ID. started: it has published its name. lost: its data is gone.
	claimed, started, lost bool
	// When the current leader last found it unhealthy, connected, and not credibly missing from discovery.
	lastUnhealthy, lastConnected, lastListed time.Duration
}

func (s *seat) running() bool { return s.host.process != nil && s.host.id == s.id }

// request is a host's request to join.
type request struct {
	at      time.Duration
	refused uint64
	// replaces had the host's address when the request arrived.
	replaces *seat
}

func (w *world) addSeat(h *host, id uint64, role autopilot.Role) *seat {
	h.seat = &seat{id: id, host: h, role: role, lastUnhealthy: w.now, lastConnected: w.now, lastListed: w.now}
	w.seats = append(w.seats, h.seat)
	w.addresses |= h.bit()
	return h.seat
}

func (w *world) with(role autopilot.Role) []*seat {
	return slices.DeleteFunc(slices.Clone(w.seats), func(s *seat) bool { return s.role != role })
}

// margin returns how many of the voters that are up may fail. It is negative without a quorum.
func (w *world) margin(up func(*seat) bool) int {
	voters := 0
	n := 0
	for _, s := range w.seats {
		if s.role == autopilot.Voter {
			if voters++; up(s) {
				n++
			}
		}
	}
	return n - (voters/2 + 1)
}

func (w *world) connected(h *host, s *seat) bool {
	return s.running() && w.dials(h, s.host) && w.dials(s.host, h)
}

func (w *world) healthy(s *seat) bool { return w.connected(w.leader, s) && w.now >= s.host.slowUntil }

// witnessed reports whether a member that the leader can ask is connected to s.
func (w *world) witnessed(s *seat) bool {
	return slices.ContainsFunc(w.seats, func(o *seat) bool {
		return o != s && o.started && w.connected(w.leader, o) && w.connected(o.host, s)
	})
}

func (w *world) canLead(h *host) bool {
	s := h.seat
	return s != nil && s.running() && s.role == autopilot.Voter && w.margin(func(o *seat) bool { return w.connected(h, o) }) >= 0
}

func (w *world) elect(h *host) {
	w.leader = h
	w.term++
	w.logf("%s leads term %d", h.name, w.term)
	for _, s := range w.seats {
		s.lastUnhealthy = w.now
		s.lastConnected = w.now
		s.lastListed = w.now
	}
}

// stepRaft elects leaders. One that has lost its quorum may not notice for a while.
func (w *world) stepRaft() {
	if l := w.leader; l != nil {
		stopped := l.seat == nil || !l.seat.running()
		stepsDown := !stopped && !w.canLead(l) && w.oneIn(2)
		if stopped || stepsDown {
			w.leader = nil
		}
	}
	if w.leader == nil && w.plan != nil {
		if h := pick(w, w.seats...).host; w.canLead(h) {
			w.elect(h)
		}
	}
	for _, s := range w.seats {
		s.started = s.started || (w.leader != nil && w.connected(w.leader, s) && !w.unlucky(2))
	}
}

// request passes a candidate's request to join to a member.
func (w *world) request(member, h *host) {
	member.requests[h.index] = request{w.now, h.refused, h.seat}
	member.standbys |= h.bit()
	if s := h.seat; s != nil && !s.started && s.id != h.refused {
		member.standbys &^= h.bit()
	}
}

// forgetObsolete drops the join request of h if it has expired, or if the member at its address is new or connected.
func (w *world) forgetObsolete(member, h *host) {
	r := member.requests[h.index]
	s := h.seat
	addressInUse := s != nil && (s != r.replaces || w.connected(member, s))
	if w.now-r.at > requestLifetime || addressInUse {
		member.standbys &^= h.bit()
	}
}

func (w *world) stepMember(h *host) {
	// A removed member can learn of its removal from any member that it reaches, and then becomes a candidate.
	if h.seat == nil || h.seat.id != h.id {
		if slices.ContainsFunc(w.seats, func(s *seat) bool { return w.connected(h, s) }) && w.oneIn(2) {
			h.id = 0
			h.removed = true
			w.start(h)
		}
		return
	}

	for _, standby := range w.hosts {
		if h.standbys.has(standby) {
			w.forgetObsolete(h, standby)
		}
	}

	if l := w.leader; l != nil && l.seat != nil && w.connected(h, l.seat) {
		h.history.Follow(w.clock(), w.term, l.id)
	}
	if h == w.leader {
		w.reconcile(h)
	}
}

// reconcile runs one autopilot pass: it observes, decides, checks the decision, and acts.
func (w *world) reconcile(leader *host) {
	discovered := w.discover(leader)
	w.track(discovered)
	c := w.observe(leader, discovered)
	leader.history.Update(w.clock(), w.policy, w.index, &c)

	a := autopilot.Decide(w.policy, c)
	if a.Kind == autopilot.Wait {
		if a.Reason != w.waiting {
			w.waiting = a.Reason
			w.logf("waiting: %s", a.Reason)
			w.countWaiting(a.Reason)
		}
		return
	}

	w.logf("%s %s: %s", a.Kind, a.Name(), a.Reason)
	subject := w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.name == a.Name() })]
	w.checkAction(a.Kind, subject, discovered)
	w.lastAction = w.now

	if w.unlucky(6) {
		w.count("crash between observation and action")
		if w.crash(pick(w, subject, pick(w, w.seats...).host)); leader.process == nil {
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

func (w *world) countWaiting(reason string) {
	switch {
	case strings.HasPrefix(reason, "cannot promote"):
		w.count("promote refused for the quorum")
	case strings.HasPrefix(reason, "the leader cannot reach"):
		w.count("kept by a witness")
	case strings.Contains(reason, "the limit is"):
		w.count("rate limit reached")
	}
}

func (w *world) observe(leader *host, discovered answer) autopilot.Cluster {
	c := autopilot.Cluster{Leader: leader.id, Size: w.size, Members: make([]autopilot.Member, len(w.seats))}
	if discovered.failed {
		c.Discovery = "discovery has no answer"
		c.Looking = w.oneIn(4)
	}

	for i, s := range w.seats {
		m := autopilot.Member{ID: s.id, Name: s.host.name, Started: s.started, Role: s.role, Listed: discovered.listed.has(s.host)}
		if m.Connected = w.connected(leader, s); m.Connected {
			m.Zone = s.host.zone
			m.Priority = s.host.priority
			m.Ready = w.healthy(s)
		} else if w.witnessed(s) {
			m.Witness = "another member is connected to it"
		}
		c.Members[i] = m
	}

	for _, h := range w.hosts {
		if leader.standbys.has(h) {
			standby := autopilot.Host{Name: h.name, PeerURLs: h.urls, Zone: h.zone, Refused: leader.requests[h.index].refused, Listed: discovered.listed.has(h)}
			if standby.Removed = w.former.has(h); h.seat != nil {
				standby.Replaces = h.seat.id
			}
			c.Hosts = append(c.Hosts, standby)
		}
	}
	return c
}

// act reports whether the leader learns that the action has succeeded.
func (w *world) act(kind autopilot.Kind, subject *host) bool {
	switch {
	case kind == autopilot.Transfer && (!w.canLead(subject) || w.unlucky(5)):
		w.count("transfer failed")
		return false
	case kind == autopilot.Transfer:
		w.elect(subject)
		return true
	case !w.canLead(w.leader) || w.unlucky(20):
		w.count("unknown outcome")
		if w.oneIn(2) {
			w.change(kind, subject)
		}
		return false
	case kind == autopilot.Remove && subject == w.leader:
		w.count("remove the leader")
		for _, s := range w.seats {
			if s.host != subject && w.canLead(s.host) {
				w.elect(s.host) // the next leader decides again
				return false
			}
		}
	}

	w.change(kind, subject)
	return true
}

func (w *world) change(kind autopilot.Kind, h *host) {
	w.index++
	switch kind {
	case autopilot.Add:
		w.lastID++
		w.addSeat(h, w.lastID, autopilot.Learner)
	case autopilot.Promote:
		h.seat.role = autopilot.Voter
	default:
		w.seats = slices.DeleteFunc(w.seats, func(s *seat) bool { return s.host == h })
		h.seat = nil
		w.addresses &^= h.bit()
		w.former |= h.bit()
	}
}
