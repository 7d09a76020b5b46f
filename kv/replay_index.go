package kv

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"sort"

	"go.etcd.io/bbolt"
)

// A plan lists the next records of a watch, as found in the index. Reading them costs nothing for
// the history of other keys, but finding them takes a visit to each key of the watch's range.
type plan struct {
	records []hit // ordered by revision
	end     int64 // records is complete up to this revision
}

// maxPlanned bounds the records of a plan. A plan ends before a revision that would exceed it.
const maxPlanned = 16 << 10

// plan finds about n records of w from revision from on, without splitting a revision. ok is false
// if the range has more than maxKeys keys, including deleted ones.
func (v *View) plan(w *watch, from int64, n, maxKeys int) (p plan, ok bool) {
	p.end = v.rev
	cutAt := 2 * n

	v.visit(w, func(e *entry) bool {
		for rev := range e.since(from) {
			if rev.main > p.end {
				break
			}
			if !w.ignores(rev.tomb) {
				p.records = append(p.records, hit{e, rev})
			}
			// Records arrive in key order. Trim them whenever their number doubles, to bound the memory.
			if len(p.records) > cutAt {
				p.cut(n)
				cutAt = 2 * max(n, len(p.records))
			}
		}
		maxKeys--
		return maxKeys >= 0
	})
	if maxKeys < 0 {
		return plan{}, false
	}

	p.cut(n)
	return p, true
}

// since returns the revisions of e from a main revision on, in order.
func (e *entry) since(from int64) iter.Seq[revision] {
	return func(yield func(revision) bool) {
		if e.main < from {
			return
		}
		old := e.old()
		first := sort.Search(len(old), func(i int) bool { return old[i].main() >= from })
		for _, rev := range old[first:] {
			if !yield(rev.unpack()) {
				return
			}
		}
		yield(e.rev())
	}
}

// visit calls fn for the entries in the range of w until it returns false.
func (v *View) visit(w *watch, fn func(*entry) bool) {
	key, end := w.bounds()
	if sp := spanOf([]byte(key), []byte(end)); !sp.single {
		v.root.ascend(sp.lo, sp.hi, fn)
	} else if e := v.root.get(sp.lo); e != nil {
		fn(e)
	}
}

// cut sorts the records, and keeps the revisions of the first n.
func (p *plan) cut(n int) {
	slices.SortFunc(p.records, func(a, b hit) int {
		return cmp.Or(cmp.Compare(a.rev.main, b.rev.main), cmp.Compare(a.rev.sub, b.rev.sub))
	})

	for ; n < len(p.records); n++ {
		if next := p.records[n].rev.main; next != p.records[n-1].rev.main {
			p.records = p.records[:n]
			p.end = next - 1
			break
		}
	}

	if len(p.records) > maxPlanned {
		p.end = p.records[maxPlanned].rev.main - 1
		p.records = slices.DeleteFunc(p.records, func(h hit) bool { return h.rev.main > p.end })
	}
}

// replayKey is replayPlan for the next events of a one-key watch.
func (v *View) replayKey(w *watch, from int64, l replayLimits) (events []*Event, end int64, err error) {
	p, _ := v.plan(w, from, l.revisions, math.MaxInt)
	return v.replayPlan(p, from, l)
}

// replayPlan is replayAll for the records of a plan that v made.
func (v *View) replayPlan(p plan, from int64, l replayLimits) (events []*Event, end int64, err error) {
	if p.end < from && from <= v.rev {
		return nil, 0, errLargeRevision
	}
	events, end, err = v.replay(from, l, func(r *replayer) error { return r.readHits(p.records) })
	return events, max(min(end, p.end), from-1), err
}

// readHits reads records that the index lists.
func (r *replayer) readHits(hits []hit) error {
	if len(hits) == 0 {
		return nil
	}
	return r.view.st.read(func(tx *bbolt.Tx) error {
		records := r.view.st.reader(tx)
		for _, h := range hits {
			if !r.fits(h.rev) {
				return nil
			}
			enc, err := r.encoding(&records, h.e, h.rev)
			if more, err := r.add(h.rev, enc, err); !more {
				return err
			}
		}
		return nil
	})
}
