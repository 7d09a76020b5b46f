package formation

import "slices"

// This file has the behavior of version 0.4.0, for the simulation. It shares only obstacle and propose with
// the current version.

// legacyResume is Record.Resume. The host always stores the result, without the fields that it does not know.
func legacyResume(r Record, instance, name string, peerURLs []string) Record {
	if r.Instance != "" && r.Name == name && slices.Equal(r.PeerURLs, peerURLs) {
		return Record{Ticket: r.Ticket, Consent: r.Consent, Joining: r.Joining}
	}
	return Record{Ticket: Ticket{Instance: instance, Name: name, PeerURLs: peerURLs}, Joining: r.Joining || r.Consent != nil}
}

func legacyApply(r Record, d Decision) (_ Record, changed bool) {
	switch {
	case d.Action == Consent:
		r.Consent = d.Plan
	case d.Action == Release:
		r.Consent = nil
		r.Round++
	case d.Action == Join && !r.Joining:
		r.Consent = nil
		r.Joining = true
	default:
		return r, false
	}
	return r, true
}

func legacyDecide(self Status, v View) Decision {
	switch {
	case slices.ContainsFunc(v.Hosts, func(h Status) bool { return h.Formed }):
		return Decision{Action: Join}
	case self.Consented:
		return legacyCollectConsents(self, v.Hosts)
	case self.Phase == Joining, blockingReason(self, v) != "":
		return Decision{}
	}
	for _, h := range v.Hosts {
		if h.Consented && h.Plan.contains(self.Ticket) {
			return Decision{Action: Consent, Plan: h.Plan}
		}
	}
	if slices.ContainsFunc(v.Hosts, func(h Status) bool { return h.Consented }) {
		return Decision{}
	}
	return propose(self, v.Hosts)
}

// legacyCollectConsents decides for a host that has consented to a plan. It forms the cluster if all hosts of the plan have
// consented, or one is already a member. It releases its consent if a host has moved on to another round or plan.
func legacyCollectConsents(self Status, hosts []Status) Decision {
	d := Decision{Action: Bootstrap, Plan: self.Plan}
	for _, t := range self.Plan {
		var h Status
		if i := slices.IndexFunc(hosts, func(h Status) bool { return h.Instance == t.Instance }); i >= 0 {
			h = hosts[i]
		}

		switch consents := h.Consented && h.Plan.Equal(self.Plan); {
		case t.equal(self.Ticket):
		case consents && h.Phase == Member:
			return Decision{Action: Bootstrap, Plan: self.Plan}
		case consents:
		case h.Round > t.Round, h.Round == t.Round && h.Consented:
			return Decision{Action: Release}
		default:
			d = Decision{}
		}
	}
	return d
}
