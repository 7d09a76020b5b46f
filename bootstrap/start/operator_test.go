package start_test

import (
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/bootstrap/start"
)

// This file has the model's operator, who knows which hosts and disks exist, reads what each host prints,
// and follows the first remedy whose condition is true.

// problems returns what a host prints.
func (w *world) problems(h *host) []start.Problem {
	if h.phase == off || h.phase == booting {
		return nil
	}

	var step start.Step
	switch e := w.inspect(h); {
	case h.phase == running:
		step = start.Decide(w.asRunning(h))
	case start.Local(e).Action == start.Refuse:
		step = start.Local(e)
	case e.NeedsBootstrap() && w.listed.has(h.addr):
		step = start.Decide(w.asCandidate(h))
	case e.NeedsBootstrap():
	default: // a supervisor repeats the start that has failed
		if step = start.Decide(w.asResuming(h, e)); step.Action == start.Resume {
			step = start.Decide(w.asRunning(h))
		}
		step.Conflicts = nil
	}

	if step.Problem.Cause != "" {
		return []start.Problem{step.Problem}
	}
	return step.Conflicts
}

// leader returns a member of one of the operator's clusters that has a leader, or nil.
func (w *world) leader() *host {
	return w.first(func(h *host) bool { return h.hasLeader && !w.isForeign(h) })
}

// healthy reports whether one cluster serves, and each of the operator's hosts is a member or a standby.
func (w *world) healthy() bool {
	leader := w.leader()
	return leader != nil && !w.any(func(h *host) bool {
		if w.isForeign(h) {
			return w.autopilot && w.listed.has(h.addr)
		}
		standby := w.autopilot && h.phase == waiting && h.ticket.joining && leader.disk.log.findSlot(func(s memberSlot) bool { return w.follower(leader, s) == nil }) == nil
		return !standby && (!h.hasLeader || h.disk.cluster != leader.disk.cluster)
	})
}

// intervene takes one action, and describes it. It returns "" if the operator knows none.
func (w *world) intervene() string {
	for h := range w.all() {
		if w.isForeign(h) {
			continue
		}
		for _, p := range w.problems(h) {
			if text := w.followRemedy(h, p); text != "" {
				return "on " + h.addr.name() + ": " + text
			}
		}
	}
	return w.withoutAdvice()
}

// followRemedy applies the first remedy whose condition is true, and returns its text.
func (w *world) followRemedy(h *host, p start.Problem) string {
	for _, r := range p.Remedies {
		before := *w
		if w.apply(h, p, r.Fix); *w != before {
			return fmt.Sprint(r.Steps)
		}
	}
	return ""
}

// withoutAdvice has the actions that need no advice from Decide, because other messages ask for them.
func (w *world) withoutAdvice() string {
	if h := w.first(func(h *host) bool { return h.phase == off }); h != nil {
		h.setPhase(booting)
		return "start the machine of " + h.addr.name() // status shows it as unreachable
	}
	if h := w.first(func(h *host) bool { return !w.listed.has(h.addr) && h.phase == waiting }); h != nil {
		if w.autopilot {
			w.listed |= setOf(h.addr)
		} else {
			w.retire(h)
		}
		return "list or retire " + h.addr.name() // it waits until discovery lists it
	}

	if h := w.first(w.needsMemberAdd); h != nil {
		w.add(h)
		return "add " + h.addr.name() // the leader tells it so
	}

	someRestore := w.any(func(h *host) bool { return h.phase == founding && h.restores() })
	if someRestore && w.any(func(h *host) bool { return h.phase == founding && !h.restores() }) {
		w.requestEverywhere()
		return "request the restore on all hosts" // the restorer asks for that
	}

	before := *w
	if w.recoverSurvivor(true); *w != before {
		return "recover a member without a leader" // status says that the quorum is lost
	}
	return ""
}

// apply changes nothing if the condition of the fix is false.
func (w *world) apply(h *host, p start.Problem, fix start.Fix) {
	if p.Cause == start.WrongData && w.hasData(h) {
		w.fixFiles(h, fix)
		return
	}

	named := addressesOf(p.URLs)
	allLost := !w.any(w.hasData)
	switch fix {
	case start.StartHosts:
		w.startHosts(named, p.Cause == start.SilentHosts)
		if leader := w.leader(); leader != nil && p.Cause == start.EarlierCluster {
			w.listed |= setOf(leader.addr)
		}
	case start.ListHosts:
		w.listed |= named
	case start.UnlistHosts:
		w.unlist(named)
	case start.AddHost:
		w.add(h)
	case start.SetAside:
		if p.Cause != start.OtherCluster || !w.hasData(h) || w.leader() != nil { // otherwise that cluster is somebody else's
			w.setAside(h)
		}
	case start.SetOthersAside:
		if p.Cause == start.Superseded { // otherwise it is for an operator who wants to replace the cluster
			for _, a := range named.addresses() {
				w.setAside(w.at(a))
			}
		}
	case start.OnlyJoin:
		for h := range w.all() {
			if h.disk.content == start.Empty && !h.existing {
				h.existing = true
				h.restart()
			}
		}
	case start.RecoverSurvivor:
		w.recoverSurvivor(false)
	case start.RestoreBackup:
		if allLost {
			w.requestEverywhere()
			w.replaceToken()
		}
	case start.RequestRestore, start.CancelRestore:
		w.settleRequest(h, named, fix)
	case start.ForgetCluster, start.StartOver:
		if allLost && w.backup == 0 { // nothing was ever stored
			w.startOver()
			w.replaceToken()
		} else if p.Cause == start.OtherCluster {
			w.moveHost(h, w.at(addressOf(p.URLs[0])))
		}
	case start.ForgetSuccessor:
		if !w.any(func(p *host) bool {
			return w.hasData(p) && w.clusters[p.disk.cluster].recovered&setOf(h.disk.cluster) != 0
		}) {
			h.disk.successor = 0
		}
	case start.KeepStopped:
		if w.any(func(p *host) bool { return p != h && w.hasData(p) }) { // otherwise the copy has the only data
			w.retire(h)
		}
	case start.StopHosts:
		w.stopCopy()
	default: // the flags in the model are correct, and the operator prefers the original to a copy
	}
}

// startHosts starts the named hosts, and the members of the cluster.
func (w *world) startHosts(named set, list bool) {
	for h := range w.all() {
		if (!named.has(h.addr) && !w.hasData(h)) || w.isForeign(h) {
			continue
		}
		if h.phase == off {
			h.setPhase(booting)
		}
		if list && w.autopilot {
			w.listed |= setOf(h.addr)
		}
	}
}

// unlist removes the addresses of lost hosts, and of other clusters. If two of the operator's own
// clusters serve, the operator keeps the first, and shuts down the hosts that it removes.
func (w *world) unlist(named set) {
	kept := w.leader()
	for _, a := range named.addresses() {
		switch h := w.at(a); {
		case h == nil || w.isForeign(h):
			w.listed &^= setOf(a)
		case h.hasLeader && h.disk.cluster != kept.disk.cluster:
			w.retire(h)
		}
	}
}

// moveHost makes a host forget its cluster, if that no longer exists and the other one is the operator's.
func (w *world) moveHost(h, to *host) {
	if !w.hasData(to) || w.any(func(p *host) bool { return w.hasData(p) && p.disk.cluster == h.record.cluster }) {
		return
	}
	if h.disk.content == start.Removed {
		h.wipeData()
	} else {
		h.forgetCluster()
	}
}

func (w *world) retire(h *host) {
	w.listed &^= setOf(h.addr)
	*h = host{}
}

// stopCopy retires a clone that runs beside its original.
func (w *world) stopCopy() {
	clone := w.first(func(h *host) bool {
		return h.phase == running && !h.hasLeader && w.any(func(p *host) bool {
			return p.runs(h.disk.cluster) && p.disk.member == h.disk.member && (p.hasLeader || p.disk.clone < h.disk.clone)
		})
	})
	if clone != nil {
		w.retire(clone)
	}
}

func (w *world) setAside(h *host) {
	h.wipeData()
	h.existing = true
	if w.elect(); !w.autopilot {
		w.add(h)
	}
}

// add is conclave member add or readmit, which need a quorum. The host gets the flags that the command prints.
func (w *world) add(h *host) {
	leader := w.leader()
	if leader == nil {
		return
	}

	c := leader.disk.cluster
	log := leader.disk.log
	s := log.slotAt(h.addr)
	if s == nil {
		s = log.findSlot(func(s memberSlot) bool { return !w.hasDisk(c, s.member) && (s.started || w.at(s.addr) == nil) })
	}
	if s == nil {
		w.retire(h) // the cluster is complete without it
		return
	}

	*s = memberSlot{member: log.nextID, addr: h.addr, addedByOperator: true}
	log.nextID++
	w.commit(c, log)

	w.listed |= setOf(h.addr) | setOf(leader.addr)
	h.existing = true
	h.restart()
}

func (w *world) hasDisk(c clusterRef, member uint8) bool {
	return w.any(func(h *host) bool { return w.hasData(h) && h.disk.cluster == c && h.disk.member == member })
}

func (d disk) newerThan(other disk) bool {
	if d.cluster != other.cluster {
		return d.cluster > other.cluster
	}
	return d.log.index > other.log.index
}

// recoverSurvivor recovers the member with the newest data, if the disks of a majority are lost. With
// force, it is enough that there is no leader.
func (w *world) recoverSurvivor(force bool) {
	var best *host
	for h := range w.all() {
		if w.hasData(h) && (best == nil || h.disk.newerThan(best.disk)) {
			best = h
		}
	}

	if best == nil || w.serving(best.disk.cluster) != nil {
		return
	}
	if !force && best.disk.log.majority(func(s memberSlot) bool { return w.hasDisk(best.disk.cluster, s.member) }) {
		return
	}

	before := *w
	if step := w.recover(best, true); step.Action != start.Recover {
		*w = before
		w.followRemedy(best, withoutFix(step.Problem, start.RecoverSurvivor))
	}
}

func withoutFix(p start.Problem, fix start.Fix) start.Problem {
	p.Remedies = slices.DeleteFunc(p.Remedies, func(r start.Remedy) bool { return r.Fix == fix })
	return p
}

func (w *world) startOver() {
	for h := range w.all() {
		if !w.isForeign(h) {
			h.existing = false
			h.restore = false
			h.forgetCluster()
			h.wipeData()
			h.mayForm = true
		}
	}
}
