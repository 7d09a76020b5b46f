package raftstore

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var allCrashes = flag.Bool("all-crashes", false, "TestCrashAtEveryWrite also tries every assignment of roles, and power failures")

// crashRoles assigns member ids to roles. Ids decide who stands for election first.
type crashRoles struct{ current, lagging, leader uint64 }

// TestCrashAtEveryWrite runs each operation many times. Each run crashes one member just before or
// just after one of its durable writes, and restarts it immediately. The runs cover every write of
// every member.
func TestCrashAtEveryWrite(t *testing.T) {
	t.Parallel()
	roles := []crashRoles{{1, 2, 3}}
	power := []bool{false}
	scenarios := testkit.Cases(crashScenarios[:1], crashScenarios)
	if *allCrashes {
		roles = []crashRoles{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}}
		power = []bool{false, true}
		scenarios = crashScenarios
	}

	for _, sc := range scenarios {
		t.Run(sc.name, func(t *testing.T) {
			hit := map[string]int{}
			for _, r := range roles {
				for _, p := range power {
					for victim := range uint64(3 + sc.spares) {
						crashEverywhere(t, sc, crashPlan{crashRoles: r, victim: victim + 1, power: p}, hit)
					}
				}
			}

			runs := 0
			for n := range maps.Values(hit) {
				runs += n
			}
			t.Logf("%d crashes: %v", runs, hit)
			if hit[sc.covers] == 0 {
				t.Errorf("no run crashed %s", sc.covers)
			}
		})
	}
}

// crashPlan says where one run crashes.
type crashPlan struct {
	crashRoles
	victim uint64
	point  int // counts the victim's crash points from 1
	power  bool
}

// crashEverywhere tries one crash point after the other, until a run ends before its point. It
// counts the points by name in hit.
func crashEverywhere(t *testing.T, sc crashScenario, plan crashPlan, hit map[string]int) {
	t.Helper()
	for plan.point = 1; ; plan.point++ {
		c := &crashRun{crashPlan: plan}
		name := fmt.Sprintf("roles=%d%d%d,power=%v,member=%d,point=%d", plan.current, plan.lagging, plan.leader, plan.power, plan.victim, plan.point)
		if !t.Run(name, func(t *testing.T) { c.play(t, sc) }) {
			t.Errorf("%s: the crash was %q", name, c.crashedAt)
		}
		if c.crashedAt == "" {
			return
		}
		hit[c.crashedAt]++
	}
}

// crashRun is one run of a scenario.
type crashRun struct {
	crashPlan
	t      *testing.T
	s      *simulation
	starts chan uint64 // members to start; one goroutine starts them all
	acked  []string
	tries  int

	mu        sync.Mutex
	armed     bool
	points    int
	crashedAt string
}

func (c *crashRun) play(t *testing.T, sc crashScenario) {
	sch := schedule{seed: uint64(c.point), members: 3, spares: sc.spares, installs: sc.installs}
	runScenarioWith(t, sch, func(t *testing.T, s *simulation) {
		c.t = t
		c.s = s
		c.starts = make(chan uint64, 8) // inside the bubble, or waiting for it would stop the clock
		s.onCrashPoint.Store(new(c.onCrashPoint))

		var starter sync.WaitGroup
		ctx, cancel := context.WithCancel(context.Background())
		defer starter.Wait()
		defer cancel()
		starter.Go(func() {
			for {
				select {
				case id := <-c.starts:
					s.start(id)
				case <-ctx.Done():
					return
				}
			}
		})

		defer c.arm(false)
		c.prepare()
		sc.run(c)
		c.verify()

		c.arm(false)
		for _, run := range s.runs() { // what the crash left on the disks must survive another start
			s.crash(run, false)
			c.starts <- run.id
		}
		c.verify()
	})
}

// arm starts or stops counting crash points.
func (c *crashRun) arm(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.armed = on
}

// onCrashPoint is called at each crash point of each process.
func (c *crashRun) onCrashPoint(run *simRun, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.armed || run.id != c.victim || run.crashed.Load() {
		return
	}
	if c.points++; c.points == c.point {
		c.crashedAt = name
		c.s.crash(run, c.power)
		c.starts <- run.id
	}
}

// await calls done until it returns true. It ends the run if an invariant is violated meanwhile.
func (c *crashRun) await(description string, done func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(2 * simRecovery); !done(); time.Sleep(simElection / 50) {
		if c.s.history.failure() != nil {
			c.t.FailNow() // runScenarioWith reports it
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting for %s", description)
		}
	}
}

// onLeader calls do with a leader until it returns true.
func (c *crashRun) onLeader(description string, do func(context.Context, *Node) bool) {
	c.t.Helper()
	c.await(description, func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), 2*simElection)
		defer cancel()
		run := c.s.findRun(currentLeader)
		return run != nil && run.node.openTerm.Load() == run.node.Term() && do(ctx, run.node) && !run.crashed.Load()
	})
}

// write proposes new values until one is acknowledged.
func (c *crashRun) write() {
	c.t.Helper()
	var value string
	c.onLeader("a write", func(ctx context.Context, n *Node) bool {
		c.tries++
		value = fmt.Sprint("value ", c.tries)
		return n.Propose(ctx, n.Term(), []byte(value)) == nil
	})
	c.acked = append(c.acked, value)
}

// moveLeader makes a member the leader.
func (c *crashRun) moveLeader(to uint64) {
	c.t.Helper()
	c.onLeader("a leadership transfer", func(ctx context.Context, n *Node) bool {
		if n.cfg.Self != to {
			_ = n.MoveLeader(ctx, to) // the next call sees the result
		}
		return n.cfg.Self == to
	})
}

// change changes the membership, unless done says that it is as wanted.
func (c *crashRun) change(change Change, done func() bool) {
	c.t.Helper()
	c.onLeader("a membership change", func(ctx context.Context, n *Node) bool {
		if index, _ := n.Membership(); !done() {
			_, _ = n.Change(ctx, index, change) // done sees the result
		}
		return done()
	})
}

// awaitCaughtUp waits until the members have applied every acknowledged write.
func (c *crashRun) awaitCaughtUp(ids ...uint64) {
	c.t.Helper()
	for _, id := range ids {
		c.await(fmt.Sprint("all acknowledged writes on member ", id), func() bool {
			run := c.s.findRun(id)
			return run != nil && !slices.ContainsFunc(c.acked, func(v string) bool { return !run.machine.has(v) })
		})
	}
}

// verify checks that the cluster accepts a write, and that no member has lost one.
func (c *crashRun) verify() {
	c.t.Helper()
	c.write()
	c.awaitCaughtUp(voters(encodeConfiguration(c.s.committedMembership()))...)
	c.s.quiesce()
}
