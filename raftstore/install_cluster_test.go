package raftstore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// shortLogCluster are three nodes with very short logs. A node that is disconnected for a moment needs
// an install.
type shortLogCluster struct {
	net      *faultNet
	nodes    []*Node
	machines []*toyMachine

	mu    sync.Mutex
	acked []string
}

func newShortLogCluster(t *testing.T, seed int64) *shortLogCluster {
	t.Helper()
	c := &shortLogCluster{net: newFaultNet(seed)}
	conf := &conclavepb.Configuration{}
	for id := uint64(1); id <= 3; id++ {
		conf.Servers = append(conf.Servers, &conclavepb.Server{Id: id, PeerUrls: []string{memURL(id)}})
	}

	for id := uint64(1); id <= 3; id++ {
		machine := &toyMachine{}
		mesh := c.net.startMesh(id, zerolog.Nop())
		t.Cleanup(mesh.Close)
		n, err := Open(Config{
			logs: openSim(t, newSimDisk(uint64(seed)<<8+id)), State: statePath(t.TempDir()), Self: id, Mesh: mesh, Machine: machine, Bootstrap: conf,
			SnapshotCount: 1, SnapshotCatchUpEntries: 1,
			OpenTerm:        func(uint64) []byte { return []byte("open") },
			ElectionTimeout: 500 * time.Millisecond, RequestTimeout: 2 * time.Second,
			PreVote: true, Log: zerolog.Nop(), Registry: prometheus.NewRegistry(),
			truncateInterval: 10 * time.Millisecond, holdGracePeriod: 300 * time.Millisecond,
		})
		if err != nil {
			t.Fatal(err)
		}

		t.Cleanup(func() { n.Close() })
		c.nodes = append(c.nodes, n)
		c.machines = append(c.machines, machine)
	}
	return c
}

// commitLoop writes the state files, as member's committer does.
func (c *shortLogCluster) commitLoop(ctx context.Context) {
	for tick := time.NewTicker(20 * time.Millisecond); ; {
		select {
		case <-tick.C:
			for _, m := range c.machines {
				m.sync()
			}
		case <-ctx.Done():
			tick.Stop()
			return
		}
	}
}

// write proposes one value after the other while n leads.
func (c *shortLogCluster) write(ctx context.Context, n *Node) {
	for k := 0; ctx.Err() == nil; k++ {
		leadership, changed := n.Leadership()
		if leadership.Leader != n.cfg.Self {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		value := fmt.Sprintf("%d-%d", n.cfg.Self, k)
		if n.Propose(ctx, leadership.Term, []byte(value)) == nil {
			c.mu.Lock()
			c.acked = append(c.acked, value)
			c.mu.Unlock()
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// ackedValues returns the values that have been acknowledged so far.
func (c *shortLogCluster) ackedValues() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.acked)
}

// read checks that one linearizable read of a member returns all values acknowledged before it.
func (c *shortLogCluster) read(ctx context.Context, t *testing.T, i int) {
	before := c.ackedValues()
	if c.nodes[i].ReadIndex(ctx) != nil {
		return
	}
	if missing := firstMissing(c.machines[i].all(), before); missing != "" {
		t.Errorf("stale read on member %d: %s was acknowledged before it", i+1, missing)
	}
}

// firstMissing returns a value of want that is not in have.
func firstMissing(have, want []string) string {
	set := map[string]bool{}
	for _, v := range have {
		set[v] = true
	}
	for _, v := range want {
		if !set[v] {
			return v
		}
	}
	return ""
}

// assertSamePrefix checks that the members have applied the same values, as far as each has got.
func (c *shortLogCluster) assertSamePrefix(t *testing.T) {
	t.Helper()
	all := c.machines[0].all()
	for i, m := range c.machines {
		other := m.all()
		n := min(len(all), len(other))
		if !slices.Equal(all[:n], other[:n]) {
			t.Fatalf("members 1 and %d applied different things", i+1)
		}
	}
}

// leader waits for a member that leads an open term, and returns its index.
func (c *shortLogCluster) leader(t *testing.T) (index int) {
	t.Helper()
	testkit.Until(t, "a leader", func() bool {
		for i, n := range c.nodes {
			if leadership, _ := n.Leadership(); leadership.Leader == n.cfg.Self && n.openTerm.Load() == leadership.Term {
				index = i
				return true
			}
		}
		return false
	})
	return index
}

// Members that need one install after the other, under load and with failing links, have the
// same state as the others: all acknowledged writes, each once and in order.
func TestNode_repeatedInstalls(t *testing.T) { synctest.Test(t, testRepeatedInstalls) }

func testRepeatedInstalls(t *testing.T) {
	c := newShortLogCluster(t, 1)
	c.leader(t)

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var work sync.WaitGroup
	work.Go(func() { c.commitLoop(ctx) })
	for i, n := range c.nodes {
		work.Go(func() { c.write(ctx, n) })
		work.Go(func() {
			for ctx.Err() == nil {
				c.read(ctx, t, i)
				time.Sleep(20 * time.Millisecond) // time passes only while all wait
			}
		})
	}

	rng := rand.New(rand.NewPCG(1, 1))
	for round := range 6 {
		away := rng.IntN(3)
		if round%2 == 0 {
			away = (c.leader(t) + 1) % 3 // a follower
		}
		c.isolateUntilTruncated(t, away, rng, round == 3)
		c.assertSamePrefix(t)
	}

	stop()
	work.Wait()
	testkit.Until(t, "equal machines", func() bool {
		all := c.machines[0].all()
		return slices.Equal(all, c.machines[1].all()) && slices.Equal(all, c.machines[2].all())
	})
	c.check(t)
}

// isolateUntilTruncated cuts a member off until the others' logs no longer have its next entry. Then it waits
// until the member is up to date again.
func (c *shortLogCluster) isolateUntilTruncated(t *testing.T, away int, rng *rand.Rand, lossy bool) {
	t.Helper()
	id := uint64(away + 1)
	c.net.isolate(id, 1, 2, 3)
	last := c.nodes[away].LastIndex()
	peer := c.nodes[(away+1)%3]
	testkit.Until(t, "the others' logs begin after the end of its own", func() bool {
		first, _, _ := peer.logs.Span()
		return first > last+1
	})

	c.net.heal()
	if lossy {
		for from := uint64(1); from <= 3; from++ {
			c.net.set(from, id, linkFault{drop: 0.02, delay: 20 * time.Millisecond})
		}
		time.Sleep(time.Duration(500+rng.IntN(300)) * time.Millisecond) // how long that fault lasts
		c.net.heal()
	}

	before := len(c.ackedValues())
	target := peer.CommitIndex()
	testkit.Until(t, "progress after the links are healed", func() bool { return len(c.ackedValues()) > before })
	testkit.Until(t, "the member that was away has caught up", func() bool { return c.machines[away].Applied() >= target })
}

// check verifies that every acknowledged value was applied exactly once, and that enough installs took place.
func (c *shortLogCluster) check(t *testing.T) {
	t.Helper()
	all := c.machines[0].all()
	times := map[string]int{}
	for _, v := range all {
		if times[v]++; times[v] > 1 {
			t.Errorf("%s was applied %d times", v, times[v])
		}
	}

	acked := c.ackedValues()
	if missing := firstMissing(all, acked); missing != "" || len(acked) == 0 {
		t.Errorf("%s was acknowledged and is lost, of %d", missing, len(acked))
	}

	installs := 0
	for _, m := range c.machines {
		m.mu.Lock()
		installs += m.installed
		m.mu.Unlock()
	}
	t.Logf("%d installs, %d values", installs, len(all))
	if installs < 4 {
		t.Errorf("%d installs in 6 rounds", installs)
	}
}

// A member that stops, or restarts raft, does not wait for the member to which it sends its state.
func TestNode_stopsWhileSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newShortLogCluster(t, 2)
		leader := c.leader(t)
		away := (leader + 1) % 3
		loading := make(chan struct{})
		loaded := make(chan struct{})
		c.machines[away].preparing = func() { close(loading); <-loaded }

		ctx, stop := context.WithCancel(context.Background())
		var work sync.WaitGroup
		work.Go(func() { c.commitLoop(ctx) })
		for _, n := range c.nodes {
			work.Go(func() { c.write(ctx, n) })
		}

		c.net.isolate(uint64(away+1), 1, 2, 3)
		last := c.nodes[away].LastIndex()
		testkit.Until(t, "the logs are too short", func() bool {
			for i, n := range c.nodes {
				if first, _, _ := n.logs.Span(); i != away && first <= last+1 {
					return false
				}
			}
			return true
		})

		c.net.heal()
		<-loading
		stop()
		work.Wait()

		for i, n := range c.nodes {
			if i == away {
				continue
			}
			start := time.Now()
			if err := n.Close(); err != nil {
				t.Error(err)
			}
			if took := time.Since(start); took > snapshotStallTimeout/2 {
				t.Errorf("member %d took %v to stop", i+1, took)
			}
		}

		close(loaded)
	})
}
