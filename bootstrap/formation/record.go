package formation

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// Record is the part of a host's status that survives a restart.
type Record struct {
	Ticket
	// Consent is the plan that the ticket was used for, or nil.
	Consent Plan `json:"consent,omitempty"`
	// Joining: the host has found a cluster, and never forms one.
	Joining bool `json:"joining,omitempty"`

	// Revocable: the host has not created a member for Consent. The absence of a member does not prove that,
	// because its files may have been deleted.
	Revocable bool `json:"revocable,omitempty"`
	// Abandoned is the plan from which the host has withdrawn. The host is Joining only until that plan is void.
	Abandoned Plan `json:"abandoned,omitempty"`
	// Withdrawn has the latest withdrawals of this disk, oldest first. Other hosts may still be waiting for them.
	Withdrawn []Withdrawal `json:"withdrawn,omitempty"`
	// Used: a member has run in this directory since the host last asked to form or join a cluster.
	Used bool `json:"used,omitempty"`
}

// maxWithdrawn bounds Record.Withdrawn.
const maxWithdrawn = 32

// Resume returns the record of a host that starts with a name and URLs. instance is a new random ID.
// A host that has changed takes a new ticket, and withdraws the old one. If it is too late for that, the host
// can only join what the others may have formed.
func (r Record) Resume(instance, name string, peerURLs []string) Record {
	r.Used = false
	switch {
	case r.Instance == "": // the first start: there is no ticket to withdraw
	case r.Name == name && slices.Equal(r.PeerURLs, peerURLs):
		return r
	case r.Consent != nil && !r.Revocable:
		r.Consent = nil
		r.Joining = true
	case !r.Joining:
		r = r.withdraw()
	}
	r.Ticket = Ticket{Instance: instance, Name: name, PeerURLs: peerURLs}
	return r
}

// withdraw must not raise Round, from which the other hosts would conclude that the plan is void already.
func (r Record) withdraw() Record {
	all := append(slices.Clone(r.Withdrawn), Withdrawal{r.Instance, r.Round})
	return Record{Ticket: r.Ticket, Joining: r.Consent != nil, Abandoned: r.Consent, Withdrawn: all[max(0, len(all)-maxWithdrawn):]}
}

// StartOver returns the record of a host that gives up its data, and may consent again at once. It has no ticket.
// It withdraws the old one unless a member may have used it, so that the plan's other hosts do not wait for it.
func (r Record) StartOver() Record {
	hasOwnTicket := r.Instance != "" && !r.Joining
	mayHaveMember := r.Used || (r.Consent != nil && !r.Revocable)
	if hasOwnTicket && !mayHaveMember {
		r = r.withdraw()
	}
	return Record{Withdrawn: r.Withdrawn}
}

// Commit makes the consent final. A founder must store the result before it writes any file of its member.
func (r Record) Commit() Record {
	r.Revocable = false
	return r
}

// OnlyJoins reports whether the host will never form a cluster.
func (r Record) OnlyJoins() bool { return r.Joining && r.Abandoned == nil }

// Apply returns the record after a decision, and whether it has changed.
func (r Record) Apply(d Decision) (_ Record, changed bool) {
	next := Record{Ticket: r.Ticket, Withdrawn: r.Withdrawn}
	switch {
	case r.OnlyJoins():
		return r, false
	case d.Action == Consent:
		next.Consent = d.Plan
		next.Revocable = true
	case d.Action == Withdraw:
		next = r.withdraw()
	case d.Action == Release:
		next.Round++
	case d.Action == Join:
		next.Joining = true
	default:
		return r, false
	}
	return next, true
}

// Status returns the status of a host without data. proposal is the plan of its last decision.
func (r Record) Status(size int, proposal Plan) Status {
	s := Status{Ticket: r.Ticket, Phase: Blank, Size: size, Plan: proposal, Withdrawn: r.Withdrawn}
	switch {
	case r.Joining:
		s.Phase = Joining
		s.Size = 0
		s.Plan = r.Abandoned
	case r.Consent != nil:
		s.Plan = r.Consent
		s.Consented = true
		s.Revocable = r.Revocable
	}
	return s
}

// Load reads a record. Without a file, it returns the zero value.
func Load(path string) (r Record, err error) {
	raw, err := durable.ReadChecked(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &r)
	}
	if err != nil {
		return Record{}, fmt.Errorf("read %s: %w", path, err)
	}
	return r, nil
}

// Save writes the record durably.
func (r Record) Save(path string) error {
	raw, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteChecked(path, append(raw, '\n'), 0o600)
}
