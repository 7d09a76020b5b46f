package autopilot_test

// The simulation runs formation.Decide, formation.Record, autopilot.Decide and autopilot.History on a
// model of hosts, disks, discovery and the network, in fake time. A seed determines the whole schedule.
//
// The model stands in for the code around these functions: package candidate (simulation_host_test.go),
// and package membership and Raft (simulation_leader_test.go). Raft is assumed to be correct: there is
// one membership, and at most one leader. The checks (simulation_check_test.go) use the true state of
// the model, and never the durations that History computes.
//
// Fewer than 2N blank data directories may form a cluster of N. A wiped disk counts as another one.
// All later hosts run with --initial-cluster-state existing.

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/member/autopilot"
)

var (
	simSeed      = flag.Uint64("seed", 0, "run only the schedule of this seed, and log it")
	simSchedules = flag.Uint64("schedules", 200, "how many schedules TestSimulation runs; at most 20 with -short")
	simFirst     = flag.Uint64("first", 1, "seed of the first schedule")
)

// requiredEvents are the events without which a run of 200 schedules proves too little.
var requiredEvents = []string{
	"consent", "consent to a competing plan", "release", "crash after a consent", "decision on an outdated status",
	"forming despite silent hosts", "formed", "blank host beside a cluster", "start refused",
	"add", "promote to fill", "promote to spread", "promote refused for the quorum", "transfer", "transfer failed",
	"remove to shrink", "remove the leader", "remove a wiped member", "remove a dead member", "remove a departed member",
	"remove without a substitute", "remove a learner to spread", "kept by a witness", "kept despite useless discovery",
	"rate limit reached", "crash between observation and action", "unknown outcome",
	"inherent risk: 1 to 2 voters", "inherent risk: 3 to 2 voters", "converged",
	"fault: crash loop", "fault: slow start", "replaced a crash loop", "waited for a slow start",
}

func TestSimulation(t *testing.T) {
	first := *simFirst
	n := *simSchedules
	if testing.Short() {
		n = min(n, 20)
	}
	if *simSeed != 0 {
		first = *simSeed
		n = 1
	}

	counts := map[string]int{}
	for seed := first; seed < first+n; seed++ {
		newSimulation(t, seed, counts).run()
	}
	for _, event := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%9d %s", counts[event], event)
	}

	if n < 200 {
		return
	}
	for _, event := range requiredEvents {
		if counts[event] == 0 {
			t.Errorf("%q did not occur in %d schedules", event, n)
		}
	}
	if converged := counts["converged"]; converged < int(n)*3/4 {
		t.Errorf("only %d of %d schedules were checked for convergence", converged, n)
	}
}

// simulation is the true state of one schedule.
type simulation struct {
	t      *testing.T
	seed   uint64
	rand   *rand.Rand
	counts map[string]int
	now    time.Duration

	founders int // --cluster-size
	policy   autopilot.Policy
	zones    []string
	// priorities is the number of different leader priorities.
	priorities int
	// healthChecked: discovery lists only hosts that are running.
	healthChecked bool
	// allowUnrecoverable: faults may destroy a quorum, or a consent that others need.
	allowUnrecoverable bool
	// faultsEnabled: faults have not stopped yet. healedAt is when they did.
	faultsEnabled bool
	healedAt      time.Duration

	hosts         []*host
	bootstrapDirs int // data directories that were allowed to form a cluster
	// instances is the number of instance IDs so far. destroyed are those whose disk is lost.
	instances int
	destroyed map[string]bool
	// consents has the plan of each ticket that has consented, and released the plans that were given up.
	consents map[ticketKey]formation.Plan
	released []formation.Plan
	cluster
}

func newSimulation(t *testing.T, seed uint64, counts map[string]int) *simulation {
	w := &simulation{
		t: t, seed: seed, rand: rand.New(rand.NewPCG(seed, 40)), counts: counts, faultsEnabled: true,
		destroyed: map[string]bool{}, consents: map[ticketKey]formation.Plan{},
	}
	w.founders = pick(w, 1, 2, 3, 3, 3, 3, 3, 4, 5, 5)
	w.policy = autopilot.NewPolicy(true, pick(w, 0, 10*time.Second, 20*time.Second), time.Second, pick(w, 1, 1, 2, 3))
	w.zones = pick(w, []string{""}, []string{"a", "b"}, []string{"a", "b", "c"}, []string{"a", "a", "b", "c"}, []string{"", "a", "b"})
	w.priorities = pick(w, 1, 2, 4)
	w.healthChecked = w.oneIn(3)
	w.allowUnrecoverable = w.oneIn(4)

	for range w.founders + max(w.rand.IntN(w.founders), w.rand.IntN(w.founders)) {
		w.provision().downUntil = time.Duration(w.rand.IntN(6)) * time.Second
	}
	return w
}

// run injects faults during formation, then into the running cluster, and finally checks convergence without faults.
func (w *simulation) run() {
	w.logf("--cluster-size %d, %d hosts, %+v", w.founders, len(w.hosts), w.policy)
	faults := w.chooseFaults(formationFaults)
	for range w.rand.IntN(200) {
		if w.term > 0 && w.oneIn(10) {
			break
		}
		w.tick(w.policy.Tick, func() {
			if w.oneIn(3) {
				pick(w, faults...)(w)
			}
		})
	}
	w.heal()

	faults = w.chooseFaults(clusterFaults)
	ticksPerFault := pick(w, 3, 8, 20)
	if w.oneIn(8) { // the rate limit and the zones of standbys only matter under a lasting leader
		faults = pick(w, []fault{(*simulation).scaleOut}, []fault{(*simulation).scaleOut, (*simulation).wipeLearner})
		ticksPerFault = 3
	}

	for range w.rand.IntN(600) {
		if w.oneIn(ticksPerFault) {
			pick(w, faults...)(w)
		}
		w.tick(w.policy.Tick, func() {})
	}

	w.logf("faults stop")
	w.faultsEnabled = false
	w.healedAt = w.now
	w.heal()
	w.converge()
}

// tick advances the time, and runs every host. between is called between the steps of candidates.
func (w *simulation) tick(d time.Duration, between func()) {
	w.now += d
	for _, h := range w.hosts {
		w.supervise(h)
	}

	steps := len(w.hosts)
	if w.term == 0 {
		steps *= 2
	}
	for range steps {
		if h := pick(w, w.hosts...); h.process != nil && h.id == 0 {
			w.stepCandidate(h)
			between()
		}
	}

	w.stepRaft()
	for _, h := range w.hosts {
		if h.process != nil && h.id != 0 {
			w.stepMember(h)
		}
	}
}

// converge checks liveness: without faults the cluster reaches its goal, and then stays as it is.
func (w *simulation) converge() {
	// The longest waits are for the rate limit and for a leader that has often failed.
	deadline := w.now + 30*time.Minute
	step := 2 * w.policy.Tick
	for w.notConvergedReason() != "" {
		if why := w.unrecoverableReason(); why != "" {
			w.count("needs an operator: " + why)
			return
		}
		if w.now > deadline {
			w.failf("no convergence: %s; the leader is waiting for %q", w.notConvergedReason(), w.waitReason)
		}

		if w.term > 0 && len(w.liveHosts()) < w.size {
			w.provision()
		}
		w.tick(step, func() {})
	}

	quiet := w.policy.DeadAfter + w.policy.TransferDelay
	if w.oneIn(20) {
		quiet += autopilot.AdditionWindow
	}
	for last, end := w.lastAction, w.now+quiet; w.now < end; {
		if w.tick(step, func() {}); w.lastAction != last {
			w.failf("autopilot acts although the cluster has reached its goal")
		}
	}

	w.count("converged")
	w.checkRestarts()
}

func (w *simulation) oneIn(n int) bool { return w.rand.IntN(n) == 0 }

// faultOneIn is oneIn while there are faults.
func (w *simulation) faultOneIn(n int) bool { return w.faultsEnabled && w.oneIn(n) }

func pick[T any](w *simulation, choices ...T) T { return choices[w.rand.IntN(len(choices))] }

func (w *simulation) clock() time.Time { return time.Unix(0, 0).Add(w.now) }

func (w *simulation) count(event string) { w.counts[event]++ }

func (w *simulation) logf(format string, args ...any) {
	if *simSeed != 0 {
		w.t.Logf("%8s %s", w.now, fmt.Sprintf(format, args...))
	}
}

func (w *simulation) failf(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("seed %d at %s: %s\nrepeat with: go test ./member/autopilot -run TestSimulation -seed %[1]d", w.seed, w.now, fmt.Sprintf(format, args...))
}
