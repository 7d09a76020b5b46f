package lease

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// modelSeeds returns the number of runs. A seed fixes the random choices of a run. The scheduler still orders the
// goroutines that wake at the same instant.
func modelSeeds() uint64 { return testkit.Cases[uint64](20, 300) }

// No lease is revoked before the time that any leader has promised, and each is revoked in the end. Commits take up
// to 20 seconds, leaders change, and clients also ask leaders that have been replaced.
func TestModel_noLeaseExpiresEarly(t *testing.T) {
	var renewed, shortened int
	for seed := range modelSeeds() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newModelCluster(t, seed, 900*time.Millisecond)
				random := rand.New(rand.NewPCG(seed, 1))

				clients := make([]modelClient, 1+random.IntN(40))
				var running sync.WaitGroup
				for i := range clients {
					clients[i] = modelClient{id: int64(i + 1), random: rand.New(rand.NewPCG(seed, uint64(i+2)))}
					running.Go(func() { clients[i].run(t.Context(), c) })
				}

				for start := time.Now(); time.Since(start) < 80*time.Second; {
					latency := pick(random, 50*time.Millisecond, 50*time.Millisecond, 600*time.Millisecond, 3*time.Second, 20*time.Second)
					c.commitFor(c.upTo(5*time.Second), latency)
					if random.IntN(2) == 0 {
						time.Sleep(c.upTo(latency))
						c.elect()
					}
				}
				c.commitFor(3*time.Minute, 200*time.Millisecond)
				running.Wait()

				if n := c.store.View().LeaseCount(); n > 0 {
					t.Errorf("%d leases have not expired", n)
				}
				for _, client := range clients {
					renewed += client.renewed
					shortened += client.shortened
					if at, found := c.revoked[client.id]; found && client.promised.Sub(at) > time.Millisecond {
						t.Errorf("lease %d was revoked %v early", client.id, client.promised.Sub(at))
					}
				}
			})
		})
	}

	if shortened < renewed/20 {
		t.Errorf("only %d of %d responses had a shortened TTL, so the model hardly uses pins", shortened, renewed)
	}
}

// While the leader stays, a holder keeps its lease however long the disks pause, and whatever was in progress then.
func TestModel_pausesEndNoSession(t *testing.T) {
	const ttl, holders = 10, 10
	for seed := range modelSeeds() / 5 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newModelCluster(t, seed, 20*time.Millisecond)
				ctx, stop := context.WithCancel(t.Context())
				var running sync.WaitGroup
				for id := range int64(holders) {
					running.Go(func() {
						time.Sleep(c.upTo(3 * time.Second))
						if err := c.holdSession(ctx, id+1, ttl); ctx.Err() == nil {
							t.Errorf("session %d ended: %v", id+1, err)
						}
					})
				}

				for range 4 {
					c.commitFor(5*time.Second+c.upTo(5*time.Second), 50*time.Millisecond)
					time.Sleep(c.upTo(40 * time.Second))
				}
				c.commitFor(5*time.Second, 50*time.Millisecond)
				stop()
				running.Wait()
			})
		})
	}
}

func pick[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// commitFor commits entries for at least d. Up to latency passes before each commit.
func (c *modelCluster) commitFor(d, latency time.Duration) {
	for start := time.Now(); time.Since(start) < d; {
		time.Sleep(time.Millisecond + c.upTo(latency))
		c.commit(3)
	}
}

// grant proposes a lease at a member, which may have been replaced as the leader.
func (m *modelMember) grant(ctx context.Context, id, ttl int64) error {
	term, _ := m.Term()
	var grantErr error
	if err := m.propose(ctx, term, func(b *kv.Batch) { grantErr = b.Grant(id, ttl) }); err != nil {
		return err
	}
	return grantErr
}

// holdSession acts as etcd's client: it renews after a third of the last TTL, and gives up when that TTL has passed.
func (c *modelCluster) holdSession(ctx context.Context, id, ttl int64) error {
	leader := c.currentLeader()
	if err := leader.grant(ctx, id, ttl); err != nil {
		return err
	}

	for ctx.Err() == nil {
		left := time.Duration(ttl) * time.Second
		renewCtx, cancel := context.WithTimeout(ctx, left)
		time.Sleep(left / 3)

		var err error
		ttl, err = leader.lessor.AwaitRenewal(renewCtx, id, leader.lessor.Clock())
		cancel()
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// A modelClient grants a lease and renews it a few times, at random times and with random timeouts.
type modelClient struct {
	id     int64
	random *rand.Rand

	promised           time.Time // the latest deadline in a response, counted from its request
	renewed, shortened int
}

func (m *modelClient) run(ctx context.Context, c *modelCluster) {
	time.Sleep(c.upTo(40 * time.Second))
	ttl := pick[int64](m.random, 2, 3, 5, 10, 15, 30)
	member := c.currentLeader()

	sent := time.Now()
	if member.grant(ctx, m.id, ttl) == nil {
		m.request(ctx, sent, ttl, func(ctx context.Context) (int64, error) { return member.lessor.AwaitGrant(ctx, m.id) })
	}

	for range 1 + m.random.IntN(6) {
		time.Sleep(c.upTo(time.Duration(min(ttl, 12)) * time.Second))
		if m.random.IntN(3) > 0 {
			member = c.currentLeader()
		}
		l := member.lessor
		m.request(ctx, time.Now(), ttl, func(ctx context.Context) (int64, error) { return l.AwaitRenewal(ctx, m.id, l.Clock()) })
	}
}

// request records the promise in a response, if one arrives in time.
func (m *modelClient) request(ctx context.Context, sent time.Time, ttl int64, send func(context.Context) (int64, error)) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(m.random.Int64N(int64(7*time.Second))))
	defer cancel()
	got, err := send(ctx)
	if err != nil || got <= 0 {
		return
	}

	m.renewed++
	if got < ttl {
		m.shortened++
	}
	if deadline := sent.Add(time.Duration(got) * time.Second); deadline.After(m.promised) {
		m.promised = deadline
	}
}
