//go:build linux

package conditions

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/test/slowhost"
)

const ms = time.Millisecond

// A target selects members by their role at the start of a row.
type target string

const (
	leader    target = "the leader"
	follower  target = "a follower"
	followers target = "both followers"
	all       target = "all"
)

// An action stops members and starts them again.
type action string

const (
	restart action = "restart"
	kill    action = "kill"
	// rollingRestart stops a follower soon after the other one has returned with a backlog.
	rollingRestart action = "rolling restart"
)

// A row is one set of conditions. The action comes before the pauses.
type row struct {
	name string

	link    slowhost.Link
	distant bool // only one follower has such links
	large   bool // one more client puts large values

	syncTime time.Duration
	slow     target

	pause  time.Duration
	pauses int
	paused target

	action  action
	stopped target
	idle    bool // no puts or gets precede the action
}

// rounds returns how often the row runs. Where packets are lost at random, either system can lose one round by chance.
func (r row) rounds() int {
	if r.link.LossPercent > 0 {
		return 5
	}
	return 1
}

var namedRows = []row{
	{name: "lossy-large", link: slowhost.Link{RoundTrip: 20 * ms, LossPercent: 1}, large: true},
	{name: "far-lossy", link: slowhost.Link{RoundTrip: 150 * ms, LossPercent: 2}},
	{name: "narrow-large", link: slowhost.Link{RoundTrip: 20 * ms, Mbit: 10}, large: true},
	{name: "catch-up", link: slowhost.Link{RoundTrip: 80 * ms}, distant: true, action: rollingRestart, stopped: followers, idle: true},
	{name: "slow-syncs", syncTime: 400 * ms, slow: all},
	{name: "slow-kill", syncTime: 250 * ms, slow: all, action: kill, stopped: leader},
	{name: "slow-kill-idle", syncTime: 400 * ms, slow: all, action: kill, stopped: leader, idle: true},
	{name: "pause-leader", pause: 5 * time.Second, pauses: 1, paused: leader},
	{name: "pause-follower", pause: 5 * time.Second, pauses: 1, paused: follower},
	{name: "pause-all-short", pause: 700 * ms, pauses: 4, paused: all},
	{name: "pause-all-long", pause: 13 * time.Second, pauses: 1, paused: all},
	{name: "restart", link: slowhost.Link{RoundTrip: 80 * ms}, syncTime: 10 * ms, slow: all, action: restart, stopped: leader},
	{name: "kill", link: slowhost.Link{RoundTrip: 80 * ms}, syncTime: 10 * ms, slow: all, action: kill, stopped: leader},
}

// randomRow returns a row that depends only on the seed.
func randomRow(seed uint64) row {
	random := rand.New(rand.NewPCG(seed, 0))
	r := row{name: fmt.Sprint("seed-", seed)}

	r.link.RoundTrip = oneOf(random, 0, 2*ms, 20*ms, 50*ms, 80*ms, 150*ms)
	r.link.LossPercent = oneOf(random, 0, 0, 0.1, 0.5, 1, 2)
	r.link.Mbit = oneOf(random, 10, 50, 100, 1000)
	r.large = random.IntN(3) == 0

	r.syncTime = oneOf(random, 2*ms, 10*ms, 50*ms, 100*ms, 250*ms, 400*ms)
	r.slow = oneOf(random, leader, follower, all, all)

	if random.IntN(2) == 0 {
		r.pause = oneOf(random, 700*ms, 2*time.Second, 5*time.Second)
		r.pauses = 1
		r.paused = oneOf(random, leader, follower, all)
	}
	if random.IntN(2) == 0 {
		r.action = oneOf(random, restart, kill)
		r.stopped = oneOf(random, leader, leader, follower)
	}
	return r
}

func oneOf[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

// String describes the conditions.
func (r row) String() string {
	var parts []string
	addIf := func(applies bool, format string, args ...any) {
		if applies {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}

	addIf(r.distant, "one distant follower")
	addIf(r.link.RoundTrip > 0, "%d ms round trip", r.link.RoundTrip.Milliseconds())
	addIf(r.link.LossPercent > 0, "%g %% loss", r.link.LossPercent)
	addIf(r.link.Mbit > 0, "%d Mbit/s", r.link.Mbit)
	addIf(r.large, "1 MB values")
	addIf(r.syncTime > 0, "%d ms syncs on %s", r.syncTime.Milliseconds(), r.slow)
	addIf(r.idle, "idle at first")
	addIf(r.action != "", "%s of %s", r.action, r.stopped)
	addIf(r.action == rollingRestart, "%d missed writes", backlogWrites)
	addIf(r.pauses == 1, "disk pause of %g s on %s", r.pause.Seconds(), r.paused)
	addIf(r.pauses > 1, "%d disk pauses of %g s on %s", r.pauses, r.pause.Seconds(), r.paused)
	return strings.Join(parts, ", ")
}
