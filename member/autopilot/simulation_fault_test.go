package autopilot_test

import (
	"time"

	"github.com/conclave-kv/conclave/member/autopilot"
)

// A fault changes the world. Most end on their own.
type fault func(*simulation)

var (
	formationFaults = []fault{
		(*simulation).splitDiscovery, (*simulation).splitDiscovery, (*simulation).splitDiscovery, (*simulation).corruptDiscovery, (*simulation).crashAny, (*simulation).stall, (*simulation).stall,
		(*simulation).partition, (*simulation).cutLink, (*simulation).wipeAny, (*simulation).replaceHost,
	}
	clusterFaults = []fault{
		(*simulation).splitDiscovery, (*simulation).corruptDiscovery, (*simulation).corruptAllDiscovery, (*simulation).crashAny, (*simulation).crashAny, (*simulation).stall,
		(*simulation).partition, (*simulation).cutLink, (*simulation).cutFromLeader, (*simulation).wipeAny, (*simulation).wipeLearner,
		(*simulation).replaceHost, (*simulation).terminateAny, (*simulation).scaleOut, (*simulation).resize, (*simulation).deposeLeader,
		(*simulation).crashLoop, (*simulation).slowStart,
	}
)

// chooseFaults returns a random subset, because some faults hide the effects of others.
func (w *simulation) chooseFaults(all []fault) []fault {
	chosen := []fault{pick(w, all...)}
	rarity := pick(w, 1, 2, 2, 4)
	for _, f := range all {
		if w.oneIn(rarity) {
			chosen = append(chosen, f)
		}
	}
	return chosen
}

// faultEndTime returns when a fault ends: after up to two minutes, or a few seconds during formation.
func (w *simulation) faultEndTime() time.Duration {
	if w.term == 0 {
		return w.now + w.policy.Tick<<w.rand.IntN(6)
	}
	return w.now + w.policy.Tick<<w.rand.IntN(9)
}

// heal ends all faults that can end.
func (w *simulation) heal() {
	for _, h := range w.hosts {
		h.downUntil = 0
		h.slowUntil = 0
		h.loopUntil = 0
		h.startTime = 0
		h.badDiscovery = discoveryResult{}
		h.cutUntil = [maxHosts]time.Duration{}
	}
}

// splitDiscovery tells just enough hosts to form a cluster that there are no others.
func (w *simulation) splitDiscovery() {
	w.count("fault: contradictory discovery")
	hosts := w.liveHosts()
	w.rand.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	hosts = hosts[:min(len(hosts), w.founders)]

	a := discoveryResult{until: w.faultEndTime()}
	for _, h := range hosts {
		a.listed |= h.bit()
	}
	for _, h := range hosts {
		h.badDiscovery = a
	}
	w.logf("discovery shows %b only to each other", a.listed)
}

func (w *simulation) badDiscoveryResult() discoveryResult {
	a := discoveryResult{until: w.faultEndTime()}
	switch w.rand.IntN(4) {
	case 0:
		w.count("fault: stale discovery")
		a.listed = w.published()
	case 1:
		w.count("fault: partial discovery")
		a.listed = w.published() & hostSet(w.rand.Uint32()|w.rand.Uint32()) // each host stays listed with a probability of 3/4
	case 2:
		w.count("fault: empty discovery")
	default:
		w.count("fault: failing discovery")
		a.failed = true
	}
	return a
}

func (w *simulation) corruptDiscovery() { pick(w, w.hosts...).badDiscovery = w.badDiscoveryResult() }

func (w *simulation) corruptAllDiscovery() {
	a := w.badDiscoveryResult()
	for _, h := range w.hosts {
		h.badDiscovery = a
	}
}

func (w *simulation) crashAny() { w.crash(pick(w, w.hosts...)) }

func (w *simulation) crash(h *host) {
	if h.process != nil {
		w.count("fault: crash")
		h.process = nil
		h.downUntil = w.faultEndTime()
		w.logf("%s crashes until %s", h.name, h.downUntil)
	}
}

func (w *simulation) crashLoop() {
	w.count("fault: crash loop")
	h := pick(w, w.hosts...)
	h.loopUntil = w.faultEndTime()
	w.logf("%s crashes in a loop until %s", h.name, h.loopUntil)
}

// slowStart restarts a host, which from now on connects long before it is ready.
func (w *simulation) slowStart() {
	w.count("fault: slow start")
	h := pick(w, w.hosts...)
	h.startTime = w.faultEndTime() - w.now
	w.crash(h)
}

// stall delays a candidate in the middle of a round, or keeps a member behind the log.
func (w *simulation) stall() {
	w.count("fault: slow host")
	pick(w, w.hosts...).slowUntil = w.faultEndTime()
}

func (w *simulation) partition() {
	w.count("fault: partition")
	side := hostSet(w.rand.Uint32() & w.rand.Uint32()) // each host with a probability of 1/4
	until := w.faultEndTime()
	w.logf("%b is cut off until %s", side&(1<<len(w.hosts)-1), until)
	for _, a := range w.hosts {
		for _, b := range w.hosts {
			if side.contains(a) != side.contains(b) {
				a.cutUntil[b.index] = until
			}
		}
	}
}

// cutLink keeps one host from dialing another. The other direction still works.
func (w *simulation) cutLink() { w.cut(pick(w, w.hosts...)) }

func (w *simulation) cutFromLeader() {
	if w.leader != nil {
		w.cut(w.leader)
	}
}

func (w *simulation) cut(from *host) {
	if to := pick(w, w.hosts...); to != from {
		w.count("fault: asymmetric partition")
		from.cutUntil[to.index] = w.faultEndTime()
		w.logf("%s cannot dial %s until %s", from.name, to.name, from.cutUntil[to.index])
	}
}

// destroyDisk erases the disk of a host, and reports whether it did.
func (w *simulation) destroyDisk(h *host) bool {
	s := h.member
	switch {
	case h.terminated, w.term == 0 && !w.allowUnrecoverable:
		return false
	case w.plan == nil && w.bootstrapDirs+1 >= 2*w.founders: // its successor would keep the others from forming a cluster
		return false
		// Unless the schedule is reckless, a quorum of voters keeps its disks.
	case !w.allowUnrecoverable && s != nil && s.role == autopilot.Voter && w.failureTolerance(func(o *simMember) bool { return o != s && !o.dataLost }) < 0:
		return false
	}

	w.logf("%s loses its disk", h.name)
	w.destroyed[w.load(h).Instance] = true
	if h.process, h.disk = nil, (disk{}); s != nil {
		s.dataLost = true
	}
	return true
}

func (w *simulation) wipeAny() { w.wipe(pick(w, w.hosts...)) }

// wipeLearner resembles a crash loop without a volume.
func (w *simulation) wipeLearner() {
	if learners := w.withRole(autopilot.Learner); len(learners) > 0 {
		w.wipe(pick(w, learners...).host)
	}
}

func (w *simulation) wipe(h *host) {
	if w.destroyDisk(h) {
		w.count("fault: wiped disk")
		h.existing = !w.mayBootstrap()
	}
}

func (w *simulation) terminateAny() {
	if w.term > 0 {
		w.terminate(pick(w, w.hosts...))
	}
}

// terminate removes a host permanently. Discovery may keep its address.
func (w *simulation) terminate(h *host) bool {
	if !w.destroyDisk(h) {
		return false
	}
	w.count("fault: terminated host")
	h.terminated = true
	h.staysListed = w.term > 0 && w.oneIn(3)
	return true
}

func (w *simulation) replaceHost() {
	if w.canAddHost() && w.terminate(pick(w, w.hosts...)) {
		w.provision()
	}
}

func (w *simulation) scaleOut() {
	if w.term > 0 && w.canAddHost() && len(w.liveHosts()) < w.size+3 {
		w.count("fault: surplus host")
		w.provision()
	}
}

// canAddHost reports whether another host leaves enough indexes for those that converge may add.
func (w *simulation) canAddHost() bool { return len(w.hosts) < maxHosts-autopilot.MaxSize }

func (w *simulation) resize() {
	if w.leader != nil {
		w.count("fault: resize")
		w.size = pick(w, 1, 2, 3, 3, 3, 4, 5, 5, 7)
		w.logf("the target size is %d", w.size)
	}
}

func (w *simulation) deposeLeader() {
	w.count("fault: election")
	w.leader = nil
}
