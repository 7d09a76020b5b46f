package formation

// The simulation covers the time from the first consent to the first members, in which attempts fail and hosts
// change. The one in package autopilot covers a cluster's whole life, at fixed addresses.
//
// A step is one start, one request or one decision of one host, so statuses can be outdated. A host may crash
// before and after each write. Fewer than 2N disks take part, and an emptied disk counts again.
//
// Safety: only one plan ever has a member, and no host gives up that plan. Liveness: if the first attempt has
// created no member, and all hosts have their disks and the current version, the corrected attempt succeeds.

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

var (
	simSchedules = flag.Uint64("schedules", 1000, "how many schedules TestSimulation runs")
	simFirst     = flag.Uint64("first", 1, "seed of the first schedule")
)

func TestSimulation(t *testing.T) {
	counts := map[string]int{}
	for i := range *simSchedules {
		seed := *simFirst + i
		w := &simulation{t: t, seed: seed, rand: rand.New(rand.NewPCG(seed, 0)), counts: counts}
		w.run()
	}

	for _, event := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%9d %s", counts[event], event)
	}

	for _, event := range []string{
		"crash before consent", "crash after consent", "crash before withdrawal", "crash after withdrawal",
		"crash before release", "crash after release", "crash before commit", "crash after commit",
		"crash before resume", "crash after resume", "founder gives up", "plan is void", "withdrawn beside a member",
		"emptied disk", "deleted member", "corrected attempt", "member after a plan was given up",
	} {
		if counts[event] == 0 && *simSchedules >= 1000 {
			t.Errorf("%q did not occur", event)
		}
	}
}

// simulation is the state of one random schedule of host steps and faults.
type simulation struct {
	t      *testing.T
	seed   uint64
	rand   *rand.Rand
	counts map[string]int

	size, disks, serial int
	hosts               []*simHost
	// faulty: hosts crash at writes. failing: no founder gets as far as creating its member.
	faulty, failing bool
	formedPlan      Plan
	abandoned       []Plan
}

type simHost struct {
	address string
	// unreachable: nobody reaches it. hidden: discovery does not list it.
	unreachable, unlisted bool

	file        []byte // its Record
	member      bool
	lastConsent Plan // for the checks: the last consent in its file
	*process         // nil while it is down
}

// process is the state that a host loses in a crash.
type process struct {
	record   Record
	proposal Plan
	founder  bool // it has decided Bootstrap
	pending  []*simHost
	view     View
}

func (w *simulation) run() {
	w.size = []int{1, 2, 3, 3, 3, 3, 4, 5}[w.rand.IntN(8)]
	w.disks = w.size + w.rand.IntN(w.size)
	// A correctable schedule loses no data, so it must form a cluster once the faults stop.
	correctable := w.oneIn(3)
	for range w.disks {
		w.hosts = append(w.hosts, &simHost{address: w.newID()})
	}

	faults := []func(*simHost){w.move, w.swapAddresses, w.moveAll, w.crash, w.isolate, w.hide, w.heal, w.heal}
	if !correctable {
		faults = append(faults, w.wipeDisk, w.deleteMembers)
	}

	w.faulty = true
	for range w.rand.IntN(20) {
		w.failing = correctable || w.oneIn(2)
		// A round takes about one step per host, so each host completes up to about eight rounds between two faults.
		for range w.rand.IntN(8 * len(w.hosts) * (len(w.hosts) + 1)) {
			w.step(w.anyHost())
		}
		faults[w.rand.IntN(len(faults))](w.anyHost())
	}

	w.converge()
	if !correctable {
		return
	}
	if !w.formed() {
		w.failf("the corrected attempt has formed no cluster")
	}
	w.counts["corrected attempt"]++
}

// converge ends all faults, restarts some hosts, and runs until a cluster has formed or should have.
func (w *simulation) converge() {
	w.faulty = false
	w.failing = false
	w.heal(nil)
	for _, h := range w.hosts {
		if h.process == nil || w.oneIn(2) {
			w.start(h)
		}
		w.beginRound(h)
	}
	// Allow about 40 rounds per host.
	for steps := 40 * len(w.hosts) * len(w.hosts); steps > 0 && !w.formed(); steps-- {
		w.step(w.anyHost())
	}
}

func (w *simulation) formed() bool { return w.majority(func(h *simHost) bool { return h.member }) }

func (w *simulation) majority(match func(*simHost) bool) bool {
	n := 0
	for _, h := range w.hosts {
		if match(h) {
			n++
		}
	}
	return 2*n > w.size
}

func (w *simulation) step(h *simHost) {
	switch {
	case h.process == nil:
		w.start(h)
	case h.member:
	case len(h.pending) > 0:
		w.queryPeer(h, h.pending[0])
		h.pending = h.pending[1:]
	default:
		w.decide(h)
	}
}

func (w *simulation) start(h *simHost) {
	var old Record
	if h.file != nil {
		if err := json.Unmarshal(h.file, &old); err != nil {
			w.failf("%v", err)
		}
	}

	h.process = &process{record: old, founder: h.member}
	if h.member {
		return
	}

	w.beginRound(h)
	w.store(h, old.Resume(w.newID(), h.address, []string{h.address}), "resume")
}

func (w *simulation) beginRound(h *simHost) {
	h.view = View{GraceExpired: true}
	h.pending = slices.DeleteFunc(slices.Clone(w.hosts), func(o *simHost) bool { return o == h })
	w.rand.Shuffle(len(h.pending), func(i, j int) { h.pending[i], h.pending[j] = h.pending[j], h.pending[i] })
}

func (w *simulation) queryPeer(h, peer *simHost) {
	switch {
	case peer.unlisted != h.unlisted: // discovery shows the hidden hosts only to each other
	case peer.unreachable || peer.process == nil:
		h.view.Unreachable = append(h.view.Unreachable, peer.address)
	case peer.founder:
		r := peer.record
		h.view.Hosts = append(h.view.Hosts, Status{
			Ticket: r.Ticket, Phase: Member, Plan: r.Consent, Consented: true, Revocable: r.Revocable,
			Formed: !r.Revocable && !r.Consent.Equal(h.record.Consent),
		})
	default:
		h.view.Hosts = append(h.view.Hosts, peer.record.Status(w.size, peer.proposal))
	}
}

var actionNames = map[Action]string{Consent: "consent", Release: "release", Join: "join", Withdraw: "withdrawal"}

func (w *simulation) decide(h *simHost) {
	self := h.record.Status(w.size, h.proposal)
	d := Decide(self, h.view)
	w.beginRound(h)

	w.countIf(self.Withdrawing() && self.Plan.Equal(w.formedPlan), "withdrawn beside a member")
	if d.Action == Release && (self.Consented || self.Withdrawing()) {
		w.countIf(self.Withdrawing(), "plan is void")
		w.abandoned = append(w.abandoned, self.Plan)
	}

	h.proposal = d.Plan
	switch next, changed := h.record.Apply(d); {
	case changed:
		w.countIf(h.founder && d.Action == Withdraw, "founder gives up")
		h.founder = false
		w.store(h, next, actionNames[d.Action])
	case d.Action == Bootstrap && h.founder:
		w.createMember(h, d.Plan)
	case d.Action == Bootstrap:
		h.founder = true
	}

	if slices.ContainsFunc(w.abandoned, w.formedPlan.Equal) {
		w.failf("a host has given up a plan that has a member")
	}
}

// createMember ends the first start, if a majority of the plan has got that far.
func (w *simulation) createMember(h *simHost, plan Plan) {
	agrees := func(o *simHost) bool { return o.process != nil && o.founder && o.record.Consent.Equal(plan) }
	if w.failing || !w.majority(agrees) {
		return
	}
	if !w.store(h, h.record.Commit(), "commit") {
		return
	}

	if w.formedPlan != nil && !w.formedPlan.Equal(plan) {
		w.failf("two clusters: %v and %v", w.formedPlan, plan)
	}
	w.formedPlan = plan
	h.member = true
	w.countIf(len(w.abandoned) > 0, "member after a plan was given up")
}

// store writes a record, and reports whether the host has survived that.
func (w *simulation) store(h *simHost, r Record, event string) bool {
	if w.crashes(h, "before "+event) {
		return false
	}
	file, err := json.Marshal(r)
	if err != nil {
		w.failf("%v", err)
	}

	if r.Consent != nil && !r.Consent.Equal(h.lastConsent) {
		if h.lastConsent != nil && !slices.ContainsFunc(w.abandoned, h.lastConsent.Equal) {
			w.failf("%s consents again, although its last plan may have a member", h.address)
		}
		h.lastConsent = r.Consent
	}

	h.file = file
	h.record = r
	return !w.crashes(h, "after "+event)
}

func (w *simulation) crashes(h *simHost, when string) bool {
	if w.faulty && w.oneIn(10) {
		w.counts["crash "+when]++
		w.crash(h)
	}
	return h.process == nil
}

func (w *simulation) crash(h *simHost)   { h.process = nil }
func (w *simulation) isolate(h *simHost) { h.unreachable = true }

func (w *simulation) hide(*simHost) {
	for _, h := range w.hosts {
		h.unlisted = w.oneIn(3)
	}
}

func (w *simulation) heal(*simHost) {
	for _, h := range w.hosts {
		h.unreachable = false
		h.unlisted = false
	}
}

func (w *simulation) move(h *simHost) { h.process, h.address = nil, w.newID() }

func (w *simulation) moveAll(*simHost) {
	for _, h := range w.hosts {
		w.move(h)
	}
}

// swapAddresses stops two hosts and swaps their addresses.
func (w *simulation) swapAddresses(h *simHost) {
	other := w.anyHost()
	h.process, other.process = nil, nil
	h.address, other.address = other.address, h.address
}

// wipeDisk wipes a host's disk, unless there would then have been enough disks for two disjoint clusters.
func (w *simulation) wipeDisk(h *simHost) {
	if w.disks+1 < 2*w.size {
		w.disks++
		w.counts["emptied disk"]++
		h.process = nil
		h.file = nil
		h.lastConsent = nil
		h.member = false
	}
}

// deleteMembers deletes the files of all members, but not their records.
func (w *simulation) deleteMembers(*simHost) {
	for _, h := range w.hosts {
		w.countIf(h.member, "deleted member")
		h.process = nil
		h.member = false
	}
}

// newID returns a unique string. The strings do not sort by age.
func (w *simulation) newID() string {
	w.serial++
	return fmt.Sprintf("%d.%d", w.rand.IntN(10), w.serial)
}

func (w *simulation) anyHost() *simHost { return w.hosts[w.rand.IntN(len(w.hosts))] }
func (w *simulation) oneIn(n int) bool  { return w.rand.IntN(n) == 0 }

func (w *simulation) countIf(occurred bool, event string) {
	if occurred {
		w.counts[event]++
	}
}

func (w *simulation) failf(format string, args ...any) {
	w.t.Helper()
	for _, h := range w.hosts {
		w.t.Logf("%s, member %t: %s", h.address, h.member, h.file)
	}
	w.t.Fatalf("%s; repeat with -first %d -schedules 1", fmt.Sprintf(format, args...), w.seed)
}
