package raftstore

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// schedule has everything that happens to a cluster. It depends only on a seed.
type schedule struct {
	seed    uint64
	members int // at first
	spares  int // may be added
	steps   []simStep
	length  time.Duration
	// installs: the log is truncated soon, and members that are far behind get the state.
	installs bool
}

// simStep is one event. The meaning of its numbers depends on its kind.
type simStep struct {
	at   time.Duration
	kind simKind
	a, b uint64
	x    float64
}

type simKind string

const (
	stepCut         simKind = "cut"      // both directions between a and b
	stepCutOneWay   simKind = "cut-way"  // from a to b
	stepIsolate     simKind = "isolate"  // a from everybody
	stepLossy       simKind = "lossy"    // all links lose a share x, delay and repeat
	stepSlowNet     simKind = "slow-net" // all links delay
	stepHeal        simKind = "heal"     // all links
	stepReset       simKind = "reset"    // connections of a
	stepRepeat      simKind = "repeat"   // old frames from a to b
	stepKill        simKind = "kill"     // process a
	stepPower       simKind = "power"    // host a
	stepKillAll     simKind = "kill-all"
	stepTrap        simKind = "trap" // power of a, in the middle of its b-th write from now
	stepStart       simKind = "start"
	stepStop        simKind = "stop"         // a, gracefully
	stepSlowDisk    simKind = "slow-disk"    // of a
	stepHang        simKind = "hang"         // the disk of a
	stepRelease     simKind = "release"      // the disk of a
	stepFault       simKind = "fault"        // the next write to the log of a fails
	stepCommit      simKind = "commit"       // the state file of a
	stepTrapInstall simKind = "trap-install" // power of a, after b more steps of an install
	stepMove        simKind = "move"         // leadership to a
	stepAdd         simKind = "add"          // the spare member a, as a voter
	stepAddLearner  simKind = "learn"        // the spare member a, as a learner
	stepPromote     simKind = "promote"      // a
	stepUpdate      simKind = "update"       // the URLs of a
	stepRemove      simKind = "remove"       // a
)

// currentLeader stands for the member that leads at that time.
const currentLeader = 0

func (s simStep) String() string {
	return fmt.Sprintf("%8v %s a=%d b=%d x=%.2f", s.at.Round(time.Millisecond), s.kind, s.a, s.b, s.x)
}

func (s schedule) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d, %d members and %d spares, installs %v, %v\n", s.seed, s.members, s.spares, s.installs, s.length.Round(time.Millisecond))
	for _, step := range s.steps {
		fmt.Fprintln(&b, step)
	}
	return b.String()
}

// newSchedule makes a random schedule with some faults and their ends.
func newSchedule(seed uint64) schedule {
	rng := rand.New(rand.NewPCG(seed, 7))
	s := schedule{seed: seed, members: 3}
	if rng.IntN(5) == 0 {
		s.members = 5
	}
	s.length = 2*time.Second + time.Duration(rng.Int64N(int64(5*time.Second)))
	s.installs = rng.IntN(4) == 0

	d := scheduleGenerator{schedule: &s, rng: rng}
	for range 3 + rng.IntN(6) {
		d.fault()
	}
	for range rng.IntN(6) {
		d.add(d.time(), simStep{kind: stepCommit, a: d.member()})
	}
	if rng.IntN(3) == 0 {
		d.membership()
	}
	if s.installs {
		d.lagging()
	}

	slices.SortStableFunc(s.steps, func(x, y simStep) int { return cmp.Compare(x.at, y.at) })
	return s
}

type scheduleGenerator struct {
	*schedule
	rng *rand.Rand
}

func (d *scheduleGenerator) add(at time.Duration, step simStep) {
	step.at = at
	d.steps = append(d.steps, step)
}

func (d *scheduleGenerator) time() time.Duration { return time.Duration(d.rng.Int64N(int64(d.length))) }

// faultDuration returns how long a fault lasts, mostly about an election timeout.
func (d *scheduleGenerator) faultDuration() time.Duration {
	return time.Duration(d.rng.ExpFloat64() * float64(simElection))
}

func (d *scheduleGenerator) member() uint64 { return 1 + d.rng.Uint64N(uint64(d.members)) }

// target returns a member's id, or leading.
func (d *scheduleGenerator) target() uint64 {
	if d.rng.IntN(2) == 0 {
		return currentLeader
	}
	return d.member()
}

// fault adds one fault and its end.
func (d *scheduleGenerator) fault() {
	at := d.time()
	end := at + d.faultDuration()
	kinds := []simKind{
		stepCut, stepCutOneWay, stepIsolate, stepLossy, stepSlowNet, stepReset, stepRepeat,
		stepMove, stepKill, stepPower, stepKillAll, stepTrap, stepStop, stepSlowDisk, stepHang, stepFault,
	}
	step := simStep{kind: kinds[d.rng.IntN(len(kinds))], a: d.target(), b: d.member(), x: d.rng.Float64()}

	switch step.kind {
	case stepCut, stepCutOneWay, stepIsolate, stepLossy, stepSlowNet:
		d.add(end, simStep{kind: stepHeal, x: d.rng.Float64()})
	case stepKill, stepPower, stepTrap, stepStop, stepFault:
		d.add(end, simStep{kind: stepStart})
	case stepKillAll:
		d.add(end, simStep{kind: stepStart})
	case stepSlowDisk, stepHang:
		d.add(end, simStep{kind: stepRelease})
	}

	if step.kind == stepTrap {
		step.b = 1 + d.rng.Uint64N(20)
	}
	d.add(at, step)
}

// membership adds some changes of the membership.
func (d *scheduleGenerator) membership() {
	d.spares = 1 + d.rng.IntN(2)
	changed := func() uint64 { return 1 + d.rng.Uint64N(uint64(d.members+d.spares)) }
	for i := range d.spares {
		kind := stepAdd
		if d.rng.IntN(3) == 0 {
			kind = stepAddLearner
		}
		at := d.time()
		id := uint64(d.members + i + 1)
		d.add(at, simStep{kind: kind, a: id})
		d.add(at+d.faultDuration(), simStep{kind: stepStart})
	}

	for range d.rng.IntN(4) {
		d.add(d.time(), simStep{kind: stepRemove, a: changed()})
	}
	for range d.rng.IntN(3) {
		d.add(d.time(), simStep{kind: stepPromote, a: changed()})
		d.add(d.time(), simStep{kind: stepUpdate, a: changed(), b: d.rng.Uint64N(2)})
	}
}

// lagging keeps a member away until the log is truncated beyond the member's last entry. Some
// schedules also end the member while it receives the state.
func (d *scheduleGenerator) lagging() {
	d.length += 3 * time.Second
	id := d.member()
	at := d.time() / 2
	back := at + 2500*time.Millisecond + d.faultDuration()
	if d.rng.IntN(2) == 0 {
		d.add(at, simStep{kind: stepPower, a: id})
		d.add(back, simStep{kind: stepStart})
	} else {
		d.add(at, simStep{kind: stepIsolate, a: id, x: d.rng.Float64()})
		d.add(back, simStep{kind: stepHeal})
	}
	if d.rng.IntN(2) == 0 {
		d.add(back, simStep{kind: stepTrapInstall, a: id, b: 1 + d.rng.Uint64N(5)})
		d.add(back+2*d.faultDuration(), simStep{kind: stepStart})
	}
}

// withoutAddressChanges removes the changes of peer URLs, for runs with the race detector. The
// library writes a peer's address under a lock (startStopReplication), and its replication reads the
// peer without one (updateLastAppended, pipelineSend and handleStaleTerm in raft v1.8.0).
func (s schedule) withoutAddressChanges() schedule {
	s.steps = slices.DeleteFunc(s.steps, func(step simStep) bool { return step.kind == stepUpdate })
	return s
}
