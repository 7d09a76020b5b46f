package autopilot

import (
	"slices"
	"time"
)

// History measures how long the conditions in a Cluster have lasted. Only time in which the leader of
// one term has observed them counts. The zero value is ready to use.
type History struct {
	term, membership uint64
	last             time.Time
	sinceChange      time.Duration
	members          map[uint64]Member // of the last update
	terms            []event[uint64]
	additions        []event[string]
	added            uint64 // the ID of the last addition
	acted            bool   // an action has changed the membership since the last update
	manual           bool   // see Cluster.Manual
}

// An event concerns a member or a host.
type event[T comparable] struct {
	subject T
	at      time.Time
}

func expire[T comparable](events []event[T], before time.Time) []event[T] {
	return slices.DeleteFunc(events, func(e event[T]) bool { return e.at.Before(before) })
}

func count[T comparable](events []event[T], of T) int {
	return len(filter(events, func(e event[T]) bool { return e.subject == of }))
}

// ObserveLeader records the leader of a term. Every member calls it at each tick.
func (h *History) ObserveLeader(now time.Time, term, leader uint64) {
	h.terms = expire(h.terms, now.Add(-termWindow))
	h.additions = expire(h.additions, now.Add(-AdditionWindow))
	if leader != 0 && term != h.term {
		h.term = term
		h.last = now
		h.sinceChange = 0
		h.members = nil
		h.terms = append(h.terms, event[uint64]{leader, now})
	}
}

// Update completes an observation of the leader. membership is the log index of the membership.
func (h *History) Update(now time.Time, p Policy, membership uint64, c *Cluster) {
	// A process that was suspended finds all connections lost, so a long gap counts as a short one.
	elapsed := min(now.Sub(h.last), 2*p.Tick)
	h.sinceChange += elapsed
	if membership != h.membership {
		h.sinceChange = 0
		h.manual = !h.acted
	}
	h.acted = false
	c.Manual = h.manual

	// A discovery result without any connected member may be for another cluster, or be incomplete.
	credible := c.DiscoveryError == "" && slices.ContainsFunc(c.Members, func(m Member) bool { return m.Listed && m.Connected })
	previous := h.members
	h.last = now
	h.membership = membership
	h.members = make(map[uint64]Member, len(c.Members))

	for i := range c.Members {
		m := &c.Members[i]
		old := previous[m.ID]
		// lasted extends the duration of a condition that still holds, and otherwise resets it.
		lasted := func(holds bool, d time.Duration) time.Duration {
			if !holds {
				return 0
			}
			return d + elapsed
		}

		m.Stable = lasted(m.Ready, old.Stable)
		m.Unready = lasted(!m.Ready, old.Unready)
		m.Up = lasted(m.Connected, old.Up)
		m.Unlisted = lasted(credible && !m.Listed, old.Unlisted)
		m.Terms = count(h.terms, m.ID)
		m.Added = old.Added || m.ID == h.added

		switch {
		case !m.Connected:
			m.Down = old.Down + elapsed
		case p.recovered(*m):
			m.Down = 0
		default:
			m.Down = old.Down
		}
		h.members[m.ID] = *m
	}

	for i := range c.Hosts {
		c.Hosts[i].Additions = count(h.additions, c.Hosts[i].Key())
	}
	c.SinceChange = h.sinceChange
	c.Additions = len(h.additions)
}

// Record notes that the leader has attempted an action, and whether it succeeded.
func (h *History) Record(now time.Time, a Action, succeeded bool) {
	h.sinceChange = 0
	h.acted = succeeded && a.Kind != Transfer
	switch {
	case a.Kind == Add && succeeded:
		h.additions = append(h.additions, event[string]{a.Host.Key(), now})
		h.added = a.Member.ID
	case a.Kind == Transfer && !succeeded: // writes wait during each attempt
		h.terms = append(h.terms, event[uint64]{a.Member.ID, now})
		delete(h.members, a.Member.ID)
	}
}
