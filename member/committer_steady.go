package member

import (
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// Each commit syncs the state file twice, which is a noticeable part of a member's CPU time at a few hundred writes per
// second. So the committer postpones a commit while small writes keep arriving and nothing needs the file.
const (
	// maxPostponed is how many further commitIntervals a commit may wait.
	maxPostponed = 9
	// steadyEntries is how many entries in one commitInterval count as steady writes.
	steadyEntries = 10
	// maxPostponedBytes bounds the backlog of a postponed commit, and so the error in the reported size of the file.
	maxPostponedBytes = 1 << 20
)

// awaitTurn waits for pause, and longer under steady writes. It returns false if the member stops.
// clusterChanged is the channel of Member.Changed from before the last commit.
func (c *committer) awaitTurn(pause time.Duration, clusterChanged <-chan struct{}) bool {
	for postponed := 0; ; postponed++ {
		before := c.m.machine.Applied()
		select {
		case <-time.After(pause):
		case <-c.full:
			return true
		case <-c.m.ctx.Done():
			return false
		}

		steady := c.m.machine.Applied() >= before+steadyEntries && c.m.machine.Backlog() < maxPostponedBytes
		needed := wait.IsClosed(clusterChanged) || c.m.compactions.unfinished()
		if !steady || needed || postponed == maxPostponed {
			return true
		}
		pause = commitInterval
	}
}
