package lease

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// However slow the commits are, a holder gets prompt responses. Whenever the leader is then replaced, the next
// one honors the last response.
func TestLessor_renewsWhileCommitsAreSlow(t *testing.T) {
	for _, ttl := range []time.Duration{5 * time.Second, 15 * time.Second} {
		for _, slow := range []time.Duration{800 * time.Millisecond, 4 * time.Second, 20 * time.Second} {
			t.Run(fmt.Sprintf("TTL %v, commits of %v", ttl, slow), func(t *testing.T) {
				for renewals := 1; renewals < 30; renewals += 2 {
					synctest.Test(t, func(t *testing.T) { renewThenFailOver(t, ttl, slow, renewals) })
				}
			})
		}
	}
}

func renewThenFailOver(t *testing.T, ttl, slow time.Duration, renewals int) {
	g := newGroup(t, ttl)
	g.diskLatency = slow
	g.lead(0)

	var promised time.Time
	for range renewals {
		time.Sleep(ttl / 3)
		sent := time.Now()
		got, err := g.renew(t.Context())
		if took := time.Since(sent); err != nil || took > shortenAfter+pinAfter || got < ttl/2 {
			t.Fatalf("renewed for %v after %v: %v", got, took, err)
		}
		promised = sent.Add(got)
	}

	g.lead(1)
	<-g.expired
	if early := promised.Sub(g.expiredAt.Add(-slow)); early > 0 {
		t.Errorf("after %d renewals, the next leader revoked the lease %v early", renewals, early)
	}
}

// A leader that may have been replaced promises nothing beyond the log.
func TestLessor_pinsOnlyWhileConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 10*time.Second)
		g.diskLatency = time.Minute
		g.lead(0)
		time.Sleep(3 * time.Second)

		g.partitioned.Store(true)
		time.AfterFunc(5*time.Second, func() { g.lead(-1) })
		l := g.lessors[0]
		if ttl, err := l.AwaitRenewal(t.Context(), testLeaseID, l.Clock()); err == nil {
			t.Errorf("renewed for %d s", ttl)
		}
	})
}

func TestLessor_pinsShareConfirmations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const leases = 500
		g := newAgedGroup(t, leases)
		g.mu.Lock()
		g.diskLatency = time.Minute
		g.mu.Unlock()

		var clients sync.WaitGroup
		for id := range int64(leases) {
			clients.Go(func() {
				l := g.lessors[0]
				if _, err := l.AwaitRenewal(t.Context(), id, l.Clock()); err != nil {
					t.Errorf("lease %d: %v", id, err)
				}
			})
			time.Sleep(time.Millisecond)
		}
		clients.Wait()

		if n := g.confirmations.Load(); n == 0 || n > 3 {
			t.Errorf("%d confirmations for %d renewals in half a second", n, leases)
		}
	})
}
