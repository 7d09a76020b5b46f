package lease

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// newAgedGroup starts a group with leases of an hour, whose next renewals each need an entry.
func newAgedGroup(t *testing.T, leases int64) *group {
	t.Helper()
	g := newGroupWithLeader(t, 7)
	for id := range leases {
		g.grant(t, id, time.Hour)
	}
	time.Sleep(10 * time.Second)
	return g
}

func TestLessor_loneRenewalTakesOneCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const leases = 90
		g := newAgedGroup(t, leases)

		delayed := 0
		for id := range int64(leases) {
			sent := time.Now()
			g.keepAlive(t, id, time.Hour)
			switch took := time.Since(sent); {
			case took < commitTime:
				t.Errorf("the renewal of lease %d was not replicated", id)
			case took > commitTime:
				delayed++
			}
		}

		if delayed > leases/9 {
			t.Errorf("%d of %d consecutive renewals waited for a batch", delayed, leases)
		}
	})
}

func TestLessor_frequentRenewalsShareEntries(t *testing.T) {
	for _, mean := range []time.Duration{time.Millisecond, 5 * time.Millisecond, 20 * time.Millisecond} {
		random := rand.New(rand.NewPCG(1, 0))
		for name, gap := range map[string]func() time.Duration{
			"regular": func() time.Duration { return mean },
			"random":  func() time.Duration { return time.Duration(random.ExpFloat64() * float64(mean)) },
		} {
			t.Run(name+" "+mean.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					const leases = 500
					g := newAgedGroup(t, leases)
					start := time.Now()
					before := g.entryCount()

					var clients sync.WaitGroup
					for id := range int64(leases) {
						clients.Go(func() { g.keepAlive(t, id, time.Hour) })
						time.Sleep(gap())
					}
					clients.Wait()

					limit := int(time.Since(start)/(renewalPause+commitTime)) + 1 + maxUnbatched
					if n := g.entryCount() - before; n > limit {
						t.Errorf("%d entries, want at most %d", n, limit)
					}
				})
			})
		}
	}
}
