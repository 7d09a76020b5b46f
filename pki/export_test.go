package pki

import (
	"context"
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/pki/ledger"
)

// The model in years_test.go follows the advice of package notice, which imports this package. So it is an external
// test, and gets the fake cluster from here.

type FakeLog = fakeLog

// RestoreLog returns the ledger that a restore of a backup creates. Without a backup, it is empty.
func RestoreLog(t testing.TB, backup []*ledger.Changes) *FakeLog {
	log := newFakeLog(t, backup...)
	log.applied = slices.Clone(backup)
	return log
}

func (a *fakeLog) Backup() []*ledger.Changes { return slices.Clone(a.applied) }

func (a *fakeLog) View() *ledger.View { return a.view }

// Leader returns the cluster as its leader sees it.
func (a *fakeLog) Leader() Cluster { return fakeMember{a, a.leader} }

// MaintainOnce is one round of Run.
func (r *Renewer) MaintainOnce(ctx context.Context, c Cluster) error {
	r.Attach(c)
	_, err := r.maintainOnce(ctx, c, c.Ledger())
	return err
}
