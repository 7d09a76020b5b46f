package start_test

import "github.com/conclave-kv/conclave/bootstrap/start"

// An event is a failure, or an operator's action that may be a mistake. One that does not apply changes nothing.
type event struct {
	name string
	do   func(*world, *host)
}

// hostEvents happen to one of the operator's hosts. Its process restarts afterwards.
var hostEvents = []event{
	{"stop", func(_ *world, h *host) { h.setPhase(off) }},
	{"start", func(_ *world, h *host) {
		if h.phase == off {
			h.setPhase(booting)
		}
	}},
	{"lose the record of", func(_ *world, h *host) {
		if !h.hasLeader { // it would write the record again
			h.forgetCluster()
		}
	}},
	{"lose formation.json of", func(_ *world, h *host) {
		if h.ticket != (ticket{}) {
			h.ticket = ticket{}
			h.restart()
		}
	}},
	{"lose the database and the log of", func(_ *world, h *host) {
		if h.disk.content == start.Member {
			h.disk.content = start.Lost
			h.mistake = 0
			h.restart()
		}
	}},
	{"wipe the data of", func(_ *world, h *host) { h.wipeData() }},
	{"wipe the host", func(_ *world, h *host) {
		h.forgetCluster()
		h.wipeData()
	}},
	{"replace the machine of", func(w *world, h *host) {
		w.changeAddress(h)
		*h = host{addr: h.addr, phase: booting, restore: h.restore}
	}},
	{"clone", (*world).clone},
	{"renumber", (*world).changeAddress},
	{"omit from discovery", func(w *world, h *host) {
		if w.autopilot {
			w.listed &^= setOf(h.addr)
		}
	}},
	{"recover", func(w *world, h *host) {
		if w.hasData(h) {
			w.recover(h, true)
		}
	}},
	{"recover without the discovery flag", func(w *world, h *host) {
		if w.hasData(h) && w.autopilot {
			w.recover(h, false)
		}
	}},
}

// worldEvents concern no single host.
var worldEvents = []event{
	{"start a second cluster with the same secret", func(w *world, _ *host) { w.secondCluster() }},
	{"wipe the data of all hosts that are up", func(w *world, _ *host) {
		for h := range w.all() {
			if h.phase != off && !w.isForeign(h) {
				h.wipeData()
			}
		}
	}},
	{"pass --restore-from to all hosts", func(w *world, _ *host) {
		if w.backup != 0 {
			w.passRestoreFrom()
		}
	}},
}

// traceEvents happen in the scenarios with traces of an earlier cluster.
var traceEvents = []event{
	{"replace all machines", func(w *world, _ *host) {
		for h := range w.all() {
			if !w.isForeign(h) {
				w.changeAddress(h)
				*h = host{addr: h.addr, phase: booting, restore: h.restore}
			}
		}
	}},
	{"let a week pass", func(w *world, _ *host) {
		w.oldSecret = w.oldSecret || w.backup == 0 // only during the first formation; other scenarios begin with an old secret
	}},
}

// passRestoreFrom restarts the operator's hosts with --restore-from.
func (w *world) passRestoreFrom() {
	for h := range w.all() {
		if !h.restore && !w.isForeign(h) {
			h.restore = true
			h.restart()
		}
	}
}

// changeAddress gives a host a new address. Discovery or the static list follows it.
func (w *world) changeAddress(h *host) {
	a := w.unusedAddress()
	if w.listed.has(h.addr) {
		w.listed = w.listed&^setOf(h.addr) | setOf(a)
	}
	w.used |= setOf(a)
	h.addr = a
	h.restart()
}

// clone starts a copy of a member's machine at a new address. Discovery lists it, but a static list does not.
func (w *world) clone(h *host) {
	if !w.hasData(h) {
		return
	}

	if c := w.addHost(w.unusedAddress()); c != nil {
		w.clones++
		c.existing = h.existing
		c.restore = h.restore
		c.disk = h.disk
		c.record = h.record
		c.ticket = h.ticket
		c.snapshot = h.snapshot

		if !h.disk.rejected { // otherwise it inherits the start ID that the cluster has rejected
			c.disk.clone = w.clones
		}
		if w.autopilot {
			w.listed |= setOf(c.addr)
		}
	}
}

// secondCluster starts somebody else's cluster at the lowest vacant address, which a member may have had.
// A wide discovery filter lists it, and its autopilot adds any host that asks.
func (w *world) secondCluster() {
	a := address(1)
	for w.at(a) != nil {
		a++
	}
	if w.any(w.isForeign) {
		return
	}
	if h := w.addHost(a); h != nil {
		w.becomeMember(h, w.addCluster(cluster{id: uint16(setOf(a)), foreign: true}), uint8(a), firstLog(setOf(a)))
		if w.autopilot {
			w.listed |= setOf(a)
		}
	}
}
