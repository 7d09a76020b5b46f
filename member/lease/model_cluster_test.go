package lease

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/kv"
)

// A modelCluster is three lessors and a log, in a synctest bubble. The test decides when entries commit and when
// leaders change. A replaced leader is not told, so it keeps acting in its old term.
type modelCluster struct {
	members      []*modelMember
	responseTime time.Duration // the longest of a confirmation

	mu      sync.Mutex
	random  *rand.Rand
	store   *kv.Store
	term    uint64
	leader  *modelMember
	log     []modelEntry  // proposed in this term, and not applied
	applied chan struct{} // closed when the log is next empty
	revoked map[int64]time.Time
}

type modelEntry struct {
	apply func(*kv.Batch)
	done  chan struct{}
}

// A modelMember is the Host of one lessor.
type modelMember struct {
	*modelCluster
	lessor  *Lessor
	ownTerm uint64 // the last one that it has led
}

// newModelCluster starts a cluster with a leader. It runs until the test ends.
func newModelCluster(t *testing.T, seed uint64, responseTime time.Duration) *modelCluster {
	t.Helper()
	c := &modelCluster{
		responseTime: responseTime, random: rand.New(rand.NewPCG(seed, 0)), store: openStore(t),
		applied: make(chan struct{}), revoked: map[int64]time.Time{},
	}
	for range 3 {
		m := &modelMember{modelCluster: c}
		m.lessor = New(m)
		c.members = append(c.members, m)
		runLessor(t, m.lessor)
	}
	c.elect()
	return c
}

// upTo returns a random duration below limit.
func (c *modelCluster) upTo(limit time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Duration(c.random.Int64N(int64(limit)))
}

func (c *modelCluster) currentLeader() *modelMember {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leader
}

// elect begins a term. Some of the uncommitted entries survive, and their proposers do not learn of that.
func (c *modelCluster) elect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.log[:c.random.IntN(len(c.log)+1)] {
		c.applyEntry(e)
	}
	c.log = nil

	c.term++
	c.leader = c.members[c.random.IntN(len(c.members))]
	c.leader.ownTerm = c.term
	c.leader.lessor.Wake()
}

// commit applies the oldest entries, at most n.
func (c *modelCluster) commit(n int) {
	for range n {
		c.mu.Lock()
		if len(c.log) == 0 {
			close(c.applied)
			c.applied = make(chan struct{})
			c.mu.Unlock()
			return
		}
		e := c.log[0]
		c.log = c.log[1:]
		changes := c.applyEntry(e)
		leader := c.leader
		c.mu.Unlock()

		if len(changes) > 0 {
			leader.lessor.Apply(changes)
		}
		close(e.done)
	}
}

// applyEntry changes the store. The caller holds c.mu.
func (c *modelCluster) applyEntry(e modelEntry) []kv.LeaseChange {
	b := c.store.NewBatch()
	e.apply(b)
	_, changes := b.Freeze()
	return changes.Leases()
}

// propose waits until an entry is applied. The entry of a replaced leader is lost.
func (c *modelCluster) propose(ctx context.Context, term uint64, apply func(*kv.Batch)) error {
	e := modelEntry{apply, make(chan struct{})}
	c.mu.Lock()
	if c.term == term {
		c.log = append(c.log, e)
	}
	c.mu.Unlock()

	select {
	case <-e.done:
		return nil
	case <-time.After(7 * time.Second):
		return errors.New("timeout")
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m *modelMember) Keys() *kv.View { return m.store.View() }
func (m *modelMember) Frozen() bool   { return false }

func (m *modelMember) Term() (uint64, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ownTerm, nil
}

// ConfirmMajority is slow to return now and then, so the term can be over by the time that it reports a success.
func (m *modelMember) ConfirmMajority(_ context.Context, term uint64) bool {
	time.Sleep(time.Millisecond)
	m.mu.Lock()
	confirmed := m.term == term
	m.mu.Unlock()

	time.Sleep(m.upTo(1 + m.upTo(m.responseTime)))
	return confirmed
}

// ConfirmTerm also waits for the entries in progress, as a read does.
func (m *modelMember) ConfirmTerm(ctx context.Context, term uint64) bool {
	if !m.ConfirmMajority(ctx, term) {
		return false
	}

	m.mu.Lock()
	idle := len(m.log) == 0
	applied := m.applied
	m.mu.Unlock()
	if idle {
		return true
	}

	select {
	case <-applied:
		return true
	case <-ctx.Done():
		return false
	}
}

func (m *modelMember) ReplicateClock(ctx context.Context, term uint64, clock int64, renewed []int64) error {
	return m.propose(ctx, term, func(b *kv.Batch) { b.AdvanceLeases(clock, renewed) })
}

func (m *modelMember) ReplicateExpiry(ctx context.Context, term uint64, ids []int64) error {
	return m.propose(ctx, term, func(b *kv.Batch) {
		for _, id := range ids {
			if b.Revoke(id) == nil {
				m.revoked[id] = time.Now()
			}
		}
	})
}
