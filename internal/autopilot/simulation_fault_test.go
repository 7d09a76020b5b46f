package autopilot_test

import (
	"time"

	"github.com/conclave-kv/conclave/internal/autopilot"
)

// A fault changes the world. Most end on their own.
type fault func(*world)

var (
	formationFaults = []fault{
		(*world).camp, (*world).camp, (*world).camp, (*world).misinform, (*world).crashAny, (*world).stall, (*world).stall,
		(*world).partition, (*world).cutLink, (*world).wipeAny, (*world).replaceHost,
	}
	clusterFaults = []fault{
		(*world).camp, (*world).misinform, (*world).misinformAll, (*world).crashAny, (*world).crashAny, (*world).stall,
		(*world).partition, (*world).cutLink, (*world).cutFromLeader, (*world).wipeAny, (*world).wipeLearner,
		(*world).replaceHost, (*world).terminateAny, (*world).scaleOut, (*world).resize, (*world).depose,
	}
)

// chooseFaults returns a random subset, because some faults hide the effects of others.
func (w *world) chooseFaults(all []fault) []fault {
	chosen := []fault{pick(w, all...)}
	rarity := pick(w, 1, 2, 2, 4)
	for _, f := range all {
		if w.oneIn(rarity) {
			chosen = append(chosen, f)
		}
	}
	return chosen
}

// later returns when a fault ends: after up to two minutes, or a few seconds during formation.
func (w *world) later() time.Duration {
	if w.term == 0 {
		return w.now + w.policy.Tick<<w.rand.IntN(6)
	}
	return w.now + w.policy.Tick<<w.rand.IntN(9)
}

// heal ends all faults that can end.
func (w *world) heal() {
	for _, h := range w.hosts {
		h.downUntil = 0
		h.slowUntil = 0
		h.answer = answer{}
		h.cutUntil = [maxHosts]time.Duration{}
	}
}

// camp tells just enough hosts to form a cluster that there are no others.
func (w *world) camp() {
	w.count("fault: contradictory discovery")
	hosts := w.living()
	w.rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	hosts = hosts[:min(len(hosts), w.founders)]

	a := answer{until: w.later()}
	for _, h := range hosts {
		a.listed |= h.bit()
	}
	for _, h := range hosts {
		h.answer = a
	}
	w.logf("discovery shows %b only to each other", a.listed)
}

func (w *world) badAnswer() answer {
	a := answer{until: w.later()}
	switch w.rand.IntN(4) {
	case 0:
		w.count("fault: stale discovery")
		a.listed = w.published()
	case 1:
		w.count("fault: partial discovery")
		a.listed = w.published() & set(w.rand.Uint32()|w.rand.Uint32()) // each host stays listed with a probability of 3/4
	case 2:
		w.count("fault: empty discovery")
	default:
		w.count("fault: failing discovery")
		a.failed = true
	}
	return a
}

func (w *world) misinform() { pick(w, w.hosts...).answer = w.badAnswer() }

func (w *world) misinformAll() {
	a := w.badAnswer()
	for _, h := range w.hosts {
		h.answer = a
	}
}

func (w *world) crashAny() { w.crash(pick(w, w.hosts...)) }

func (w *world) crash(h *host) {
	if h.process != nil {
		w.count("fault: crash")
		h.process = nil
		h.downUntil = w.later()
		w.logf("%s crashes until %s", h.name, h.downUntil)
	}
}

// stall delays a candidate in the middle of a round, or keeps a member behind the log.
func (w *world) stall() {
	w.count("fault: slow host")
	pick(w, w.hosts...).slowUntil = w.later()
}

func (w *world) partition() {
	w.count("fault: partition")
	side := set(w.rand.Uint32() & w.rand.Uint32()) // each host with a probability of 1/4
	until := w.later()
	w.logf("%b is cut off until %s", side&(1<<len(w.hosts)-1), until)
	for _, a := range w.hosts {
		for _, b := range w.hosts {
			if side.has(a) != side.has(b) {
				a.cutUntil[b.index] = until
			}
		}
	}
}

// cutLink keeps one host from dialing another. The other direction still works.
func (w *world) cutLink() { w.cut(pick(w, w.hosts...)) }

func (w *world) cutFromLeader() {
	if w.leader != nil {
		w.cut(w.leader)
	}
}

func (w *world) cut(from *host) {
	if to := pick(w, w.hosts...); to != from {
		w.count("fault: asymmetric partition")
		from.cutUntil[to.index] = w.later()
		w.logf("%s cannot dial %s until %s", from.name, to.name, from.cutUntil[to.index])
	}
}

// destroy erases the disk of a host, and reports whether it did.
func (w *world) destroy(h *host) bool {
	s := h.seat
	switch {
	case h.terminated, w.term == 0 && !w.reckless:
		return false
	case w.plan == nil && w.blanks+1 >= 2*w.founders: // its successor would keep the others from forming a cluster
		return false
		// Unless the schedule is reckless, a quorum of voters keeps its disks.
	case !w.reckless && s != nil && s.role == autopilot.Voter && w.margin(func(o *seat) bool { return o != s && !o.lost }) < 0:
		return false
	}

	w.logf("%s loses its disk", h.name)
	w.destroyed[w.load(h).Instance] = true
	if h.process, h.disk = nil, (disk{}); s != nil {
		s.lost = true
	}
	return true
}

func (w *world) wipeAny() { w.wipe(pick(w, w.hosts...)) }

// wipeLearner resembles a crash loop without a volume.
func (w *world) wipeLearner() {
	if learners := w.with(autopilot.Learner); len(learners) > 0 {
		w.wipe(pick(w, learners...).host)
	}
}

func (w *world) wipe(h *host) {
	if w.destroy(h) {
		w.count("fault: wiped disk")
		h.existing = !w.mayFound()
	}
}

func (w *world) terminateAny() {
	if w.term > 0 {
		w.terminate(pick(w, w.hosts...))
	}
}

// terminate removes a host permanently. Discovery may keep its address.
func (w *world) terminate(h *host) bool {
	if !w.destroy(h) {
		return false
	}
	w.count("fault: terminated host")
	h.terminated = true
	h.lingers = w.term > 0 && w.oneIn(3)
	return true
}

func (w *world) replaceHost() {
	if w.hasRoom() && w.terminate(pick(w, w.hosts...)) {
		w.provision()
	}
}

func (w *world) scaleOut() {
	if w.term > 0 && w.hasRoom() && len(w.living()) < w.size+3 {
		w.count("fault: surplus host")
		w.provision()
	}
}

// hasRoom reports whether another host leaves enough indexes for those that converge may add.
func (w *world) hasRoom() bool { return len(w.hosts) < maxHosts-autopilot.MaxSize }

func (w *world) resize() {
	if w.leader != nil {
		w.count("fault: resize")
		w.size = pick(w, 1, 2, 3, 3, 3, 4, 5, 5, 7)
		w.logf("the target size is %d", w.size)
	}
}

func (w *world) depose() {
	w.count("fault: election")
	w.leader = nil
}
