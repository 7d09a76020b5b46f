//go:build interop

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
)

const (
	renewedLeases   = 1000 // renewed all the time
	unrenewedLeases = 300  // never renewed
	// leaseExpirySlack is how late a lease may expire, excluding time without a leader. It allows for a check every 250 ms,
	// 1,000 expiries per second, and a busy machine.
	leaseExpirySlack = 2 * time.Second
	// leaderChangeSlack is the time that each change of the leader may add.
	leaderChangeSlack = 3 * time.Second
	// leaderlessThreshold is the write latency above which the cluster counts as leaderless.
	leaderlessThreshold = time.Second
)

// leaseTTL returns the TTL of the n-th lease, from 5 to 15 seconds, or to 9 for those that nobody renews, so that
// the test ends.
func leaseTTL(n int, kept bool) time.Duration {
	if kept {
		return time.Duration(5+n%11) * time.Second
	}
	return time.Duration(5+2*(n%3)) * time.Second
}

// leaseKey is one key and its lease.
type leaseKey struct {
	key                   string
	id                    clientv3.LeaseID
	ttl                   time.Duration
	grantSent, grantAcked time.Time // when the grant was sent and acknowledged
	revision              int64
	abandoned             atomic.Bool // set if the client stopped renewing
}

// renewable reports whether a client that renews every third of the TTL can keep the lease through an outage.
// etcd's client gives up after one TTL without a response, although the members do not count that time.
func (l *leaseKey) renewable(outage time.Duration) bool { return outage < l.ttl*2/3-time.Second }

// leaseFixture holds leases with one key each, and a watch on those keys. It connects to two members that the fault
// does not affect.
type leaseFixture struct {
	t                    *testing.T
	ctx                  context.Context
	client               *clientv3.Client
	keptAlive, unrenewed []*leaseKey // the renewed and the unrenewed leases
	renewed              atomic.Int64
	outage               atomic.Int64  // how long writes waited for a leader, in nanoseconds
	writeStart           atomic.Int64  // start of the write in flight, in nanoseconds, or 0
	diskDelay            time.Duration // how much a slow disk may delay an expiry
	term                 uint64        // the raft term before the fault

	mu        sync.Mutex
	deletedAt map[string]time.Time // when the watch saw each key's deletion
}

// newLeaseFixture grants the leases through the given members, and starts the renewals, the watch and a background writer.
func newLeaseFixture(t *testing.T, g *group, renew func(*leaseFixture, *leaseKey), through ...*member) *leaseFixture {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	var work sync.WaitGroup
	t.Cleanup(func() { cancel(); work.Wait() })
	b := &leaseFixture{t: t, ctx: ctx, client: g.Client(through...), deletedAt: map[string]time.Time{}}
	b.term = b.raftTerm(through[0])
	work.Go(b.watch)
	work.Go(b.write)
	b.keptAlive = b.grant("l/kept/", renewedLeases, true, func(l *leaseKey) { work.Go(func() { renew(b, l) }) })
	b.unrenewed = b.grant("l/left/", unrenewedLeases, false, func(*leaseKey) {})
	return b
}

// grant grants leases and reports each one immediately, because on a busy machine granting all of them may take
// longer than the shortest TTL.
func (b *leaseFixture) grant(prefix string, n int, kept bool, onGrant func(*leaseKey)) []*leaseKey {
	b.t.Helper()
	leases := make([]*leaseKey, n)
	var wg sync.WaitGroup
	for worker := range 50 {
		wg.Go(func() {
			for i := worker; i < n; i += 50 {
				l := &leaseKey{key: fmt.Sprint(prefix, i), ttl: leaseTTL(i, kept), grantSent: time.Now()}
				resp, err := b.client.Grant(b.ctx, int64(l.ttl/time.Second))
				if err != nil {
					b.t.Error(err)
					return
				}
				l.id = resp.ID
				l.grantAcked = time.Now()

				put, err := b.client.Put(b.ctx, l.key, "v", clientv3.WithLease(l.id))
				if err != nil {
					b.t.Error(err)
					return
				}
				l.revision = put.Header.Revision
				leases[i] = l
				onGrant(l)
			}
		})
	}

	wg.Wait()
	if b.t.Failed() {
		b.t.FailNow()
	}
	return leases
}

func (b *leaseFixture) raftTerm(m *member) uint64 {
	b.t.Helper()
	s, err := b.client.Status(b.ctx, m.ClientURL())
	if err != nil {
		b.t.Fatal(err)
	}
	return s.RaftTerm
}

// renew renews a lease over the shared keep-alive stream.
func (b *leaseFixture) renew(l *leaseKey) {
	ch, err := b.client.KeepAlive(b.ctx, l.id)
	if err != nil {
		b.t.Error(err)
		return
	}
	for range ch {
		b.renewed.Add(1)
	}
	if b.ctx.Err() == nil {
		l.abandoned.Store(true)
	}
}

// renewOnNewStreams renews a lease every third of its TTL, on a new stream each time. Unlike etcd's client, it never
// gives up.
func (b *leaseFixture) renewOnNewStreams(l *leaseKey) {
	for b.ctx.Err() == nil {
		if _, err := b.client.KeepAliveOnce(b.ctx, l.id); errors.Is(err, rpctypes.ErrLeaseNotFound) {
			b.t.Errorf("%s: its lease of %v no longer exists", l.key, l.ttl)
			return
		} else if err == nil {
			b.renewed.Add(1)
		}
		select {
		case <-time.After(l.ttl / 3):
		case <-b.ctx.Done():
		}
	}
}

// watch records when keys are deleted.
func (b *leaseFixture) watch() {
	for resp := range b.client.Watch(b.ctx, "l/", clientv3.WithPrefix(), clientv3.WithFilterPut(), clientv3.WithRev(1)) {
		if err := resp.Err(); err != nil && b.ctx.Err() == nil {
			b.t.Errorf("the watch has ended: %v", err)
		}
		b.mu.Lock()
		for _, ev := range resp.Events {
			b.deletedAt[string(ev.Kv.Key)] = time.Now()
		}
		b.mu.Unlock()
	}
}

// write writes continuously, to measure the time without a leader.
func (b *leaseFixture) write() {
	for b.ctx.Err() == nil {
		began := time.Now()
		b.writeStart.Store(began.UnixNano())
		ctx, cancel := context.WithTimeout(b.ctx, 10*time.Second)
		_, _ = b.client.Put(ctx, "other", "v") // only the latency matters
		cancel()
		if took := time.Since(began); took > leaderlessThreshold {
			b.outage.Add(int64(took))
		}
		b.writeStart.Store(0)
		time.Sleep(50 * time.Millisecond) // leaves CPU time for the members
	}
}

// leaderless returns how long writes waited for a leader so far.
func (b *leaseFixture) leaderless() time.Duration {
	waited := time.Duration(b.outage.Load())
	if began := b.writeStart.Load(); began != 0 {
		if inFlight := time.Since(time.Unix(0, began)); inFlight > leaderlessThreshold {
			waited += inFlight
		}
	}
	return waited
}

// verifyExpiry waits for the unrenewed leases to expire, and checks their expiry times. The renewed leases must still
// exist.
func (b *leaseFixture) verifyExpiry(witness *member) {
	b.t.Helper()
	testkit.UntilNoError(b.t, time.Minute, "unrenewed leases to expire", func() error {
		b.mu.Lock()
		defer b.mu.Unlock()
		n := 0
		for _, l := range b.unrenewed {
			if b.deletedAt[l.key].IsZero() {
				n++
			}
		}
		if n > 0 {
			return fmt.Errorf("%d of %d remain", n, len(b.unrenewed))
		}
		return nil
	})

	leaderChanges := b.raftTerm(witness) - b.term
	outage := b.leaderless()
	allowedDelay := leaseExpirySlack + b.diskDelay + time.Duration(leaderChanges)*leaderChangeSlack + outage

	b.mu.Lock()
	defer b.mu.Unlock()
	var maxDelay time.Duration
	for _, l := range b.unrenewed {
		deletedAt := b.deletedAt[l.key]
		if lived := deletedAt.Sub(l.grantSent); lived < l.ttl {
			b.t.Errorf("%s was deleted %v after its lease of %v was requested", l.key, lived, l.ttl)
		}
		delay := deletedAt.Sub(l.grantAcked) - l.ttl
		if maxDelay = max(maxDelay, delay); delay > allowedDelay {
			b.t.Errorf("%s was deleted %v after the expiry of its lease of %v, %v are allowed", l.key, delay, l.ttl, allowedDelay)
		}
	}

	resp, err := b.client.Get(b.ctx, "l/kept/", clientv3.WithPrefix())
	if err != nil {
		b.t.Fatal(err)
	}
	modRevisions := map[string]int64{}
	for _, kv := range resp.Kvs {
		modRevisions[string(kv.Key)] = kv.ModRevision
	}

	excused := 0
	for _, l := range b.keptAlive {
		if l.abandoned.Load() && !l.renewable(outage) {
			excused++
			continue
		}
		if l.abandoned.Load() {
			b.t.Errorf("%s: its lease of %v could not be renewed any more", l.key, l.ttl)
		}
		if !b.deletedAt[l.key].IsZero() || modRevisions[l.key] != l.revision {
			b.t.Errorf("%s, of a lease of %v that was renewed, is gone", l.key, l.ttl)
		}
	}

	b.t.Logf("%d renewals; %d changes of the leader, %v without one, for which a client gave up %d leases; leases expired up to %v late, of %v that are allowed",
		b.renewed.Load(), leaderChanges, outage.Round(time.Millisecond), excused, maxDelay.Round(time.Millisecond), allowedDelay.Round(time.Millisecond))
}
