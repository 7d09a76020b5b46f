package start_test

import (
	"slices"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
)

// This file has what the hosts of the model do without an operator. Each choice comes from start.Decide.
// Raft, raftstore.FirstStart and autopilot are reduced to their results.

// A schedule is an order in which the hosts act.
type schedule bool

const (
	forward  schedule = false // by index; a member's watcher is faster than an election
	backward schedule = true  // in reverse; an election is faster than the watcher
)

// maxRounds bounds settle.
const maxRounds = 30

// settle runs the hosts until nothing changes. idle remembers such states, which saves a round.
func (w *world) settle(s schedule, idle map[world]bool) {
	for range maxRounds {
		if w.ended() || idle[*w] {
			return
		}
		before := *w
		if w.round(s); *w == before {
			idle[before] = true
		}
	}
	w.violate(neverSettles)
}

// round lets each host take one step.
func (w *world) round(s schedule) {
	for i := range w.hosts {
		if s == backward {
			i = maxHosts - 1 - i
		}
		if h := &w.hosts[i]; h.addr != 0 && !w.ended() {
			w.step(h, s)
		}
	}
	w.elect()
}

func (w *world) step(h *host, s schedule) {
	switch h.phase {
	case off:
	case exited: // a supervisor restarts it all the time
		if len(w.problems(h)) == 0 {
			h.setPhase(booting)
		}
	case booting:
		if w.boot(h); h.phase == running && s == forward {
			w.watch(h)
		}
	case waiting, founding:
		w.seekCluster(h)
	case running:
		w.watch(h)
	}
}

// boot is the daemon's attempt.decide.
func (w *world) boot(h *host) {
	switch e := w.inspect(h); {
	case start.Local(e).Action == start.Refuse:
		h.setPhase(exited)
	case e.NeedsBootstrap():
		h.setPhase(waiting)
	default:
		step := start.Decide(w.asResuming(h, e))
		if e.Dir.Content == start.Member && !e.MayHeal() {
			w.notifyOriginal(h)
		}

		switch step.Action {
		case start.Resume:
			w.resume(h)
		case start.Heal:
			w.heal(h)
		default:
			w.exit(h, step)
		}
	}
}

// notifyOriginal is the effect of a moved member's request to its former address.
func (w *world) notifyOriginal(h *host) {
	twin := w.at(h.disk.addr)
	if twin == nil || twin == h || !twin.hasLeader {
		return
	}
	if twin.disk.cluster == h.disk.cluster && twin.disk.member == h.disk.member {
		w.rejectCopy(h, twin)
	}
}

func (w *world) resume(h *host) {
	w.checkFiles(h)
	if h.disk.rejected { // the operator accepts no copy
		w.violate(copyRuns)
	}
	if h.disk.neverStarted {
		w.checkGate(h)
		h.disk.neverStarted = false
	}
	h.setPhase(running)
	w.saveRecord(h)
}

// watch is one round of the daemon's watcher. A wait with a limit has lasted that long.
func (w *world) watch(h *host) {
	removedByPeer := w.any(func(p *host) bool {
		return p.runs(h.disk.cluster) && h.disk.peers().has(p.addr) && p.disk.log.removed(h.disk.member)
	})
	switch step := start.Decide(w.asRunning(h)); {
	case removedByPeer, step.Action == start.Leave:
		h.disk.content = start.Removed
		h.restart()
	case step.Action == start.Refuse, step.Action == start.Wait && step.Limit > 0:
		w.exit(h, step)
	}
}

func (w *world) exit(h *host, step start.Step) {
	h.disk.rejected = h.disk.rejected || step.RejectedAs != ""
	p := step.Problem
	if w.checkExit(h, p); p.Cause == start.Superseded {
		h.disk.successor = w.at(addressOf(p.URLs[0])).disk.cluster
	}
	h.setPhase(exited)
}

// seekCluster is one round of a join.Candidate. For a founder, it is Confirm.
func (w *world) seekCluster(h *host) {
	if !w.listed.has(h.addr) {
		h.setPhase(waiting) // until discovery lists it
		return
	}

	if w.autopilot {
		h.listens = true
		w.loadTicket(h)
	}

	evidence := w.asCandidate(h)
	step := start.Decide(evidence)
	h.objects = step.Objection != ""
	if w.autopilot {
		h.applyFormation(step.Formation)
	}
	if h.request.state == requestWaits && evidence.ForgoesRestore(step) {
		w.checkWithdrawal(h, step)
		h.request.state = requestWithdrawn
		h.setPhase(booting)
		return
	}

	switch step.Action {
	case start.Form, start.Restore:
		w.checkFounder(h, step.Action)

		h.phase = founding
		h.needsAll = step.NeedsAll || step.Action == start.Restore
		h.founders = w.founders()
		if w.autopilot {
			h.founders = 0
			for _, t := range h.ticket.consent {
				h.founders |= setOf(t.addr)
			}
		}
		w.firstStart(h)
	case start.Join:
		w.join(h, w.at(addressOf(step.Cluster[0].URL)))
	case start.Wait:
		h.listens = h.listens || step.Problem.Cause == start.SilentHosts || step.Problem.Cause == start.EarlierCluster
		if h.phase == founding && step.Problem.Cause != start.SilentHosts {
			h.phase = waiting // the first start has failed
		}
		if w.readmits() && len(step.Cluster) > 0 {
			w.admit(h, w.at(addressOf(step.Cluster[0].URL)).disk.cluster)
		}
	default:
		h.setPhase(exited)
	}
}

// loadTicket is formation.Record.Resume.
func (w *world) loadTicket(h *host) {
	if t := h.ticket; t.addr != h.addr {
		h.tickets++
		id := ticketID{instance: uint8(h.addr)*16 + h.tickets, addr: h.addr}
		h.ticket = ticket{ticketID: id, joining: t.joining || t.consent != plan{}}
	}
	if h.disk.content == start.Removed {
		h.applyFormation(formation.Decision{Action: formation.Join})
	}
}

func (h *host) applyFormation(d formation.Decision) {
	t := &h.ticket
	r, _ := formation.Record{Ticket: t.toTicket(), Consent: t.consent.toPlan(), Joining: t.joining}.Apply(d)
	t.round = uint8(r.Round)
	t.consent = planOf(r.Consent)
	t.joining = r.Joining
	h.proposal = planOf(d.Plan)
}

// firstLog returns the state of a new cluster. A founder's member ID follows from its address.
func firstLog(founders set) replica {
	log := replica{index: 1, nextID: maxAddress + 1}
	for i, a := range founders.addresses() {
		log.slots[i] = memberSlot{member: uint8(a), addr: a, voter: true}
	}
	return log
}

// firstStart makes a founder a member, once enough of the planned hosts have the same plan.
func (w *world) firstStart(h *host) {
	var agreed []*host
	var begun *host   // a founder that is a member already
	var strangers set // the planned addresses at which another cluster objects
	for p := range w.all() {
		switch {
		case p.phase == running && !p.disk.log.shows(uint8(h.addr)) && set(w.clusters[p.disk.cluster].id) == h.founders:
			agreed = append(agreed, p)
			begun = p // if it has moved, it dials this host
		case !h.founders.has(p.addr):
		case p.phase == founding && p.founders == h.founders && p.restores() == h.restores():
			agreed = append(agreed, p)
		case p.phase == running:
			strangers |= setOf(p.addr)
		}
	}

	for _, p := range agreed {
		strangers &^= setOf(p.disk.member) // that founder has moved, and has a session
	}

	switch {
	case strangers != 0, len(agreed) < h.founders.size() && h.needsAll, 2*len(agreed) <= h.founders.size():
	case begun != nil:
		if s := begun.disk.log.slotOf(uint8(h.addr)); s != nil {
			w.checkFirstStart(*s)
			w.becomeMember(h, begun.disk.cluster, s.member, begun.disk.log)
		}
	default:
		w.create(h, agreed)
	}
}

// create forms or restores a cluster. The other founders confirm their decisions first.
func (w *world) create(h *host, agreed []*host) {
	c := cluster{id: uint16(h.founders)}
	log := firstLog(h.founders)
	for _, p := range agreed {
		action := start.Decide(w.asCandidate(p)).Action
		declines := action != start.Form && action != start.Restore
		lacksFounders := p.needsAll && len(agreed) < h.founders.size()
		if declines || lacksFounders {
			return
		}

		if r := p.record; r.cluster != 0 {
			c.ancestors |= w.lineage(r.cluster, r.identified)
		}
	}
	if h.restores() {
		c.ancestors |= setOf(w.backup)
	}

	w.checkCreation(agreed, h.restores())
	ref := w.addCluster(c)
	for _, p := range agreed {
		w.becomeMember(p, ref, uint8(p.addr), log)
	}
}

// lineage is start.Cluster.Lineage.
func (w *world) lineage(c clusterRef, identified bool) set {
	if identified {
		return w.clusters[c].ancestors | setOf(c)
	}
	return w.clusters[c].ancestors
}

func (w *world) becomeMember(h *host, c clusterRef, member uint8, log replica) {
	h.disk = disk{content: start.Member, cluster: c, member: member, addr: h.addr, log: log, path: h.disk.path}
	h.request = request{}
	h.mayForm = false
	w.saveRecord(h)
	h.setPhase(running)
}

// join needs a quorum, which records the first start.
func (w *world) join(h, peer *host) {
	if h.phase = waiting; peer.hasLeader {
		s := peer.disk.log.slotAt(h.addr)
		if !s.addedByOperator {
			w.checkJoin(h, peer.disk.cluster)
		}
		w.becomeMember(h, peer.disk.cluster, s.member, peer.disk.log)
	}
}

// admit is autopilot. It adds a host in place of a member that is down, or if the cluster is too small.
func (w *world) admit(h *host, c clusterRef) {
	leader := w.serving(c)
	if leader == nil {
		return
	}
	w.checkJoin(h, c)

	log := leader.disk.log
	s := log.slotAt(h.addr)
	if s != nil && !s.started && !s.voter {
		return // it has been added
	}
	if s == nil && w.token != 0 {
		return // an operator must add it
	}

	// Without a member at this address, use a vacant seat, or else one that no live host holds or is expected to take.
	if s == nil {
		s = log.slotOf(0)
	}
	if s == nil {
		s = log.findSlot(func(s memberSlot) bool {
			return !w.any(func(p *host) bool {
				holds := p.disk.content == start.Member && p.disk.cluster == c && p.disk.member == s.member && !log.rejects(p.disk)
				expected := !s.started && p.addr == s.addr && !w.isForeign(p)
				return p.phase != off && p.phase != exited && (holds || expected)
			})
		})
	}

	if s != nil {
		*s = memberSlot{member: log.nextID, addr: h.addr}
		log.nextID++
		w.commit(c, log)
	}
}

// commit replicates a change to the members that have a leader.
func (w *world) commit(c clusterRef, log replica) {
	log.index++
	for h := range w.all() {
		if h.hasLeader && h.disk.cluster == c {
			h.disk.log = log
			w.saveRecord(h)
		}
	}
}

// rejectCopy has the quorum of the original record a copy.
func (w *world) rejectCopy(h, original *host) {
	log := original.disk.log
	if i := slices.Index(log.rejected[:], rejection{}); i >= 0 && !log.rejects(h.disk) {
		log.rejected[i] = rejection{h.disk.member, h.disk.clone, original.disk.clone}
		w.commit(h.disk.cluster, log)
	}
}

// elect finds the members that have a leader.
func (w *world) elect() {
	var hadLeader [maxHosts]*host
	for i := range w.hosts {
		if h := &w.hosts[i]; h.hasLeader {
			hadLeader[i], h.hasLeader = h, false
		}
	}

	for _, h := range hadLeader { // a quorum that exists continues
		if h != nil && w.serving(h.disk.cluster) == nil {
			w.campaign(h)
		}
	}
	for h := range w.all() {
		if h.phase == running && w.serving(h.disk.cluster) == nil {
			w.campaign(h)
		}
	}
}

// follower returns the process that a leader works with as a member. It prefers the one at the member's address.
func (w *world) follower(leader *host, s memberSlot) *host {
	if s.member == leader.disk.member {
		return leader
	}
	matches := func(p *host) bool {
		connected := p.addr == s.addr || p.disk.peers().has(leader.addr) || w.listed.has(p.addr) || w.listed.has(leader.addr)
		return p.runs(leader.disk.cluster) && p.disk.member == s.member && connected && !leader.disk.log.rejects(p.disk)
	}
	if p := w.at(s.addr); p != nil && matches(p) {
		return p
	}
	return w.first(matches)
}

// campaign makes a member the leader if a majority votes for it. It then updates the members' addresses.
func (w *world) campaign(leader *host) {
	c := leader.disk.cluster
	log := leader.disk.log
	if log.slotOf(leader.disk.member) == nil || !log.majority(func(s memberSlot) bool {
		p := w.follower(leader, s)
		return p != nil && p.disk.log.index <= log.index && !p.disk.log.rejects(leader.disk)
	}) {
		return
	}

	for i, s := range log.slots {
		if p := w.follower(leader, s); p != nil {
			p.hasLeader = true
			p.ready = true
			p.disk.addr = p.addr
			p.disk.quorumAt = w.newest
			log.slots[i] = memberSlot{member: s.member, addr: p.addr, voter: true, started: true}
		}
	}

	log.identified = true
	allStarted := log.findSlot(func(s memberSlot) bool { return s.voter && !s.started }) == nil
	if log == leader.disk.log {
		log.index-- // the followers only catch up
	}
	w.commit(c, log)

	for p := range w.all() {
		if p.hasLeader && p.disk.cluster == c && allStarted {
			p.ticket = ticket{} // no founder needs its consent any more
		}
		if s := log.slotOf(p.disk.member); p.runs(c) && !p.hasLeader && s != nil && w.follower(leader, *s) != nil {
			w.rejectCopy(p, w.follower(leader, *s))
		}
	}

	if !w.clusters[c].foreign {
		w.backup = max(w.backup, c)
	}
}

// recover runs conclave recover on a host, whose process is stopped meanwhile.
func (w *world) recover(h *host, withFlag bool) start.Step {
	if h.mistake == swappedDirectory || h.mistake == restoredAlone {
		return start.Step{} // the command would concern another member
	}

	h.setPhase(booting)
	w.elect()
	step := start.Decide(w.asRecovering(h, withFlag))
	if p := step.Problem; p.Cause == start.Superseded && h.disk.successor == 0 {
		h.disk.successor = w.at(addressOf(p.URLs[0])).disk.cluster
	}
	if step.Action != start.Recover {
		return step
	}

	w.checkFiles(h)
	w.checkRecovery(h)

	old := h.disk.cluster
	// A founded cluster's ID is the set of its founders' addresses. This ID lies above all of those.
	c := w.addCluster(cluster{
		id: 1<<(maxAddress+1) + uint16(w.newest), ancestors: w.lineage(old, h.disk.log.identified), recovered: w.clusters[old].recovered | setOf(old),
	})
	w.becomeMember(h, c, uint8(h.addr), firstLog(setOf(h.addr)))
	h.setPhase(booting)
	return step
}
