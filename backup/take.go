package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"filippo.io/age"
)

// backUp stores a new snapshot if one is due, and otherwise tests the store. It reports whether it
// stored one.
func (k *Keeper) backUp(ctx context.Context) (stored bool, err error) {
	began := time.Now()
	if !k.opts.Own {
		k.Heard(k.opts.Member.Tell(ctx, k.Stats().Last))
	}
	if !k.Stats().Last.At.IsZero() {
		// The snapshot comes first, since it serves as a backup until the store responds.
		if err := k.stage(ctx, Name{}, began); err != nil {
			return false, err
		}
	}

	l, listErr := k.scanStore(ctx)
	if listErr == nil {
		listErr = k.examine(ctx, l)
	}

	// Stage a snapshot even if the listing failed, so that a local one exists while the store is unavailable.
	newest := k.newestOwn(l)
	if err := k.stage(ctx, newest, began); err != nil {
		return false, err
	}
	if listErr != nil {
		return false, listErr
	}

	if k.untilDue() > 0 {
		if k.storeOK {
			return false, nil
		}
		return false, k.probe(ctx)
	}

	name := k.nameFor(l, newest)
	saved, err := k.put(ctx, name, l)
	if errors.Is(err, errNoSpace) {
		k.prune(ctx, name)
	}
	if err != nil {
		return false, err
	}

	k.update(func(s *Stats) {
		if !saved.At.Before(s.Last.At) {
			s.Last = saved
			s.Confirmed = time.Now()
		}
	})
	k.opts.Member.Stored(saved)
	k.dropStaged()

	if name.Incomplete {
		k.opts.Log.Warn().Stringer("name", name).Int64("bytes", saved.Size).Msg("backup saved without the values that are lost; run conclave doctor")
	} else {
		k.opts.Log.Info().Stringer("name", name).Int64("bytes", saved.Size).Msg("backup saved")
	}

	if !k.opts.Own {
		k.opts.Member.Tell(ctx, saved)
	}
	k.prune(ctx, name)
	return true, nil
}

// newestOwn returns the last backup in the store that may be this cluster's, zero if there is none.
func (k *Keeper) newestOwn(l listing) Name {
	for _, b := range slices.Backward(l.own) {
		if k.mayOwn(b.Name) {
			return b.Name
		}
	}
	return Name{}
}

// nameFor returns the name of the staged snapshot in the store.
func (k *Keeper) nameFor(l listing, newest Name) Name {
	name := k.staged.name
	name.Encrypted = len(k.opts.To) > 0
	if name.Incarnation != "" {
		name.Keys = k.opts.KeyIDs()
	}

	// The newest backup must have the last name, even if a clock went back.
	if !name.Time.After(newest.Time) {
		name.Time = newest.Time.Add(time.Second)
	}
	// A locked bucket refuses to overwrite an earlier attempt, and encryption never repeats its bytes.
	for slices.ContainsFunc(l.unverified, func(b Stored) bool { return b.Time.Equal(name.Time) }) {
		name.Time = name.Time.Add(time.Second)
	}

	// Last comes from this cluster's own members. If it has no incarnation ID, this cluster took
	// backups before it got one.
	last := k.Stats().Last
	lastIsOwn := !last.At.IsZero() && k.mayOwn(last.Name)
	hadNoID := lastIsOwn && (last.Name.Incarnation == "" || last.Name.Upgraded)
	marked := slices.ContainsFunc(l.own, func(b Stored) bool { return b.Upgraded && b.Incarnation == name.Incarnation })
	name.Upgraded = name.Incarnation != "" && (hadNoID || marked)
	return name
}

// put stores the staged snapshot. The upload is on record as unverified until the store has
// verified it, so that neither an error nor a crash leaves an object that counts as a backup.
func (k *Keeper) put(ctx context.Context, name Name, l listing) (Good, error) {
	k.record.Unverified = nil
	for _, b := range l.unverified {
		k.record.Unverified = append(k.record.Unverified, b.Name.String())
	}
	earlierUnverified := k.record.Unverified
	k.record.Unverified = append(earlierUnverified, name.String())
	if err := k.saveRecord(); err != nil {
		return Good{}, err
	}

	size, err := k.upload(ctx, name)
	if err != nil {
		return Good{}, err
	}

	k.record = record{Name: name.String(), Size: size, Time: k.opts.Now().Add(-time.Since(k.staged.at)), Settings: k.settings, Unverified: earlierUnverified}
	if err := k.saveRecord(); err != nil {
		k.opts.Log.Warn().Err(err).Msg("cannot record the backup on this member's disk; it is repeated after a restart")
	}
	return Good{Name: name, Size: size, At: k.staged.at, Settings: k.settings}, nil
}

// upload returns the size of the stored object, which encryption makes larger than the snapshot.
func (k *Keeper) upload(ctx context.Context, name Name) (size int64, err error) {
	file, err := os.Open(k.staged.path)
	if err != nil {
		k.dropStaged() // the next attempt takes a new snapshot
		return 0, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return 0, err
	}

	ctx, stop := withStallTimeout(ctx, k.opts.stallTimeout())
	defer stop()
	verified := newVerifiedReader(file, info.Size())
	defer func() {
		if verified.damaged.Load() {
			k.dropStaged() // the next attempt takes a new snapshot
		}
	}()

	body := withProgress(ctx, verified)
	if name.Encrypted {
		if body, err = age.EncryptReader(body, k.opts.To...); err != nil {
			return 0, err
		}
	}

	var sent atomic.Int64
	counted := readerFunc(func(p []byte) (int, error) {
		n, err := body.Read(p)
		sent.Add(int64(n))
		return n, err
	})

	if err := k.opts.Store.Put(ctx, name, counted, info.Size()); err != nil {
		return 0, fmt.Errorf("store %s: %w", name, withCause(ctx, err))
	}
	return sent.Load(), nil
}
