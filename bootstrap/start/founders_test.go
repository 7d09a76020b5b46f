package start_test

import "testing"

// This file models a cluster that serves before its last founder has started.

// A beginning is how the first two founders have got their state.
type beginning uint8

const (
	withAllFounders beginning = iota
	// lateEmpty: the last founder has no data.
	lateEmpty
	// lateConverted: all founders have taken over etcd's directories, and the last one has not started.
	lateConverted
	// lateRestored: conclave snapshot restore has replaced a cluster on all hosts, and the last one has not started.
	lateRestored
	// lastNotRestored: it has not run on the last host, whose member has the ID of the missing founder.
	lastNotRestored
)

// beginWithoutLast lets all hosts but the last one form their cluster.
func (w *world) beginWithoutLast(b beginning) {
	last := &w.hosts[clusterSize-1]
	c := cluster{id: uint16(w.listed)}
	if b == lateRestored || b == lastNotRestored {
		w.settle(forward, map[world]bool{})
		c.ancestors = setOf(w.newest)
	}

	if b != lateEmpty {
		ref := w.addCluster(c)
		for h := range w.all() {
			if h != last || b != lastNotRestored {
				w.becomeMember(h, ref, uint8(h.addr), firstLog(w.listed))
				h.disk.neverStarted = true
				h.setPhase(booting)
			}
		}
	}

	last.setPhase(off)
	w.settle(forward, map[world]bool{})
}

// shows reports whether a member with this state shows its incarnation ID to another one, as daemon.attempt.awaits decides.
func (r *replica) shows(member uint8) bool {
	s := r.slotOf(member)
	awaited := s != nil && !s.started
	return r.identified && !awaited
}

// checkGate is called before the first start of a founder with a restored or converted database, which refuses a peer
// that shows an incarnation ID. That is right only if another process has started under the founder's ID.
func (w *world) checkGate(h *host) {
	for p := range w.all() {
		s := p.disk.log.slotOf(h.disk.member)
		if p.runs(h.disk.cluster) && s != nil && !s.started && p.disk.log.shows(s.member) {
			w.violate(lateFounderRefused)
		}
	}
}

// checkLateFounder starts the last founder, which must need no operator. Once it has lost its data, it must need one.
func checkLateFounder(t *testing.T, b beginning) {
	x := newExplorer()
	w := scenario{hosts: clusterSize, beginning: b, oldSecret: true, backsUp: true}.firstState()
	if first := w.hosts[0]; !first.hasLeader || !first.disk.log.identified {
		t.Fatalf("two founders have no leader or no incarnation ID:\n%s", &w)
	}

	last := clusterSize - 1
	for _, task := range []task{
		{event: onAllHosts("restart the others", func(_ *world, h *host) { h.restart() })},
		{event: eventNamed("start")},
	} {
		task.do(&w, &w.hosts[last])
		w.elect()
		w.settle(forward, x.idle)
	}
	if w.checkSettled(); w.ended() || !w.healthy() {
		t.Fatalf("the last founder has not joined (%s):\n%s", w.violation, &w)
	}

	// Decide would stop the host first, if it could ask a member. The first start must refuse it on its own.
	wiped := &w.hosts[last]
	eventNamed("wipe the host").do(&w, wiped)
	wiped.phase = founding
	wiped.founders = w.listed
	if w.firstStart(wiped); w.ended() || wiped.phase == running {
		t.Errorf("a wiped founder has started again (%s):\n%s", w.violation, &w)
	}
}
