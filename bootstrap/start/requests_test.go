package start_test

import "github.com/conclave-kv/conclave/bootstrap/start"

// This file has conclave restore in the model.

// requestEvents happen to one host. The first two leave it stopped.
var requestEvents = []event{
	{"request a restore on", func(w *world, h *host) {
		h.setPhase(off)
		w.elect()
		w.requestRestore(h)
	}},
	{"cancel the restore on", func(_ *world, h *host) {
		if h.request.state == requestWaits {
			h.request.state = requestWithdrawn
			h.setPhase(off)
		}
	}},
	{"request a restore everywhere except on", func(w *world, forgotten *host) { w.requestOn(^setOf(forgotten.addr)) }},
	{"request a restore everywhere, for", func(w *world, _ *host) { w.requestEverywhere() }},
}

// requestRestore is conclave restore on a stopped host. The command refuses while a listed member serves.
func (w *world) requestRestore(h *host) {
	listedMember := func(p *host) bool { return p.phase == running && w.listed.has(p.addr) }
	if w.backup == 0 || w.any(func(p *host) bool { return listedMember(p) && p.hasLeader }) {
		return
	}

	r := request{state: requestWaits, replaces: h.request.replaces | setOf(w.backup), aside: h.request.aside}
	r.replaces |= setOf(h.disk.cluster) | setOf(h.record.cluster)
	r.replaces &^= setOf(clusterRef(0))
	for p := range w.all() {
		if listedMember(p) {
			r.replaces |= setOf(p.disk.cluster)
		}
	}
	if h.disk.content == start.Member {
		r.aside = h.disk
	}

	h.wipeData()
	h.request = r
}

// requestOn stops some of the operator's hosts, runs conclave restore on each, and starts them.
func (w *world) requestOn(hosts set) {
	chosen := func(h *host) bool { return hosts.has(h.addr) && !w.isForeign(h) }
	before := *w
	for h := range w.all() {
		if chosen(h) {
			h.setPhase(off)
		}
	}
	w.elect()

	for h := range w.all() {
		if chosen(h) {
			w.requestRestore(h)
			h.setPhase(booting)
		}
	}
	if w.any(func(h *host) bool { return chosen(h) && h.request.state != requestWaits }) { // the command has refused
		*w = before
	}
}

func (w *world) requestEverywhere() { w.requestOn(^set(0)) }

// settleRequest decides between a host's request and the old members that keep it waiting. The operator keeps an old
// cluster that serves, and otherwise completes the restore.
func (w *world) settleRequest(h *host, old set, fix start.Fix) {
	oldServes := w.any(func(p *host) bool { return p.hasLeader && w.listed.has(p.addr) })
	switch {
	case fix == start.RequestRestore && !oldServes:
		w.requestOn(old)
	case fix == start.CancelRestore:
		w.cancelAndMoveBack(h)
	}
}

// cancelAndMoveBack is conclave restore --cancel, and the commands that it prints.
func (w *world) cancelAndMoveBack(h *host) {
	h.request.state = requestWithdrawn
	if aside := h.request.aside; aside.content == start.Member && aside.cluster == h.record.cluster {
		h.disk = aside
		h.ticket = ticket{}
		h.request = request{}
	}
	h.restart()
}
