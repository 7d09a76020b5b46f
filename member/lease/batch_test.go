package lease

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// newAgedGroup starts a group with leases of an hour, whose next renewals each need an entry.
func newAgedGroup(t *testing.T, leases int64) *group {
	t.Helper()
	g := newGroupWithLeader(t)
	for id := range leases {
		g.grant(t, id, time.Hour)
	}
	time.Sleep(10 * time.Second)
	return g
}

// Each caller renews its leases one after the other, and waits for each response.
func TestLessor_waitingCallersNeedOneCommit(t *testing.T) {
	const network = commitTime / 8
	for _, callers := range []int64{1, 2, 5} {
		t.Run(fmt.Sprint(callers), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const each = 60
				g := newAgedGroup(t, callers*each)
				start := time.Now()

				var running sync.WaitGroup
				for caller := range callers {
					running.Go(func() {
						for i := range int64(each) {
							time.Sleep(network + time.Duration(caller)*network/4)
							g.keepAlive(t, caller*each+i, time.Hour)
						}
					})
				}
				running.Wait()

				if mean := time.Since(start) / each; mean < commitTime || mean > commitTime+3*network {
					t.Errorf("a renewal took %v on average, and a commit takes %v", mean, commitTime)
				}
			})
		})
	}
}

// Independent clients renew at random times. A renewal waits at most for the entry in progress, for as long again,
// and for its own entry. The more renewals there are, the more share an entry.
func TestLessor_independentRenewals(t *testing.T) {
	for _, c := range []struct {
		gap        time.Duration
		median     time.Duration
		maxEntries int
	}{
		{10 * time.Millisecond, commitTime, 500},
		{time.Millisecond, 2 * commitTime, 150},
		{100 * time.Microsecond, 2 * commitTime, 20},
	} {
		t.Run(c.gap.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const leases = 500
				g := newAgedGroup(t, leases)
				random := rand.New(rand.NewPCG(1, 0))
				before := g.entryCount()

				took := make([]time.Duration, leases)
				var clients sync.WaitGroup
				for id := range int64(leases) {
					clients.Go(func() {
						sent := time.Now()
						g.keepAlive(t, id, time.Hour)
						took[id] = time.Since(sent)
					})
					time.Sleep(time.Duration(random.ExpFloat64() * float64(c.gap)))
				}
				clients.Wait()

				slices.Sort(took)
				if median, longest := took[leases/2], took[leases-1]; median > c.median || longest > 3*commitTime {
					t.Errorf("the median renewal took %v, and the longest %v", median, longest)
				}
				if n := g.entryCount() - before; n > c.maxEntries {
					t.Errorf("%d entries, want at most %d", n, c.maxEntries)
				}
			})
		})
	}
}
