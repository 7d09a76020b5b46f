package start_test

import "github.com/conclave-kv/conclave/bootstrap/start"

// This file has the model's discovery token. world.listed is then only the operator's own list of hosts.

// readmits reports whether the hosts have --autopilot.
func (w *world) readmits() bool { return w.autopilot || w.token != 0 }

// founders returns the hosts from which a new cluster is formed.
func (w *world) founders() set {
	if w.token != 0 {
		return w.token
	}
	return w.listed
}

// register fills a new token with the operator's hosts, each of which stores a ticket.
func (w *world) register() {
	w.token = 0
	for h := range w.all() {
		if w.listed.has(h.addr) && !w.isForeign(h) {
			w.token |= setOf(h.addr)
			h.ticket = ticket{ticketID: ticketID{instance: 1, addr: h.addr}}
		}
	}
}

// replaceToken is the last step of the remedies that give up a cluster.
func (w *world) replaceToken() {
	if w.token != 0 {
		w.register()
	}
}

// readToken models host.Host.Guard.
func (w *world) readToken(h *host, d *start.Discovery) {
	d.URLs = nil
	for _, a := range (w.token | setOf(h.addr)).addresses() {
		d.URLs = append(d.URLs, a.urls()...)
	}

	mayForm := h.ticket.instance != 0 || h.restores()
	if !w.token.has(h.addr) || !mayForm {
		d.Plan.JoinOnly = "the token is used"
	}
}

// needsMemberAdd reports whether a host waits for a cluster whose autopilot does not list it.
func (w *world) needsMemberAdd(h *host) bool {
	leader := w.leader()
	return w.token != 0 && leader != nil && h.phase == waiting && leader.disk.log.slotAt(h.addr) == nil
}
