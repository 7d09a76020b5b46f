package overload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const (
	loadsPerRound = 5
	shortRound    = 8 * time.Second  // outlasts the time for which a member delays a request
	longRound     = 40 * time.Second // outlasts leases, and a member's timeouts for stalled clients
)

// A round is a set of loads that run at the same time.
type round struct {
	length time.Duration
	steps  []step
	until  func() bool // if set, extends the round until it returns true, by at most longRound
}

type step struct {
	load     load
	follower int // counted from the leader, which is 0
	delay    time.Duration
}

func (r round) String() string {
	var steps []string
	for _, s := range r.steps {
		role := "the leader"
		if s.follower > 0 {
			role = fmt.Sprint("follower ", s.follower)
		}
		steps = append(steps, s.load.name()+" on "+role)
	}
	return fmt.Sprintf("%v of %s", r.length, strings.Join(steps, ", "))
}

// plan returns short rounds with every load once, and then more rounds until they add up to the duration.
// With the same seed, a shorter plan is the beginning of a longer one.
func plan(seed uint64, selected []load, members int, duration time.Duration) (rounds []round) {
	random := rand.New(rand.NewPCG(seed, 0))
	lengths := []time.Duration{shortRound, shortRound, shortRound, 2 * shortRound, 2 * shortRound, longRound}
	deck := slices.Clone(selected)
	for pass := 0; ; pass++ {
		random.Shuffle(len(deck), func(a, b int) { deck[a], deck[b] = deck[b], deck[a] })
		for mix := range slices.Chunk(deck, loadsPerRound) {
			r := round{length: shortRound, steps: place(random, mix, members)}
			if pass > 0 {
				if duration <= 0 {
					return rounds
				}
				r.length = lengths[random.IntN(len(lengths))]
			}
			rounds = append(rounds, r)
			duration -= r.length
		}
	}
}

// place aims all loads at one member in half of the rounds, and spreads them in the others.
func place(random *rand.Rand, mix []load, members int) (steps []step) {
	follower := random.IntN(members)
	spread := random.IntN(2) == 0
	for _, l := range mix {
		if spread {
			follower = random.IntN(members)
		}
		steps = append(steps, step{load: l, follower: follower, delay: time.Duration(random.Int64N(int64(time.Second)))})
	}
	return steps
}
