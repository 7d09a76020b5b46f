package kv

import (
	"bytes"
	"fmt"

	"go.etcd.io/bbolt"
)

// Check compares the newest view with what tx sees, record by record, and verifies the index
// itself. Before it, the caller must have written all changes and reported them Done, and no
// batch may be open. The error wraps ErrCorrupt and names the difference.
func (s *Store) Check(tx *bbolt.Tx) error {
	if n := len(s.pending()); n != 0 {
		return fmt.Errorf("check of the key-value state: %d change sets are not written yet", n)
	}

	v := s.View()
	c := checker{v: v, want: map[string]int{}}
	if err := c.node(v.root, nil, nil); err != nil {
		return err
	}

	records := s.reader(tx)
	err := WalkRecords(tx, nil, func(id, stored []byte) (bool, error) {
		enc, err := records.Plain(id, stored, nil)
		if d := valueDamageIn(err); d != nil && d.Kind != DamagedValue {
			return true, c.record(id, d.Head, false)
		}
		if err != nil {
			return false, err
		}
		return true, c.record(id, enc, true)
	})
	if err != nil {
		return err
	}

	if s.prune.active { // a saved index may list what is removed already
		for k := range c.want {
			if r, _ := parseRevKey([]byte(k)); r.main <= v.compactRev {
				delete(c.want, k)
			}
		}
	}
	if len(c.want) != 0 {
		return fmt.Errorf("%w: %d revisions of the index are not in the key bucket", ErrCorrupt, len(c.want))
	}

	if c.inline != s.inline {
		return fmt.Errorf("%w: %d bytes are inline, %d accounted for", ErrCorrupt, c.inline, s.inline)
	}
	if err := c.leases(tx); err != nil {
		return err
	}
	return c.meta(tx)
}

// A checker holds the revisions of the index that it has not found in the file yet.
type checker struct {
	v      *View
	want   map[string]int // by key in the key bucket
	inline int64
}

// node verifies the order and the counts below n, whose keys are in [lo, hi), and collects the
// revisions.
func (c *checker) node(n *node, lo, hi []byte) error {
	live := 0
	changedAt := int64(0)
	due := int64(never)
	prev := lo

	for i, e := range n.entries {
		k := e.key()
		ascending := i == 0 || bytes.Compare(prev, k) < 0
		if !ascending || !(span{lo: lo, hi: hi}).contains(k) {
			return fmt.Errorf("%w: key %q is out of order in the index", ErrCorrupt, k)
		}
		prev = k
		if n.find(k, tagOf(k)) != i {
			return fmt.Errorf("%w: key %q is not found in its index node", ErrCorrupt, k)
		}

		live += liveCount(e)
		changedAt = max(changedAt, liveChangedAt(e, c.v.compactRev))
		due = min(due, e.compactableAt())
		if err := c.entry(e); err != nil {
			return err
		}
	}

	for i, child := range n.children {
		childLo, childHi := lo, hi
		if i > 0 {
			childLo = []byte(n.seps.keys[i-1])
		}
		if i < len(n.seps.keys) {
			childHi = []byte(n.seps.keys[i])
		}
		if err := c.node(child, childLo, childHi); err != nil {
			return err
		}
		live += child.live
		changedAt = max(changedAt, child.liveChangedAt)
		due = min(due, child.compactableAt)
	}

	if live != n.live {
		return fmt.Errorf("%w: an index node counts %d live keys but contains %d", ErrCorrupt, n.live, live)
	}
	if changedAt > n.liveChangedAt {
		return fmt.Errorf("%w: the keys of an index node last changed at %d, but those of its subtree at %d", ErrCorrupt, n.liveChangedAt, changedAt)
	}
	if due != n.compactableAt {
		return fmt.Errorf("%w: an index node is due for compaction at %d, but its subtree at %d", ErrCorrupt, n.compactableAt, due)
	}
	return nil
}

// liveChangedAt returns the last revision after compactRev that created or deleted e's key, or 0.
func liveChangedAt(e *entry, compactRev int64) int64 {
	changedAt := int64(0)
	existed := false
	for r := range e.since(0) {
		exists := !r.tomb
		if exists != existed && r.main > compactRev {
			changedAt = r.main
		}
		existed = exists
	}
	return changedAt
}

func (c *checker) entry(e *entry) error {
	c.inline += e.inlineSize()
	last := revision{}
	revs := make([]revision, 0, len(e.old())+1)
	for _, o := range e.old() {
		revs = append(revs, o.unpack())
	}
	for _, r := range append(revs, e.rev()) {
		if !last.before(r) {
			return fmt.Errorf("%w: revision %v of key %q follows %v", ErrCorrupt, r, e.key(), last)
		}
		last = r
		c.want[string(appendRevKey(nil, r))]++
	}
	return nil
}

// record verifies one record of the file. Unless it is whole, it is the head of a placeholder.
func (c *checker) record(k, enc []byte, whole bool) error {
	r, err := parseRevKey(k)
	if err != nil {
		return err
	}
	if c.want[string(k)] != 1 {
		return fmt.Errorf("%w: record %v of the key bucket occurs %d times in the index", ErrCorrupt, r, c.want[string(k)])
	}
	delete(c.want, string(k))

	var rec record
	if !rec.decode(enc) {
		return fmt.Errorf("%w: record %v cannot be decoded", ErrCorrupt, r)
	}
	e := c.v.root.get(rec.key)
	if e == nil {
		return fmt.Errorf("%w: key %q of record %v is not in the index", ErrCorrupt, rec.key, r)
	}
	if inMemory := e.rev() == r && e.hasValue(); whole && inMemory && !bytes.Equal(e.enc(), enc) {
		return fmt.Errorf("%w: record %v differs between index and file", ErrCorrupt, r)
	}
	return nil
}

func (c *checker) meta(tx *bbolt.Tx) error {
	scheduled, err := readMetaRev(tx, metaScheduledComp)
	if err != nil {
		return err
	}
	if scheduled != c.v.compactRev {
		return fmt.Errorf("%w: compacted to revision %d in memory, but to %d in the file", ErrCorrupt, c.v.compactRev, scheduled)
	}
	lost, err := loadLost(tx)
	if err == nil && !bytes.Equal(lost.encode(), c.v.lost.encode()) {
		return fmt.Errorf("%w: the lost values differ between memory and file", ErrCorrupt)
	}
	return err
}
