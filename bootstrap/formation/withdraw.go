package formation

import (
	"slices"
	"strings"
)

const (
	reasonChanged = "giving up an earlier attempt to form a cluster, because its hosts or its size have changed"
	reasonVoid    = "an earlier attempt to form a cluster has started no member; beginning a new attempt"
)

// A Withdrawal says that the tickets of an instance, up to a round, have never started a member and never will.
type Withdrawal struct {
	Instance string `json:"instance"`
	Round    uint64 `json:"round"`
}

// Withdrawing reports whether the host has withdrawn from its Plan, and waits for the plan's other hosts to do so.
func (s Status) Withdrawing() bool { return s.Phase == Joining && len(s.Plan) > 0 }

// Needs reports whether the host may need the status of another one to complete or give up a plan.
func (s Status) Needs(other Status) bool {
	return s.Consented || s.Withdrawing() || s.awaitedToWithdraw(other)
}

func (s Status) awaitedToWithdraw(by Status) bool {
	return by.Withdrawing() && by.Plan.Contains(s.Ticket)
}

func (s Status) withdrew(t Ticket) bool {
	return slices.ContainsFunc(s.Withdrawn, func(w Withdrawal) bool { return w.Instance == t.Instance && w.Round >= t.Round })
}

// holder returns the status of the host whose disk has or had the ticket t, at any address. It returns the
// zero value if that host has not responded.
func (p Plan) holder(t Ticket, hosts []Status) (former Status) {
	for _, h := range hosts {
		if h.Instance == t.Instance {
			return h
		}
		if p.instanceOf(h) == t.Instance {
			former = h
		}
	}
	return former
}

// instanceOf returns the host's latest instance in the plan, or "". A host answers only for that one, because
// a disk that was cloned from another host's also lists that host's ticket as withdrawn.
func (p Plan) instanceOf(h Status) string {
	planned := func(instance string) bool {
		return slices.ContainsFunc(p, func(t Ticket) bool { return t.Instance == instance })
	}
	if planned(h.Instance) {
		return h.Instance
	}
	for _, w := range slices.Backward(h.Withdrawn) {
		if planned(w.Instance) {
			return w.Instance
		}
	}
	return ""
}

// shouldWithdraw reports whether the host's plan is outdated, and all its hosts can still withdraw. If one of
// them cannot, it may need this host for a majority.
func shouldWithdraw(self Status, hosts []Status) bool {
	if !self.Revocable {
		return false
	}
	outdated := self.Size != 0 && self.Size != len(self.Plan)
	for _, t := range self.Plan {
		switch h := self.Plan.holder(t, hosts); {
		case t.equal(self.Ticket): // this host's own ticket
		case h.withdrew(t):
			outdated = true
		case !h.Revocable || !h.consentsTo(self.Plan):
			return false
		}
	}
	return outdated
}

// collectWithdrawals releases a host that has withdrawn, once its plan is void.
func collectWithdrawals(self Status, hosts []Status) Decision {
	all := append(slices.Clone(hosts), self)
	var missing []string
	for _, t := range self.Plan {
		switch h := self.Plan.holder(t, all); {
		case h.rulesOut(self.Plan, t):
			return Decision{Action: Release, Reason: reasonVoid}
		case !h.withdrew(t):
			missing = append(missing, t.Label())
		}
	}
	if len(missing) > 0 {
		return wait("an earlier attempt may have formed a cluster: not all of its hosts have confirmed that they never started; "+
			"missing the hosts that were %s", strings.Join(missing, " and "))
	}
	return Decision{Action: Release, Reason: reasonVoid}
}
