package takeover

import (
	"fmt"
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/storage/etcdwal"
)

// A disk is a stopped member whose entries are all writes. Its log has the leader's entries up to last. If it is
// stale, an entry of a deposed leader follows.
type disk struct {
	applied, commit, last uint64
	stale                 bool
}

// A world has the disks of all voters.
type world []disk

// eachWorld visits all worlds that Raft can leave behind.
func eachWorld(w world, size int, entries uint64, visit func(world)) {
	// Nothing happens before a majority has started, so one order of those members is enough.
	if n := len(w); n >= 2 && n <= size/2+1 && fmt.Sprint(w[n-2]) > fmt.Sprint(w[n-1]) {
		return
	}

	if len(w) == size {
		stale := len(filter(w, func(d disk) bool { return d.stale }))
		if stale <= size/2 && !slices.ContainsFunc(w, func(d disk) bool { return d.commit > w.committed() }) {
			visit(w)
		}
		return
	}

	eachWorld(append(w, disk{stale: true}), size, entries, visit)
	for last := range entries + 1 {
		for commit := range last + 1 {
			for applied := range commit + 1 {
				eachWorld(append(w, disk{applied: applied, commit: commit, last: last}), size, entries, visit)
			}
		}
	}
}

// committed returns the last entry that a majority holds. A client may have its acknowledgment.
func (w world) committed() uint64 {
	var lasts []uint64
	for _, d := range w {
		lasts = append(lasts, d.last)
	}
	slices.Sort(lasts)
	return lasts[(len(w)-1)/2]
}

func (w world) reports() (all []Report) {
	for i, d := range w {
		r := reportAt(uint64(i+1), d.applied)
		r.Members = voters(len(w))
		r.Position.LastWrite = d.commit
		if d.stale {
			r.Position.Pending = []etcdwal.Entry{{Index: d.last + 1, Term: 2}}
		} else if d.last > d.commit {
			r.Position.Pending = []etcdwal.Entry{{Index: d.last, Term: 3}}
		}
		all = append(all, r)
	}
	return all
}

// round lets each running member decide once, and returns the refusals.
func (w world) round(t *testing.T, running []Report) (refusals []Step) {
	t.Helper()
	for i, self := range running {
		if self.Start != nil {
			continue
		}

		switch step := Decide(evidenceOf(self, slices.Delete(slices.Clone(running), i, i+1)...)); step.Action {
		case Convert:
			running[i].Start = &State{Hash: Member{ID: self.ID}.String(), Index: self.Position.Index, Revision: self.Position.Revision}
		case Adopt:
			running[i].Start = &step.Start
		case Refuse:
			refusals = append(refusals, step)
		case Wait:
		}

		if start := running[i].Start; start != nil && (start.Index != w.committed() || len(running) <= len(w)/2) {
			t.Fatalf("%+v: with %d reports, member %d starts at %+v", w, len(running), self.ID, start)
		}
	}
	return refusals
}

// The members start one after the other. Every subset of the disks comes first in some world.
// If a database has all committed writes, all members take one such database. Otherwise all refuse alike.
func TestDecide_allSmallClusters(t *testing.T) {
	for size, entries := range map[int]uint64{1: 3, 2: 3, 3: 2, 4: 1, 5: 1} {
		eachWorld(nil, size, entries, func(w world) {
			all := w.reports()
			var refusals []Step
			for started := size / 2; started <= size; started++ {
				if len(refusals) > 0 {
					t.Fatalf("%+v: a refusal while a voter is silent: %+v", w, refusals[0])
				}
				// The second round lets members react to the decisions of the first.
				w.round(t, all[:started])
				refusals = w.round(t, all[:started])
			}

			possible := slices.ContainsFunc(w, func(d disk) bool { return d.applied == w.committed() })
			for i, r := range all {
				if possible {
					if r.Start == nil || *r.Start != *all[0].Start {
						t.Fatalf("%+v: member %d starts at %+v, and the first at %+v", w, r.ID, r.Start, all[0].Start)
					}
				} else if len(refusals) != size || refusals[i].Reason != refusals[0].Reason || refusals[i].Remedy != restartEtcd {
					t.Fatalf("%+v: refusals %+v", w, refusals)
				}
			}
		})
	}
}
