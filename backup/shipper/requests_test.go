package shipper

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
)

// keeperMember connects a Keeper and a Tracker to a member, as package daemon does.
type keeperMember struct {
	*simMember
	*branch.Tracker
	record string
}

func (m keeperMember) State() branch.State {
	at, id := m.Applied()
	return branch.State{ID: id, Record: m.record, Index: at.Index, Revision: at.Revision}
}

func (keeperMember) Start(context.Context, branch.Record, branch.State) error {
	return errors.New("no new branch is expected")
}

func (keeperMember) Try(context.Context, string, string) error     { return nil }
func (keeperMember) Tell(context.Context, backup.Good) backup.Good { return backup.Good{} }
func (keeperMember) Incomplete(string) (bool, error)               { return false, nil }
func (keeperMember) IsolatedSince(context.Context) time.Time       { return time.Time{} }
func (keeperMember) AdoptedAt() time.Time                          { return time.Time{} }

func (m keeperMember) Stored(g backup.Good) {
	m.cluster.withLock(func() { m.cluster.base = g.Name.Index })
}

func (m keeperMember) Save(_ context.Context, path string) (int64, error) {
	at, _ := m.Applied()
	content := fmt.Appendln(nil, at.Index)
	sum := sha256.Sum256(content)
	return at.Revision, os.WriteFile(path, append(content, sum[:]...), 0o600)
}

func (keeperMember) IndexOf(path string) (index uint64, err error) {
	content, err := os.ReadFile(path)
	if err == nil {
		_, err = fmt.Sscan(string(content), &index)
	}
	return index, err
}

// snapshotStore is a bucket as a backup.Store. With a Tracker, a Keeper only writes and deletes.
type snapshotStore struct {
	backup.Store
	*bucket
}

// Put counts what package backup sends for a snapshot of one part: it lists the unfinished uploads,
// starts one, sends the part and completes it, and then reads the versioning and lifecycle settings.
func (s snapshotStore) Put(_ context.Context, name backup.Name, from io.Reader, _ int64) error {
	data, err := io.ReadAll(from)
	s.set(name.String(), data)
	s.withLock(func() { s.count.List++; s.count.Put += 3; s.count.Get += 2 })
	return err
}

func (s snapshotStore) Delete(ctx context.Context, name backup.Name) error {
	return s.DeleteObject(ctx, name.String())
}

// A workload is a cluster with the default settings.
type workload struct {
	changes int    // each second
	objects int    // old ones in the store, with as many delete markers
	record  string // of its branch
}

// count returns the requests of the leader during a span, after a warm-up.
func (l workload) count(t *testing.T, warmUp, span time.Duration) (r requestCounts) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, defaultMaxLoss, func(w *simCluster) {
			p := newHistoryBuilder(w)
			p.snapshot()
			p.addStored(l.objects, maxLevel)
			p.addMerged(l.objects)
			time.Sleep(2 * day)
			w.hasKeeper = true

			// Otherwise, an upload and a pass of the upkeep happen at the same instant. If the pass then sees
			// the segment before its local copy, it reads the segment, and the count depends on the scheduler.
			w.bucket.perByte = time.Nanosecond
		})

		m := keeperMember{simMember: w.members[0], record: l.record}
		m.Tracker = branch.NewTracker(branch.TrackerOptions{
			Store: branch.Store{Store: w.bucket}, Member: m, Cluster: 1, ID: 1, Resumed: m.WaitResumed, Now: time.Now, Log: zerolog.Nop(),
		})

		keep, _ := backup.ParseKeep(backup.DefaultKeep)
		keeper := backup.New(backup.Options{
			Store: snapshotStore{bucket: w.bucket}, Member: m, Examiner: m, Continuous: m,
			Every: time.Hour, Keep: keep, Dir: filepath.Join(w.dir, "keeper"),
			Cluster: 1, ID: 1, Now: time.Now, Log: zerolog.Nop(), Incarnation: func() string { return incarnation },
		})

		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { keeper.Run(ctx) })

		w.advance(10*time.Second, 1)
		w.advance(warmUp, l.changes)
		synctest.Wait()
		w.bucket.takeCounts() // resets the counters

		for range span / (10 * time.Second) {
			w.advance(10*time.Second, l.changes)
			if s, k := m.Stats(), keeper.Stats(); time.Since(s.Confirmed) > idleInterval || time.Since(k.Confirmed) > idleInterval ||
				s.Failures+s.Gaps+k.Failures > 0 || s.Upkeep+k.RetentionFailure != "" {
				t.Fatalf("%+v, %+v", s, k)
			}
		}

		synctest.Wait()
		r = w.bucket.takeCounts()
	})
	return r
}

// The limits are the figures in docs/reference/backup.md.
func TestRequests_perDay(t *testing.T) {
	restored := branch.Record{ID: incarnation, Cause: branch.Restore, Parent: forked, Cluster: 2}.String()
	for name, tt := range map[string]struct {
		workload
		most requestCounts
	}{
		"busy":                 {workload{changes: 1}, requestCounts{List: 6500, Get: 1700, Put: 36_000, Delete: 36_000}},
		"idle":                 {workload{}, requestCounts{List: 3900, Get: 1600, Put: 100, Delete: 40}},
		"idle after a restore": {workload{record: restored}, requestCounts{List: 5400, Get: 3100, Put: 100, Delete: 40}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			warmUp := 3 * time.Minute
			span := 45 * time.Minute // the span has one snapshot
			slack := 1.2
			if *long {
				warmUp = day + time.Hour
				span = day
				slack = 1
			}

			r := tt.count(t, warmUp, span)
			t.Logf("%d requests in %v: %+v", r.total(), span, r)
			within := func(got, dailyLimit int) bool { return float64(got) <= slack*float64(dailyLimit)*span.Hours()/24 }
			if !within(r.List, tt.most.List) || !within(r.Get, tt.most.Get) || !within(r.Put, tt.most.Put) || !within(r.Delete, tt.most.Delete) {
				t.Errorf("the limits for a day are %+v", tt.most)
			}
		})
	}
}

// Only the complete listing, after an election and then once a day, depends on the size of the store.
func TestRequests_largeStore(t *testing.T) {
	t.Parallel()
	const span = 5 * time.Minute
	small := workload{changes: 1}.count(t, 3*time.Minute, span)
	big := workload{changes: 1, objects: largeStoreSize()}.count(t, 3*time.Minute, span)
	// Allow 5% more, because timers that fire at the same instant may run in any order.
	if t.Logf("%+v, and in a large store %+v", small, big); big.List > small.List*21/20 || big.Get > small.Get*21/20 {
		t.Error("a large store takes more requests")
	}
}
