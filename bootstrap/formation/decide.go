package formation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Ticket is a host's right to consent to one plan.
type Ticket struct {
	// Instance is a random ID of the data directory, and Round counts the plans that it has given up.
	Instance string   `json:"instance"`
	Round    uint64   `json:"round"`
	Name     string   `json:"name"`
	PeerURLs []string `json:"peer_urls"`
}

func (t Ticket) equal(o Ticket) bool {
	return t.Instance == o.Instance && t.Round == o.Round && t.Name == o.Name && slices.Equal(t.PeerURLs, o.PeerURLs)
}

// URLs returns the peer URLs as a flag's value.
func (t Ticket) URLs() string { return strings.Join(t.PeerURLs, ",") }

// Label names the host in messages.
func (t Ticket) Label() string { return t.Name + " at " + t.URLs() }

// Plan is the founding members of a cluster, sorted by their peer URLs.
type Plan []Ticket

// Equal reports whether both plans have the same tickets.
func (p Plan) Equal(o Plan) bool { return slices.EqualFunc(p, o, Ticket.equal) }

// Contains reports whether the plan has the ticket.
func (p Plan) Contains(t Ticket) bool { return slices.ContainsFunc(p, t.equal) }

// Phase says whether a host can form a cluster.
type Phase string

// The phases.
const (
	Blank   Phase = "blank"
	Joining Phase = "joining" // it has no data, but knows that a cluster exists, or may exist
	Member  Phase = "member"  // it belongs to a cluster, which may not have formed yet
)

// Status is a host's answer to the others.
type Status struct {
	Ticket
	Phase Phase `json:"phase"`
	// Size is the number of founding members that it expects.
	Size int `json:"size,omitempty"`
	// Plan is its proposal, the plan that it has consented to, or, if it is Joining, Record.Abandoned.
	Plan      Plan `json:"plan,omitempty"`
	Consented bool `json:"consented,omitempty"`
	// Revocable and Withdrawn are as in Record.
	Revocable bool         `json:"revocable,omitempty"`
	Withdrawn []Withdrawal `json:"withdrawn,omitempty"`
	// Formed: its cluster is running, and is not waiting for the receiver as a founding member. It is not
	// sent. start.Decide leaves it false, because its own rules handle such a host first.
	Formed bool `json:"-"`
}

func (s Status) consentsTo(p Plan) bool { return s.Consented && s.Plan.Equal(p) }

// rulesOut reports whether the host has replaced its ticket t, or has used it for another plan than p.
// Then p has not formed a cluster, and never will.
func (s Status) rulesOut(p Plan, t Ticket) bool {
	usedElsewhere := s.Round == t.Round && s.Consented && !s.Plan.Equal(p)
	return s.Instance == t.Instance && (s.Round > t.Round || usedElsewhere)
}

// View is the result of asking every address in discovery and in the host's own plan.
type View struct {
	// Hosts have responded. The asking host is not among them, and no host appears twice.
	Hosts []Status
	// Unreachable addresses accept no connection. GraceExpired says that this has been so for a while.
	Unreachable  []string
	GraceExpired bool
	// Unknown addresses accept connections, but send no status. Each is followed by the error.
	Unknown []string
	// UnknownReason explains them to the operator, with the remedy. It is optional.
	UnknownReason string
}

// Action is the next step of a host.
type Action int

// The actions. Record.Apply must have stored them before the host publishes its status again.
const (
	Wait      Action = iota // propose Decision.Plan, and ask again
	Consent                 // consent to Decision.Plan
	Release                 // give up the plan, and take a new ticket
	Bootstrap               // start as a founding member of the plan
	Join                    // never form a cluster: join the one that exists
	Withdraw                // never start as a member of the plan, and only join until the plan is void
)

// Decision is the result of Decide.
type Decision struct {
	Action Action
	Plan   Plan
	Reason string // for Wait, Release and Withdraw
}

func wait(format string, args ...any) Decision { return Decision{Reason: fmt.Sprintf(format, args...)} }

// Decide returns the next action of a host without data.
func Decide(self Status, v View) Decision {
	switch {
	case slices.ContainsFunc(v.Hosts, func(h Status) bool { return h.Formed }):
		return Decision{Action: Join}
	case self.Withdrawing():
		return collectWithdrawals(self, v.Hosts)
	case self.Phase == Joining && len(v.Unknown) > 0:
		return Decision{Reason: unknownReason(v)}
	case self.Phase == Joining:
		return wait("no member of the existing cluster responds")
	case shouldWithdraw(self, v.Hosts):
		return Decision{Action: Withdraw, Reason: reasonChanged}
	case self.Consented:
		return collectConsents(self, v.Hosts)
	case slices.ContainsFunc(v.Hosts, self.awaitedToWithdraw): // without this host's consent, nobody has started
		return Decision{Action: Release, Reason: reasonChanged}
	}

	if reason := blockingReason(self, v); reason != "" {
		return Decision{Reason: reason}
	}

	var consentedElsewhere *Status
	for i, h := range v.Hosts {
		if h.Consented && h.Plan.Contains(self.Ticket) {
			return Decision{Action: Consent, Plan: h.Plan}
		} else if h.Consented {
			consentedElsewhere = &v.Hosts[i]
		}
	}
	if consentedElsewhere != nil {
		return wait("%s is forming a cluster with other hosts", consentedElsewhere.Label())
	}

	return propose(self, v.Hosts)
}

// blockingReason returns why a host must not consent to any plan: a cluster may exist, or the hosts are
// configured differently.
func blockingReason(self Status, v View) string {
	if len(v.Unknown) > 0 {
		return unknownReason(v)
	}

	names := map[string]bool{self.Name: true}
	for _, h := range v.Hosts {
		switch {
		case h.Withdrawing():
			return fmt.Sprintf("%s is waiting for the hosts of an earlier attempt to form a cluster", h.Label())
		case h.Phase == Joining:
			return fmt.Sprintf("%s is waiting to join an existing cluster", h.Label())
		case h.Phase != Blank:
			return fmt.Sprintf("%s belongs to a cluster that is not running yet", h.Label())
		case h.Size != self.Size:
			return fmt.Sprintf("%s expects %d founding members, but this host expects %d; set the same --cluster-size on all hosts", h.Label(), h.Size, self.Size)
		case names[h.Name]:
			return fmt.Sprintf("two hosts are named %s; give each a different --name", h.Name)
		}
		names[h.Name] = true
	}

	silent := strings.Join(v.Unreachable, ", ")
	switch {
	case len(v.Unreachable) > self.Size/2:
		return fmt.Sprintf("%s do not respond, and could be the quorum of a cluster; start them or, only if those hosts no longer exist, remove them from discovery", silent)
	case len(v.Unreachable) > 0 && !v.GraceExpired:
		return fmt.Sprintf("%d of %d hosts are present; no response from %s", len(v.Hosts)+1, self.Size, silent)
	}
	return ""
}

func unknownReason(v View) string {
	return cmp.Or(v.UnknownReason, "a cluster may exist at "+strings.Join(v.Unknown, "; "))
}

// propose chooses among blank hosts. A host consents only to a plan that all its hosts propose, so
// that tickets are rarely used for different plans.
func propose(self Status, hosts []Status) Decision {
	if len(hosts)+1 < self.Size {
		return wait("%d of %d hosts are present", len(hosts)+1, self.Size)
	}

	// Hosts that see the same candidates sort them alike, and so propose the same founders.
	all := append([]Status{self}, hosts...)
	slices.SortFunc(all, func(a, b Status) int {
		return cmp.Or(slices.Compare(a.PeerURLs, b.PeerURLs), cmp.Compare(a.Instance, b.Instance))
	})
	var plan Plan
	for _, h := range all[:self.Size] {
		plan = append(plan, h.Ticket)
	}

	if !plan.Contains(self.Ticket) {
		return wait("%d other hosts are about to form the cluster", self.Size)
	}
	for _, h := range hosts {
		if plan.Contains(h.Ticket) && !h.Plan.Equal(plan) {
			return Decision{Plan: plan, Reason: fmt.Sprintf("%s has not discovered the same hosts yet", h.Label())}
		}
	}
	return Decision{Action: Consent, Plan: plan}
}

// collectConsents collects the consents to the host's plan.
func collectConsents(self Status, hosts []Status) Decision {
	var missing []string
	for _, t := range self.Plan {
		h := self.Plan.holder(t, hosts)
		switch consents := h.consentsTo(self.Plan); {
		case t.equal(self.Ticket):
		case consents && h.Phase == Member: // it has seen all consents
			return Decision{Action: Bootstrap, Plan: self.Plan}
		case consents:
		case h.rulesOut(self.Plan, t):
			return Decision{Action: Release, Reason: t.Label() + " has consented to another plan"}
		default:
			missing = append(missing, t.Label())
		}
	}

	if len(missing) > 0 {
		return wait("this host has consented to form a cluster, and needs the consent of %s", strings.Join(missing, " and "))
	}
	return Decision{Action: Bootstrap, Plan: self.Plan}
}
