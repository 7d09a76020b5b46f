package membership

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/internal/autopilot"
)

// Deprecated: the interval of a Reconciler follows from the election timeout.
const LookEvery = time.Second

// Deprecated: use Reconciler.
type Replacer = Reconciler

// Deprecated: use Manager.NewReconciler.
func NewReplacer(m *Manager, after time.Duration) *Replacer {
	tick := min(LookEvery, after/4)
	return &Reconciler{m: m, policy: autopilot.Policy{Tick: tick, Cooldown: tick, DeadAfter: after, TransferDelay: 10 * tick}}
}

// Deprecated: use Manager.Reconcile.
func (m *Manager) ReplaceDead(ctx context.Context) { m.Reconcile(ctx) }
