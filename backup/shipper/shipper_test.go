package shipper

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var long = flag.Bool("long", false, "run 200 simulations with faults, the weeks with the most segments, and the largest stores")

func simulate(t *testing.T, maxLoss time.Duration, test func(*testing.T, *simCluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newSimCluster(t, maxLoss)) })
}

// Whatever fails, the first snapshot and the segments restore every revision, and no other snapshot is needed.
func TestShipper_faults(t *testing.T) {
	seeds := uint64(4)
	if *long {
		seeds = 200
	}

	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, 5*time.Second, func(t *testing.T, w *simCluster) {
				r := rand.New(rand.NewPCG(seed, 0))
				for range 40 {
					f := faults{down: r.IntN(6) == 0, full: r.IntN(8) == 0, dropResponses: r.IntN(8) == 0, partitioned: r.IntN(4) == 0}
					if r.IntN(3) == 0 {
						f.delay = time.Duration(r.IntN(20)) * time.Second
					}
					if w.withLock(func() { f.stale = w.sizes() }); r.IntN(3) > 0 {
						f.stale = nil
					}
					w.setFaults(f)

					for range 3 {
						w.advance(time.Duration(r.IntN(25))*time.Second, r.IntN(3))
						switch r.IntN(6) {
						case 0:
							w.kill(w.leader)
							w.elect(r.IntN(3))
						case 1:
							w.elect(r.IntN(3))
						}
					}
				}

				w.setFaults(faults{})
				// The last listing may have missed a duplicate, and an idle leader lists only every idleInterval.
				w.advance(idleInterval+5*upkeepInterval, 0)

				window, err := w.restore()
				c := w.catalog()
				if err != nil || window.First.Revision != 1 || w.snapshots > 1 || len(c.Segments) > 2*fanIn || len(duplicates(c.Segments)) > 0 {
					t.Errorf("%v; the window begins at %v; %d snapshots, %d segments, %d duplicates", err, window.First, w.snapshots, len(c.Segments), len(duplicates(c.Segments)))
				}
			})
		})
	}
}

// Leader changes between uploads cause neither overlaps nor more loss than configured, even with
// stale listings. TestShipper_faults covers those during an upload.
func TestShipper_boundsLoss(t *testing.T) {
	for _, maxLoss := range []time.Duration{time.Second, 5 * time.Second} {
		t.Run(maxLoss.String(), func(t *testing.T) {
			simulate(t, maxLoss, func(t *testing.T, w *simCluster) {
				w.setFaults(faults{stale: map[string]int64{}})
				for i := range 50 {
					w.advance(time.Second, 1)
					if i%7 == 0 {
						synctest.Wait() // the leader's timer fires at this instant too
						w.elect(i % 3)
					}

					synctest.Wait()
					for _, e := range w.log[w.catalog().Windows()[0].Last.Index+1:] {
						if e.Data != nil && time.Since(e.Time) > maxLoss/2 {
							t.Fatalf("revision %d is not shipped after %v", e.Revision, time.Since(e.Time))
						}
					}
				}

				list := w.catalog().Segments
				for i, s := range list[1:] {
					if s.First != list[i].Last+1 {
						t.Errorf("%s follows %s", s, list[i])
					}
				}
			})
		})
	}
}

// Quiet entries wait in the log for the next change, across restarts of all members.
func TestShipper_idle(t *testing.T) {
	simulate(t, 5*time.Second, func(t *testing.T, w *simCluster) {
		for range 2 { // at first the store has no segment to continue
			puts := w.puts
			w.advance(10*time.Minute, 0)

			for i := range w.members {
				w.members[i].stop()
			}
			for i := range w.members {
				w.start(i)
			}

			w.elect(1)
			w.advance(10*time.Minute, 0)
			if s := w.members[1].Stats(); w.puts != puts || s.Lag != 0 {
				t.Errorf("%d uploads; %+v", w.puts-puts, s)
			}

			w.advance(time.Second, 1)
			w.advance(5*time.Second, 0)
			if _, err := w.restore(); err != nil || w.snapshots != 1 || w.first < w.last().Index-10 {
				t.Errorf("%v; %d snapshots; the log begins at %d of %d", err, w.snapshots, w.first, w.last().Index)
			}
		}
	})
}

// The lag continues with a new leader. If the log overflows, a snapshot begins a new window.
func TestShipper_longOutage(t *testing.T) {
	simulate(t, 5*time.Second, func(t *testing.T, w *simCluster) {
		w.retain = 300
		w.advance(10*time.Second, 1)

		w.setFaults(faults{full: true})
		w.advance(time.Minute, 1)
		w.elect(1)
		w.advance(5*time.Minute, 1)
		if s := w.members[1].Stats(); s.Lag < 6*time.Minute-time.Second || !strings.Contains(s.Failure, errFull.Error()) {
			t.Errorf("after six minutes: %+v", s)
		}

		w.setFaults(faults{})
		w.advance(20*time.Second, 1)
		w.advance(5*time.Second, 0)

		_, err := w.restore()
		if s := w.members[1].Stats(); err != nil || len(w.catalog().Windows()) != 2 || s.Lag != 0 || s.Failure != "" || s.Gaps != 1 {
			t.Errorf("%v; %d windows; %+v", err, len(w.catalog().Windows()), s)
		}
		if bases, err := w.members[1].FirstBases(t.Context()); err != nil || len(bases) != 2 {
			t.Errorf("retention must keep both snapshots, but keeps %v, %v", bases, err)
		}
	})
}

// The leader replays its segments once a day, and reports a difference until a later trial succeeds.
func TestShipper_trial(t *testing.T) {
	simulate(t, 5*time.Second, func(t *testing.T, w *simCluster) {
		trial := func(after time.Duration, diverge bool) string {
			w.withLock(func() { w.diverge = diverge })
			time.Sleep(after)
			w.advance(20*time.Second, 1)
			time.Sleep(10 * time.Minute)
			return w.members[0].Stats().Damage
		}

		if damage := trial(11*time.Minute, true); !strings.Contains(damage, "test restore") {
			t.Errorf("after a difference: %q", damage)
		}

		damage := trial(time.Hour, false)
		trial(time.Hour, true) // none is due
		left, _ := filepath.Glob(filepath.Join(w.dir, "*", trialDir))
		w.withLock(func() {
			if damage != "" || !slices.Equal(w.replayed, []int{20, 20}) || len(left) > 0 {
				t.Errorf("damage %q; replayed %v changes; left %v", damage, w.replayed, left)
			}
		})
	})
}

// A segment that disappears or is damaged in the store triggers a snapshot.
func TestShipper_lostSegment(t *testing.T) {
	for name, damage := range map[string]bool{"deleted": false, "damaged": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 5*time.Second, func(t *testing.T, w *simCluster) {
				w.advance(20*time.Second, 1)

				victim := w.catalog().Segments[2].String()
				w.withLock(func() {
					if w.objects[victim][200] ^= 1; !damage {
						delete(w.objects, victim)
					}
				})
				w.advance(15*time.Minute, 0)

				windows := w.catalog().Windows()
				bases := windows[len(windows)-1].Bases
				if s := w.members[0].Stats(); w.snapshots != 2 || bases[len(bases)-1].Revision != w.last().Revision || strings.Contains(s.Damage, victim) != damage {
					t.Errorf("%d snapshots; %+v", w.snapshots, s)
				}
			})
		})
	}
}

// A listed segment that is damaged neither ends the chain, nor replaces the segments that it seems to contain.
func TestShipper_distrustsListing(t *testing.T) {
	simulate(t, 5*time.Second, func(t *testing.T, w *simCluster) {
		w.advance(70*time.Second, 1) // beyond the first check
		w.advance(5*time.Second, 0)

		list := w.catalog().Segments
		wide := list[0].Name
		wide.Last = list[len(list)-1].Last
		w.withLock(func() { w.objects[wide.String()] = bytes.Clone(w.objects[list[0].String()]) })
		w.advance(2*time.Minute, 1)

		w.setFaults(faults{down: true})
		w.advance(10*time.Second, 1)
		wide.First, wide.Last = w.last().Index-3, w.last().Index
		w.withLock(func() { w.objects[wide.String()] = []byte("an upload that could not be verified") })

		w.setFaults(faults{})
		w.kill(0)
		w.advance(10*time.Second, 1)
		w.advance(5*time.Second, 0)

		if _, err := w.restore(); err != nil {
			t.Error(err)
		}
	})
}

// A cluster that was rolled back must not mix its history with the one in the store.
func TestShipper_rolledBack(t *testing.T) {
	for _, name := range []string{"disks", "disks, below level 7", "disks and memory"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 5*time.Second, func(t *testing.T, w *simCluster) {
				w.advance(10*time.Second, 1)
				w.advance(5*time.Second, 0)
				synctest.Wait()

				progress, _ := w.members[0].state()
				length := len(w.log)
				w.advance(3*time.Minute, 1)

				for _, m := range w.members {
					m.stop()
				}
				w.withLock(func() { w.log, w.first, w.lowLevel = w.log[:length], 1, strings.Contains(name, "level") })
				before := w.catalog().Segments

				w.setFaults(faults{down: true})
				for i := range w.members {
					w.start(i)
				}
				if strings.Contains(name, "memory") {
					w.members[0].MergeProgress(progress)
					w.advance(5*time.Second, 0)
				} else {
					w.advance(5*time.Minute, 1) // beyond the last index in the store
				}

				w.setFaults(faults{})
				w.advance(2*time.Minute, 0)
				w.advance(10*time.Second, 1)
				w.advance(5*time.Second, 0)

				m := w.members[0]
				if after := w.catalog().Of(incarnation).Segments; !slices.Equal(after, before) {
					t.Errorf("%d segments of the parent became %d", len(before), len(after))
				}
				if w.lowLevel {
					if s := m.Stats(); !strings.Contains(s.Failure, "rolled back") || m.WaitResumed(t.Context()) == nil {
						t.Errorf("backups continue: %+v", s)
					}
				} else if window, err := w.restore(); err != nil || window.Incarnation != forked || m.WaitResumed(t.Context()) != nil {
					t.Errorf("restored branch %s: %v; %+v", window.Incarnation, err, m.Stats())
				}
			})
		})
	}
}
