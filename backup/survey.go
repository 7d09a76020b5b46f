package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// listing is the content of the store.
type listing struct {
	all []Stored
	// own has the backups with this cluster's ID, in order; only this member's if each member
	// has its own store. They may be of several histories.
	own []Stored
	// unverified are the objects that this member uploaded and could not verify. They are not in own.
	unverified []Stored
	// foreign is the number of backups with other cluster IDs.
	foreign int
	// listable is false for a store that cannot be listed.
	listable bool
}

// Examiner knows how the backups in the store are related.
type Examiner interface {
	// Snapshots replaces Store.List. It may omit the backups with other cluster IDs.
	Snapshots(context.Context) ([]Stored, error)
	// Examine is called with that list before a backup is stored, and may change Options.Incarnation.
	// It returns Stats.Conflict and Stats.Others, and whether a backup is due now.
	Examine(ctx context.Context, list []Stored, last Name) (conflict, others string, due bool, err error)
}

func (k *Keeper) list(ctx context.Context) (l listing, err error) {
	ctx, stop := withStallTimeout(ctx, k.opts.stallTimeout()/2)
	defer stop()

	list := k.opts.Store.List
	if k.opts.Examiner != nil {
		list = k.opts.Examiner.Snapshots
	}
	all, err := list(ctx)
	switch {
	case errors.Is(err, errNoList):
		return l, nil
	case err != nil:
		return l, fmt.Errorf("list the backups: %w", withCause(ctx, err))
	}

	l.listable = true
	l.all = all
	for _, b := range all {
		switch {
		case b.Cluster != k.opts.Cluster:
			l.foreign++
		case slices.Contains(k.record.Unverified, b.Name.String()):
			l.unverified = append(l.unverified, b)
		case !k.opts.Own || b.Member == k.opts.ID:
			l.own = append(l.own, b)
		}
	}
	sortBackups(l.own)
	return l, nil
}

// scanStore lists the store, and forgets the newest known backup if it is missing there. It never adopts a listed
// backup, because only one that a member has verified counts.
func (k *Keeper) scanStore(ctx context.Context) (listing, error) {
	last := k.Stats().Last // before the listing, which must include it
	l, err := k.list(ctx)
	k.lastScan = time.Now()
	if err != nil || !l.listable {
		return l, err
	}

	l.own = slices.DeleteFunc(l.own, func(b Stored) bool { // a truncated backup counts as missing
		shorterThanLast := b.Name == last.Name && b.Size < last.Size
		shorterThanRecorded := b.Size < k.record.Size && b.Name.String() == k.record.Name
		return shorterThanLast || shorterThanRecorded
	})

	if !last.At.IsZero() && !History(l.own).contains(last.Name) {
		k.forget(last.Name)
	}
	if g, ok := k.recorded(); ok && History(l.own).contains(g.Name) {
		k.Heard(g)
	}

	k.update(func(s *Stats) {
		if History(l.own).contains(s.Last.Name) {
			s.Confirmed = time.Now()
		}
	})
	return l, nil
}

// keepConfirming looks for the newest backup every minute until stop is called, because taking the
// next one may last much longer.
func (k *Keeper) keepConfirming(ctx context.Context) (stop func()) {
	store, canList := k.opts.Store.(ObjectStore)
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for canList && wait.For(ctx, recheckInterval) {
			_ = store.ListFrom(ctx, k.Stats().Last.Name.String(), "", func(string, int64) bool { // the backup reports a failure
				k.update(func(s *Stats) { s.Confirmed = time.Now() })
				return false
			})
		}
	})
	return func() { cancel(); running.Wait() }
}

// forget stops counting a backup that is missing from the store.
func (k *Keeper) forget(name Name) {
	k.opts.Log.Warn().Stringer("name", name).Msg("the newest backup is missing from the destination of --backup-to, or truncated")
	k.mu.Lock()
	defer k.mu.Unlock()
	k.missing = name
	if k.stats.Last.Name == name {
		k.stats.Last = Good{}
	}
}

// prober is a Store that can test whether it would accept a backup, without storing one.
type prober interface {
	probe(ctx context.Context, name Name) error
}

var (
	_ prober = directory{}
	_ prober = (*bucket)(nil)
	_ prober = command{}
)

// probe tests the store while no backup is due, so that a fault shows before it is needed.
func (k *Keeper) probe(ctx context.Context) error {
	p, ok := k.opts.Store.(prober)
	if !ok {
		return nil
	}
	ctx, stop := withStallTimeout(ctx, k.opts.stallTimeout()/2)
	defer stop()
	if err := p.probe(ctx, Name{Cluster: k.opts.Cluster, Member: k.opts.ID, Time: k.opts.Now()}); err != nil {
		return fmt.Errorf("test the backup destination: %w", withCause(ctx, err))
	}
	return nil
}

// examine reports the backups in the store that do not belong to this cluster.
func (k *Keeper) examine(ctx context.Context, l listing) (err error) {
	previous := k.Stats()
	backupDue := false
	var conflict, note string
	if k.opts.Examiner == nil {
		conflict, note = l.describeOthers(previous.Last.Name)
	} else if conflict, note, backupDue, err = k.opts.Examiner.Examine(ctx, l.all, previous.Last.Name); err != nil {
		return err
	}

	k.update(func(s *Stats) {
		s.Conflict = conflict
		s.Others = note
		if backupDue {
			k.requested = time.Now()
		}
	})

	switch {
	case conflict != "" && previous.Conflict == "":
		k.opts.Log.Warn().Msg(conflict)
	case note != "" && note != previous.Others:
		k.opts.Log.Warn().Msg(note)
	}
	return nil
}

// describeOthers judges the other histories by their names alone.
func (l listing) describeOthers(last Name) (conflict, note string) {
	own, others := splitHistories(l.own, last)
	if own == nil {
		return "", ""
	}
	if lost := own.conflictingHistory(others); lost != nil {
		conflict = fmt.Sprintf("the backups of this cluster start at revision %d, but an earlier cluster with the same ID had reached revision %d (%s). "+
			"If this cluster lost its data, restore that backup. Otherwise move the earlier cluster's backups elsewhere; \"conclave snapshot list\" shows them",
			own[0].Revision, lost.Newest().Revision, lost.Newest().Name)
	}
	if l.foreign > 0 || len(others) > 0 {
		note = "the destination also has backups of another cluster or incarnation, which retention does not delete"
	}
	return conflict, note
}

// prune deletes the expired backups of the history that latest continues, and this member's
// unverified uploads that a verified backup has superseded. latest need not be stored yet. thin
// never deletes the newest backup.
func (k *Keeper) prune(ctx context.Context, latest Name) {
	l, err := k.list(ctx)
	if err == nil {
		err = k.examine(ctx, l)
	}
	if err == nil {
		expired, basesErr := k.withoutBases(ctx, k.deletable(l, latest))
		locked, deleteErr := k.deleteAll(ctx, expired)
		k.reportRetained(ctx, locked)
		err = errors.Join(basesErr, deleteErr)
	}
	if ctx.Err() != nil {
		return
	}

	failure := ""
	if err != nil {
		failure = err.Error()
		k.opts.Log.Warn().Err(err).Msg("cannot delete old backups; retrying after the next backup")
	}
	k.update(func(s *Stats) { s.RetentionFailure = failure })
}

// versioner is a Store that may keep the backups that were deleted.
type versioner interface {
	// retentionWarning returns a warning if there is evidence that deletions free no space.
	retentionWarning(ctx context.Context) string
}

var _ versioner = (*bucket)(nil)

// reportRetained warns if expired backups still take space. locked is how many could not be deleted
// because of a lock.
func (k *Keeper) reportRetained(ctx context.Context, locked int) {
	warning := ""
	if locked > 0 {
		warning = "the bucket's retention lock protects expired backups; they are deleted after the lock expires"
	} else if v, ok := k.opts.Store.(versioner); ok && !k.opts.Keep.All {
		ctx, stop := withStallTimeout(ctx, k.opts.stallTimeout()/2)
		defer stop()
		warning = v.retentionWarning(ctx)
	}
	if ctx.Err() != nil {
		return
	}
	if warning != "" && warning != k.Stats().RetentionWarning {
		k.opts.Log.Warn().Msg(warning)
	}
	k.update(func(s *Stats) { s.RetentionWarning = warning })
}

// deletable returns the backups that thin may delete.
func (k *Keeper) deletable(l listing, latest Name) (out []Stored) {
	list := l.own
	stored := History(l.own).contains(latest)
	if stored {
		out = l.unverified
	} else {
		list = append(slices.Clone(list), Stored{Name: latest})
	}

	own, others := splitHistories(list, latest)
	// Keep the first backup after the revision moved backwards: it is what separates the two histories.
	boundary := Name{}
	if own.conflictingHistory(others) != nil {
		boundary = own[0].Name
	}
	if !stored {
		own = slices.DeleteFunc(own, func(b Stored) bool { return b.Name == latest })
	}

	for _, b := range k.opts.Keep.expired(own, k.opts.Now(), k.opts.period()) {
		if b.Name != boundary && b.Name != k.Stats().Last.Name {
			out = append(out, b)
		}
	}
	return out
}

// deleteAll continues after an error. It returns the number of locked backups, and the first other error.
func (k *Keeper) deleteAll(ctx context.Context, list []Stored) (locked int, firstErr error) {
	ctx, stop := withStallTimeout(ctx, k.opts.stallTimeout())
	defer stop()

	for _, b := range list {
		err := k.opts.Store.Delete(ctx, b.Name)
		if errors.Is(err, errLocked) {
			locked++
			err = nil
		}
		if err != nil && firstErr == nil {
			firstErr = fmt.Errorf("delete %s: %w", b.Name, withCause(ctx, err))
		}

		if ctx.Err() != nil {
			break
		}
		if err == nil {
			reportProgress(ctx)
		}
	}
	return locked, firstErr
}
