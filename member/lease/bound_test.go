package lease

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/kv"
)

// newGroupWithLeader starts a group without leases, in which member 0 leads term 1.
func newGroupWithLeader(t *testing.T) *group {
	t.Helper()
	g := newGroup(t, 0)
	g.lead(0)
	synctest.Wait()
	return g
}

// grant grants a lease in term 1, as a member does for a client.
func (g *group) grant(t *testing.T, id int64, ttl time.Duration) {
	t.Helper()
	seconds := int64(ttl / time.Second)
	var grantErr error
	if err := g.commit(1, func(b *kv.Batch) { grantErr = b.Grant(id, seconds) }); err != nil || grantErr != nil {
		t.Fatal(err, grantErr)
	}
	if remaining, err := g.lessors[0].AwaitGrant(t.Context(), id); err != nil || remaining != seconds {
		t.Fatalf("lease %d was granted for %d s of %v, %v", id, remaining, ttl, err)
	}
}

// keepAlive renews a lease in term 1.
func (g *group) keepAlive(t *testing.T, id int64, ttl time.Duration) {
	t.Helper()
	l := g.lessors[0]
	if got, err := l.AwaitRenewal(t.Context(), id, l.Clock()); err != nil || got != int64(ttl/time.Second) {
		t.Errorf("lease %d was renewed for %d s of %v, %v", id, got, ttl, err)
	}
}

func (g *group) entryCount() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.entries
}

// A holder is a lease, with the times of the request and the response of its last grant or renewal.
type holder struct {
	ttl         time.Duration
	sent, acked time.Time
}

// check fails if the lease would expire early or late, whether the leader stays or is replaced now. It assumes that
// later leaders extend the remaining time by at most a twentieth.
func (h holder) check(t *testing.T, g *group, id int64) (exists bool) {
	t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()

	v := g.store.View()
	age := time.Since(h.acked)
	e, exists := v.Lease(id)
	var remaining time.Duration
	if exists {
		remaining = max(0, time.Duration(e.Deadline+slack-v.LeaseClock())*time.Millisecond)
	}

	if earliest := time.Since(h.sent) + remaining; earliest < h.ttl-time.Millisecond {
		t.Fatalf("a lease of %v can expire after %v", h.ttl, earliest)
	}
	if latest := age + remaining + remaining/20 + tickInterval; exists && latest > h.ttl*5/4+4*time.Second {
		t.Fatalf("if the leader changes %v after the renewal, a lease of %v can last %v", age, h.ttl, latest)
	}
	if exists && age > h.ttl+tickInterval+4*commitTime {
		t.Fatalf("a lease of %v exists after %v with one leader", h.ttl, age)
	}
	return exists
}

// The bound holds wherever a random sequence of grants and renewals is cut off by the worst leader changes.
// TestLessor_expiresWhileLeadershipMoves checks the share by which a new leader extends a lease.
func TestLessor_boundAtEveryMoment(t *testing.T) {
	for seed, ttls := range [][]int{{2, 3, 5}, {10}, {7, 12, 20}, {60}, {2, 10, 600}, {3600, 3600, 30, 2}} {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroupWithLeader(t)
				rnd := rand.New(rand.NewPCG(uint64(seed), 0))
				holders := map[int64]holder{}
				for n := range int64(25) {
					// Renew a random lease if it is still alive, or else grant a new one.
					id := rnd.Int64N(n + 1)
					sent := time.Now()
					h, found := holders[id]
					if found && time.Since(h.sent) < h.ttl {
						g.keepAlive(t, id, h.ttl)
					} else {
						id = n
						h.ttl = time.Duration(ttls[rnd.IntN(len(ttls))]) * time.Second
						g.grant(t, id, h.ttl)
						if rnd.IntN(2) == 0 { // as etcd's client does
							g.keepAlive(t, id, h.ttl)
						}
					}
					holders[id] = holder{h.ttl, sent, time.Now()}

					// Let a random time pass in growing steps, and check all leases after each step.
					for range rnd.IntN(200) {
						time.Sleep(47*time.Millisecond + min(time.Since(sent)/30, 5*time.Second))
						for id, h := range holders {
							if !h.check(t, g, id) {
								delete(holders, id)
							}
						}
						if rnd.IntN(100) == 0 || len(holders) == 0 {
							break
						}
					}
				}
			})
		})
	}
}

// A lease is granted while the replicated clock is stale, beside a longer one. Its first term ends just before
// an entry, and then leadership keeps moving.
func TestLessor_boundOfMixedTTLs(t *testing.T) {
	for _, c := range []struct{ ttl, first, term time.Duration }{
		{2 * time.Second, 990 * time.Millisecond, 490 * time.Millisecond},
		{10 * time.Second, 2990 * time.Millisecond, 1990 * time.Millisecond},
		{time.Minute, 9 * time.Second, 20 * time.Second},
		{time.Hour, 119 * time.Second, 10 * time.Minute},
	} {
		t.Run(fmt.Sprint(c.ttl), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroupWithLeader(t)
				g.grant(t, 1, 9_000_000_000*time.Second)
				time.Sleep(100 * time.Second)

				sent := time.Now()
				g.grant(t, testLeaseID, c.ttl)
				g.keepAlive(t, testLeaseID, c.ttl)
				if took := time.Since(sent); took >= renewalPause {
					t.Errorf("the grant took %v", took)
				}

				time.Sleep(c.first)
				bound := c.ttl*5/4 + 4*time.Second
				g.rotate(c.term, 0, 2*bound)
				if !wait.IsClosed(g.expired) {
					t.Fatal("the lease has not expired")
				}
				if lived := g.expiredAt.Sub(sent); lived < c.ttl || lived > bound {
					t.Errorf("the lease expired after %v", lived)
				}
			})
		})
	}
}

func TestLessor_entriesOfALongLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroupWithLeader(t)
		g.grant(t, testLeaseID, time.Hour)
		<-g.expired
		if n := g.entryCount(); n > 70 {
			t.Errorf("%d entries in an hour, want at most 70", n)
		}
	})
}

// etcd's client renews a lease of 10 s every 3.5 s, which is more than the slack.
func TestLessor_entriesOfKeptLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl, leases = 10 * time.Second, 30
		g := newGroupWithLeader(t)
		before := 0

		for round := range 12 {
			if round == 2 {
				before = g.entryCount()
			}
			for id := range int64(leases) {
				next := time.Now().Add(3501 * time.Millisecond / leases)
				if round == 0 {
					g.grant(t, id, ttl)
				}
				g.keepAlive(t, id, ttl)
				time.Sleep(time.Until(next))
			}
		}

		if n := g.entryCount() - before; n > 40 {
			t.Errorf("%d entries for 300 renewals in 35 s, want about one per second", n)
		}
	})
}

// Two followers each send one request at a time. With a slow disk, a renewal that misses an entry waits for two.
func TestLessor_followersShareSlowEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl, leases = time.Minute, 20
		g := newGroup(t, 0)
		g.diskLatency = 400 * time.Millisecond
		g.lead(0)
		synctest.Wait()
		for id := range int64(leases) {
			g.grant(t, id, ttl)
		}
		time.Sleep(10 * time.Second) // longer than the slack, so that each renewal needs an entry

		var followers sync.WaitGroup
		for first := range int64(2) {
			followers.Go(func() {
				for id := first; id < leases; id += 2 {
					time.Sleep(time.Duration(1+first) * time.Millisecond) // the network
					sent := time.Now()
					g.keepAlive(t, id, ttl)
					if took := time.Since(sent); id > 3 && took > g.diskLatency+2*renewalPause {
						t.Errorf("the renewal of lease %d took %v", id, took)
					}
				}
			})
		}
		followers.Wait()
	})
}
