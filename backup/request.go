package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// Continuous is a continuous backup, for which the snapshots serve as bases.
type Continuous interface {
	// Continues is called before Member.Save, and reports whether the next snapshot is such a base.
	Continues(context.Context) bool
	// IndexOf returns the index of the last log entry in a file of Member.Save.
	IndexOf(path string) (uint64, error)
	// MinIndex returns the lowest index that the newest backup must have. The channel receives a
	// value when that may have risen.
	MinIndex() (uint64, <-chan struct{})
	// FirstBases returns the backups without which stored changes could not be restored.
	FirstBases(context.Context) ([]Name, error)
}

// withoutBases removes the backups from a list that continuous backup needs, or may need after an error.
func (k *Keeper) withoutBases(ctx context.Context, list []Stored) ([]Stored, error) {
	if k.opts.Continuous == nil || len(list) == 0 {
		return list, nil
	}
	needed, err := k.opts.Continuous.FirstBases(ctx)
	return slices.DeleteFunc(list, func(b Stored) bool {
		mayBeNeeded := err != nil && b.Index > 0
		return mayBeNeeded || slices.Contains(needed, b.Name)
	}), err
}

func (k *Keeper) minIndex() (uint64, <-chan struct{}) {
	if k.opts.Continuous != nil {
		return k.opts.Continuous.MinIndex()
	}
	return 0, nil
}

// lacksCAs reports whether a snapshot is from before an adoption. It is false while this member's clock is
// behind the time of the adoption, because no new snapshot would suffice either.
func (k *Keeper) lacksCAs(name Name) bool {
	adopted := k.opts.Member.AdoptedAt()
	return name.Time.Before(adopted) && !k.opts.Now().Before(adopted)
}

// isRecentEnough reports whether a snapshot is new enough to have the CAs, for Take, and for continuous backup.
func (k *Keeper) isRecentEnough(name Name, at time.Time) bool {
	if k.lacksCAs(name) {
		return false
	}
	index, _ := k.minIndex()
	k.mu.Lock()
	defer k.mu.Unlock()
	return name.Index >= index && !at.Before(k.requested)
}

// takePollInterval is how often Take looks for the outcome.
const takePollInterval = 20 * time.Millisecond

// Take makes Run take a backup now, and waits until it is stored or an attempt fails. If the members
// share a store, only the leader can do so.
func (k *Keeper) Take(ctx context.Context) (Good, error) {
	k.mu.Lock()
	requested := time.Now()
	failures := k.stats.Failures
	k.requested = requested
	k.mu.Unlock()
	wait.Signal(k.request)

	for {
		s := k.Stats()
		leads, _ := k.opts.Member.Leads()
		switch {
		case !s.Last.At.Before(requested):
			return s.Last, nil
		case s.Failures > failures && s.Failure != "":
			return Good{}, errors.New(s.Failure)
		case !leads && !k.opts.Own:
			return Good{}, errors.New("the leader changed during the backup; try again")
		case !wait.For(ctx, takePollInterval):
			return Good{}, ctx.Err()
		}
	}
}
