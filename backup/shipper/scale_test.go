package shipper

import (
	"context"
	"io"
	"maps"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/backup/segment"
)

const (
	defaultMaxLoss = 5 * time.Second
	latency        = 100 * time.Millisecond
)

// largeStoreSize returns how many objects a large store has, and how many delete markers.
func largeStoreSize() int {
	if *long {
		return 300_000
	}
	return 1200
}

// layouts have one snapshot, which all segments follow. A page among the older ones is slow.
var layouts = map[string]func(*historyBuilder){
	"markers first": func(p *historyBuilder) {
		p.addExpired(largeStoreSize())
		p.snapshot()
		p.addStored(largeStoreSize(), 0)
	},
	"markers last": func(p *historyBuilder) { p.snapshot(); p.addStored(largeStoreSize(), 0); p.addMerged(largeStoreSize()) },
}

// usage returns the CPU time of the process, and the size of its live heap.
func usage() (cpu time.Duration, heap int64) {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	var r syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	return time.Duration(r.Utime.Nano() + r.Stime.Nano()), int64(m.HeapAlloc)
}

func idleCluster(t *testing.T) *historyBuilder {
	return newHistoryBuilder(&simCluster{t: t, branch: incarnation, log: []segment.Entry{{}, {Index: 1, Term: 1, Revision: 1}}})
}

// A restore lists the store once, and reads each segment once. The test is not parallel, because it
// measures the process.
func TestRestore_largeStore(t *testing.T) {
	for name, fill := range layouts {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := idleCluster(t)
				fill(p)
				p.bucket.latency = latency
				p.bucket.slow = p.bucket.names[largeStoreSize()/2]

				cpuAtStart, heapBefore := usage()
				plan, err := restore.Choose(t.Context(), restore.Request{Stores: []branch.Store{{Store: p.bucket}}})
				if err != nil {
					t.Fatal(err)
				}
				cpuAfterChoose, heap := usage()

				if err := p.replay(plan.From, plan.Window); err != nil {
					t.Fatal(err)
				}
				cpuAfterRead, _ := usage()

				r := p.bucket.takeCounts()
				objects := len(p.bucket.data)
				t.Logf("%+v; choosing took %v of CPU time and keeps %d MiB; reading took %v", r, cpuAfterChoose-cpuAtStart, (heap-heapBefore)>>20, cpuAfterRead-cpuAfterChoose)
				if r.List > len(p.bucket.names)/pageSize+1 || r.Get > objects || heap-heapBefore > int64(objects)*1024 {
					t.Errorf("too many requests or too much memory for %d objects", objects)
				}

				// Reading a segment costs a few times as much as listing it, whatever their number.
				if *long && cpuAfterRead-cpuAfterChoose > 20*(cpuAfterChoose-cpuAtStart) {
					t.Error("reading is too slow")
				}
				runtime.KeepAlive(plan)
			})
		})
	}
}

// racingMerge is a bucket in which segments are merged just before they are read.
type racingMerge struct {
	*bucket
	history *historyBuilder
	groups  [][]string
}

func (r *racingMerge) OpenObject(ctx context.Context, name string) (io.ReadCloser, error) {
	if len(r.groups) > 0 && r.groups[0][0] == name {
		r.history.merge(r.groups[0])
		r.groups = r.groups[1:]
	}
	return r.bucket.OpenObject(ctx, name)
}

// A restore finds the result of a merge without listing the whole store again.
func TestRestore_mergedMeanwhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := idleCluster(t)
		layouts["markers first"](p)
		groups := slices.Collect(slices.Chunk(slices.Sorted(maps.Keys(p.bucket.data))[1:], min(largeStoreSize()/10, fanIn*fanIn)))
		plan, err := restore.Choose(t.Context(), restore.Request{Stores: []branch.Store{{Store: &racingMerge{p.bucket, p, groups}}}})
		if err != nil {
			t.Fatal(err)
		}

		p.bucket.takeCounts()
		err = p.replay(plan.From, plan.Window)
		// Each listing ends at the next object, behind the markers of the parts.
		if r := p.bucket.takeCounts(); err != nil || r.List > 2*len(groups) || r.Get != 2*len(groups) {
			t.Errorf("%v; %+v for %d merges", err, r, len(groups))
		}
	})
}

// A new leader ships within MaxLoss of its election, with a few requests.
func TestShipper_newLeaderInLargeStore(t *testing.T) {
	for name, fill := range layouts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newSimCluster(t, defaultMaxLoss, func(w *simCluster) {
					fill(newHistoryBuilder(w))
					w.bucket.latency = latency
					w.bucket.slow = w.bucket.names[largeStoreSize()/2]
					w.bucket.locked = true
					w.hang = true
				})

				restart := func() {
					for _, m := range w.members {
						m.stop()
					}
					w.withLock(func() { w.leader = -1 })
					for i := range w.members {
						w.start(i)
					}
				}

				idle := func() {
					w.advance(defaultMaxLoss, 0)
					restart()
					w.withLock(func() {
						for range min(20_000, largeStoreSize()/2) {
							e := w.last()
							e.Index++
							w.log = append(w.log, e)
						}
					})
				}

				for _, tt := range []struct {
					after  string
					event  func()
					leader int
					lists  int
				}{
					{"a transfer", func() {}, 1, 0},
					{"the death of the leader", func() { w.members[1].stop() }, 2, 0},
					{"a restart of all members", restart, 0, 3},
					{"a restart of all members but one", func() { restart(); w.members[0].stop() }, 1, 3},
					{"a restart after hours without a change", idle, 2, 20},
				} {
					w.advance(10*time.Second, 1)
					tt.event()
					w.bucket.takeCounts()
					w.withLock(func() { w.log = append(w.log, nextChange(w.last())) })
					w.elect(tt.leader)

					elected := time.Now()
					m := w.members[tt.leader]
					for m.Stats().Revision < w.last().Revision && time.Since(elected) <= defaultMaxLoss {
						time.Sleep(10 * time.Millisecond)
					}

					r := w.bucket.takeCounts()
					took := time.Since(elected)
					if t.Logf("after %s: %v, %+v", tt.after, took, r); took > defaultMaxLoss || r.List > tt.lists || r.Get > 1 || w.snapshots > 1 {
						t.Errorf("too slow, too many requests, or %d snapshots: %+v", w.snapshots, m.Stats())
					}
				}

				w.advance(upkeepInterval+20*time.Second, 1) // the complete listing waits for the slow page
				if s := w.members[2].Stats(); s.Lag > defaultMaxLoss || w.last().Revision-s.Revision > 5 {
					t.Errorf("at revision %d: %+v", w.last().Revision, s)
				}
			})
		})
	}
}

// The newest segments are confirmed, and a missing one is noticed, however long the upkeep takes.
func TestShipper_auditsDuringSlowUpkeep(t *testing.T) {
	for name, tt := range map[string]struct {
		fill func(*historyBuilder)
		busy func(requestCounts) int
	}{
		"listing": {func(p *historyBuilder) { p.addMerged(largeStoreSize()); p.bucket.slow = p.bucket.names[1] }, nil},
		"merging": {func(p *historyBuilder) { p.addStored(largeStoreSize(), 0) }, func(r requestCounts) int { return r.Get }},
		"deleting": {func(p *historyBuilder) {
			p.addStored(largeStoreSize(), 0)
			time.Sleep(30 * day)
			p.bucket.set(p.bucket.names[0], nil) // the snapshot
			p.snapshots--
		}, func(r requestCounts) int { return r.Delete }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var victim string
				w := newSimCluster(t, defaultMaxLoss, func(w *simCluster) {
					p := newHistoryBuilder(w)
					p.snapshot()
					tt.fill(p)
					time.Sleep(2 * day)
					p.addStored(5, 0)
					p.snapshot()
					p.addStored(5, 0)
					victim = p.bucket.names[len(p.bucket.names)-2]
					p.bucket.latency = 15 * time.Minute / time.Duration(largeStoreSize())
				})

				snapshots := w.snapshots
				for range 4 * 60 {
					if w.advance(time.Second, 0); time.Since(w.members[0].Stats().Confirmed) > idleInterval {
						t.Fatalf("not confirmed: %+v", w.members[0].Stats())
					}
				}

				w.bucket.set(victim, nil)
				w.advance(5*time.Minute, 0)
				if s := w.members[0].Stats(); w.snapshots != snapshots+1 || s.Gaps != 1 {
					t.Errorf("%d new snapshots: %+v", w.snapshots-snapshots, s)
				}

				w.bucket.takeCounts()
				w.advance(30*time.Second, 0)
				if _, listed := w.members[0].knownSegments(w.members[0].series()); (tt.busy == nil && listed) || (tt.busy != nil && tt.busy(w.bucket.takeCounts()) < 10) {
					t.Error("the upkeep has ended too early for this test")
				}

				// Retention must keep the first snapshot, even if the listing has not ended.
				if bases, err := w.members[0].FirstBases(t.Context()); tt.busy == nil && (len(bases) == 0 || bases[0].Index != 1) {
					t.Errorf("retention keeps %v, %v", bases, err)
				}
			})
		})
	}
}

// After a lock is lifted, each segment is read and deleted once, and each of the results too.
func TestShipper_mergesBacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newSimCluster(t, defaultMaxLoss, func(w *simCluster) {
			layouts["markers first"](newHistoryBuilder(w))
			time.Sleep(2 * day)
			w.snapshot()
		})
		w.advance(3*upkeepInterval, 0)
		synctest.Wait()

		r := w.bucket.takeCounts()
		maxRequests := largeStoreSize() * 11 / 10
		if _, err := w.restore(); err != nil || len(w.catalog().Segments) > maxLevel*fanIn || r.Get > maxRequests || r.Delete > maxRequests {
			t.Errorf("%v; %d segments after %+v", err, len(w.catalog().Segments), r)
		}
	})
}

// nextChange returns the entry after last.
func nextChange(last segment.Entry) segment.Entry {
	return segment.Entry{Index: last.Index + 1, Term: last.Term, Time: time.Now(), Revision: last.Revision + 1, Data: []byte("change")}
}
