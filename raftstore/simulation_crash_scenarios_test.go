package raftstore

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/mesh"
)

// crashScenario is an operation for TestCrashAtEveryWrite. run begins after crashRun.prepare, and
// calls arm before the operation.
type crashScenario struct {
	name     string
	covers   string // a crash point that shows that the operation took place
	spares   int
	installs bool
	run      func(c *crashRun)
}

var crashScenarios = []crashScenario{
	{name: "election", covers: "after storing LastVoteTerm", run: (*crashRun).election},
	{name: "transfer", covers: "after storing LastVoteTerm", run: (*crashRun).transfer},
	{name: "membership", covers: "after appending entries", spares: 1, run: (*crashRun).membership},
	{name: "install", covers: "after the step rename the staged file", installs: true, run: (*crashRun).install},
	{name: "tail-truncation", covers: "after removing entries", run: (*crashRun).truncateTail},
	{name: "head-truncation", covers: "after removing entries", installs: true, run: (*crashRun).truncateHead},
}

// prepare leaves old values on the disks that would do harm if a crash combined them with new ones.
// One follower lacks an acknowledged write, and the other one's last vote is for that follower.
func (c *crashRun) prepare() {
	s := c.s
	for _, to := range []uint64{c.leader, c.lagging} {
		c.moveLeader(to)
		c.write()
		c.awaitCaughtUp(1, 2, 3)
	}

	// Move leadership back while c.current receives no vote request, so that its last vote stays the one for c.lagging.
	s.net.mu.Lock()
	s.net.filter = func(_, to uint64, raw []byte) bool {
		f, ok := mesh.Peek(raw)
		return !ok || f.Kind != kindVote || to != c.current
	}
	s.net.mu.Unlock()
	c.moveLeader(c.leader)

	s.net.setFilter(nil)
	s.net.reset(c.leader, c.current) // a connection that lost a frame would be closed some seconds later
	time.Sleep(simElection)
	c.moveLeader(c.leader)
	c.write()
	c.awaitCaughtUp(1, 2, 3)

	s.net.dropEntriesTo(c.lagging)
	c.write()
	c.awaitCaughtUp(c.leader, c.current)
}

// reconnect ends all network faults.
func (c *crashRun) reconnect(id uint64) {
	c.s.net.setFilter(nil)
	c.s.net.heal()
	c.s.net.reset(id, 0)
}

// election replaces a leader whose process exits, and then restarts that one.
func (c *crashRun) election() {
	c.arm(true)
	c.s.crash(c.s.findRun(c.leader), false)
	c.s.net.setFilter(nil)
	c.write()
	c.starts <- c.leader
}

func (c *crashRun) transfer() {
	c.arm(true)
	if run := c.s.findRun(c.leader); run != nil {
		_ = run.node.MoveLeader(context.Background(), c.current) // the crash may prevent it
	}
	c.reconnect(c.lagging)
	c.moveLeader(c.current)
}

// membership adds a voter, and then removes the member that was the leader.
func (c *crashRun) membership() {
	const added = 4
	s := c.s
	m := s.member(added)
	m.mu.Lock()
	m.spare = false
	m.mu.Unlock()

	c.arm(true)
	c.change(Change{Op: OpAdd, ID: added, PeerURLs: []string{memURL(added)}},
		func() bool { return serverOf(s.committedMembership(), added) != nil })
	c.starts <- added
	c.await("a vote for the new member", func() bool { return isVoter(s.committedMembership(), added) })

	c.reconnect(c.lagging)
	c.change(Change{Op: OpRemove, ID: c.leader}, func() bool { return serverOf(s.committedMembership(), c.leader) == nil })
}

// fill writes enough entries for a truncation of the log.
func (c *crashRun) fill() {
	for range simTruncate + simCatchUp {
		c.write()
	}
}

// awaitTruncation writes the state files of the members, and waits until they have truncated their logs.
func (c *crashRun) awaitTruncation(ids ...uint64) {
	c.await("truncated logs", func() bool {
		return !slices.ContainsFunc(ids, func(id uint64) bool {
			run := c.s.findRun(id)
			if run == nil {
				return true
			}
			run.machine.commit()
			return run.node.logs.Begin() == 1
		})
	})
}

// install sends the state to the follower that lags.
func (c *crashRun) install() {
	c.s.isolate(c.lagging)
	c.fill()
	c.awaitCaughtUp(c.leader, c.current)
	c.awaitTruncation(c.leader, c.current)
	c.arm(true)
	c.reconnect(c.lagging)
	c.awaitCaughtUp(c.lagging)
}

// truncateTail replaces the entries that an isolated leader could not commit.
func (c *crashRun) truncateTail() {
	old := c.s.findRun(c.leader)
	c.s.isolate(c.leader)
	c.s.net.setFilter(nil)
	ctx, cancel := context.WithTimeout(context.Background(), simElection/10)
	defer cancel()
	if old.node.Propose(ctx, old.node.Term(), []byte("never committed")) == nil {
		c.t.Fatal("an isolated leader committed an entry")
	}

	c.s.awaitNewLeader(c.t, old, old.node.Term())
	c.write()
	c.arm(true)
	c.reconnect(c.leader)
}

// truncateHead removes the entries that are in the state files.
func (c *crashRun) truncateHead() {
	c.reconnect(c.lagging)
	c.fill()
	c.awaitCaughtUp(1, 2, 3)
	c.arm(true)
	c.awaitTruncation(1, 2, 3)
}
