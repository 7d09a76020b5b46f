package grpcserver

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

func TestAllowance_fleetWaitsForMemory(t *testing.T) {
	var started atomic.Int64
	withBudget(t, slowCalls(time.Second, &started), nil, func(t *testing.T, f *budgetFixture) {
		release := f.exhaust(budget.Requests)
		var bursts []func() int64
		for range 3 * f.maxLargeConns() {
			bursts = append(bursts, f.burst(f.client(t), 1, 10))
		}
		if got, want := started.Load(), 2*f.maxLargeConns(); got != want {
			t.Errorf("%d calls run outside the budget, want %d", got, want)
		}

		release()
		for _, refused := range bursts {
			if refused() > 0 {
				t.Error("a call was refused")
			}
		}

		f.Stop()
		if f.largeConns.Load() != 0 || f.smallExemptions.Load() != 0 {
			t.Error("allowances or exemptions have leaked")
		}
	})
}
