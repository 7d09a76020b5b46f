//go:build linux

package damage_test

import (
	"fmt"
	"math/rand/v2"

	"github.com/conclave-kv/conclave/test/diskdamage"
)

// variant is a kind of cluster.
type variant struct {
	size       int
	compressed bool
	fullLog    bool // the log begins at entry 1, so a member can rebuild its state alone
	etcd       bool
}

// Each of the lanes prepares one cluster, and runs its cases on copies of it.
var lanes = []variant{
	{size: 3}, {size: 3, compressed: true}, {size: 3}, {size: 1},
	{size: 3}, {size: 3, compressed: true}, {size: 3}, {size: 3, fullLog: true},
}

// The states of a member when it is damaged.
const (
	clusterStopped = "cluster stopped"
	stopped        = "stopped"
	killed         = "killed under load"
	running        = "running"
)

// The members that are damaged.
const (
	leader       = "leader"
	follower     = "follower"
	twoMembers   = "two members"
	threeMembers = "three members"
	everywhere   = "same record everywhere"
	singleMember = "single member"
)

const (
	flipped   = diskdamage.Flipped
	stateFile = diskdamage.StateFile
	voteFile  = diskdamage.VoteFile
	segment   = diskdamage.Segment
	otherFile = diskdamage.OtherFile
)

// plan describes one test case. It is derived from a seed.
type plan struct {
	variant
	seed           uint64
	state, victims string
	faults         []diskdamage.Fault // one for each victim
	compares       bool               // the load compares values, so that its results depend on damaged ones
	maintenance    string             // what the operator happens to do after the damage
	restarts       bool               // the victims restart after their recovery
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func laneOf(seed uint64) int { return int(seed % uint64(len(lanes))) }

func newPlan(seed uint64, etcd bool) plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := plan{variant: lanes[laneOf(seed)], seed: seed}
	p.state = pick(r, clusterStopped, stopped, killed, killed, running, running)
	p.victims = pick(r, leader, leader, leader, follower, follower, follower, twoMembers, twoMembers, threeMembers, threeMembers, everywhere)
	p.compares = r.IntN(2) == 0
	p.maintenance = pick(r, "", "", "", "compact", "defragment")
	p.restarts = r.IntN(5) == 0 || p.state == running

	if etcd {
		p.variant = variant{size: 3, etcd: true}
		p.victims = pick(r, leader, follower)
	}
	if p.size == 1 {
		p.victims = singleMember
	}

	for range max(1, map[string]int{twoMembers: 2, threeMembers: 3, everywhere: 3}[p.victims]) {
		f := diskdamage.Fault{Seed: r.Uint64(), Aimed: r.IntN(2) == 0, Kind: pick(r, flipped, flipped, flipped, diskdamage.Zeroed, diskdamage.Misdirected, diskdamage.Stale, diskdamage.Truncated)}
		f.Class = pick(r, stateFile, stateFile, stateFile, segment, voteFile, otherFile, otherFile, otherFile)
		if f.Aimed {
			f.Class = pick(r, stateFile, stateFile, stateFile, segment)
		}
		if etcd {
			f.Class = stateFile
		}
		if p.victims == everywhere {
			f = diskdamage.Fault{Seed: seed, Aimed: true, Kind: flipped, Class: stateFile, Among: dataKey}
		}
		p.faults = append(p.faults, f)
	}

	return p
}

func (p plan) String() string {
	return fmt.Sprintf("seed %d: %+v, %s, %s, compares=%t, maintenance=%q", p.seed, p.variant, p.victims, p.state, p.compares, p.maintenance)
}

// recoverable reports whether a good copy of everything, and the votes of a majority, have survived.
func (p plan) recoverable() bool {
	size := p.size
	faults := p.faults
	if size == 1 {
		return faults[0].Class == otherFile
	}
	if len(faults) == size {
		for id := range faults[0].Destroyed {
			if faults[1].Destroyed[id] && faults[2].Destroyed[id] {
				return false
			}
		}
	}
	// Two damaged logs can have held the only copies of a committed entry.
	return damagedLogs(faults) <= size/2 || p.entriesAndVote()
}

// entriesAndVote reports whether one of three members has lost only entries and another only its vote.
// The third has its log and its vote, and can get a database from the first.
func (p plan) entriesAndVote() bool {
	count := map[string]int{}
	for _, f := range p.faults {
		count[f.Class]++
	}
	return count[segment] == 1 && count[voteFile] == 1
}

func damagedLogs(faults []diskdamage.Fault) (n int) {
	for _, f := range faults {
		if f.Class == voteFile || f.Class == segment {
			n++
		}
	}
	return n
}
