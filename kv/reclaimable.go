package kv

import (
	"cmp"
	"slices"
	"sort"

	"go.etcd.io/bbolt"
)

const (
	// reclaimRound is how many records are listed before they are looked up, in the order of the file.
	reclaimRound = 1 << 17
	// recordOverhead is what a record takes in a page besides its content: its ID, and bbolt's leaf element.
	recordOverhead = revKeyLen + 16
)

// Reclaimable returns how many bytes of the file a compaction would free, for each of the ascending revisions.
// Unused space in pages does not count, so a compaction usually frees more. It reads no values, takes time in
// proportion to the history, and calls pause between its short transactions. Errors: ErrCorrupt, ErrClosed, those of pause.
func (v *View) Reclaimable(revisions []int64, pause func() error) ([]int64, error) {
	if len(revisions) == 0 {
		return nil, nil
	}

	m := reclaimMeter{store: v.st, pause: pause, revisions: revisions, bytes: make([]int64, len(revisions))}
	unaffected := func(n *node) bool { return n.compactableAt > revisions[len(revisions)-1] }
	var err error
	v.root.walk(nil, nil, unaffected, func(e *entry) bool {
		err = m.addKey(e)
		return err == nil
	})
	if err != nil {
		return nil, err
	}
	if err := m.flush(); err != nil {
		return nil, err
	}

	// A compaction also frees everything that an earlier one would.
	for i := 1; i < len(m.bytes); i++ {
		m.bytes[i] += m.bytes[i-1]
	}
	return m.bytes, nil
}

// A reclaimMeter adds the size of each record to the first of its revisions that removes the record.
type reclaimMeter struct {
	store     *Store
	pause     func() error
	revisions []int64
	bytes     []int64
	listed    []reclaimed
}

type reclaimed struct {
	record revision
	by     int // index into revisions
}

// addKey lists the records of a key by the rules of unreachable.
func (m *reclaimMeter) addKey(e *entry) error {
	old := e.old()
	for i, r := range old {
		replaced := e.main
		if i+1 < len(old) {
			replaced = old[i+1].main()
		}
		if err := m.add(r.unpack(), replaced); err != nil {
			return err
		}
	}
	return m.add(e.rev(), never)
}

func (m *reclaimMeter) add(r revision, replacedAt int64) error {
	removableAt := replacedAt
	if r.tomb {
		removableAt = min(removableAt, r.main+1)
	}
	by := sort.Search(len(m.revisions), func(i int) bool { return m.revisions[i] >= removableAt })
	if by == len(m.revisions) {
		return nil
	}

	m.listed = append(m.listed, reclaimed{r, by})
	if len(m.listed) < reclaimRound {
		return nil
	}
	return m.flush()
}

func (m *reclaimMeter) flush() error {
	slices.SortFunc(m.listed, func(a, b reclaimed) int { return cmp.Compare(a.record.main, b.record.main) })
	for chunk := range slices.Chunk(m.listed, chunkRecords) {
		if err := m.store.read(func(tx *bbolt.Tx) error { return m.measure(tx, chunk) }); err != nil {
			return err
		}
		if err := m.pause(); err != nil {
			return err
		}
	}

	m.listed = m.listed[:0]
	return nil
}

// measure skips records that are not in the file yet, or not any more.
func (m *reclaimMeter) measure(tx *bbolt.Tx, chunk []reclaimed) error {
	records := m.store.reader(tx)
	for _, r := range chunk {
		if err := m.store.check(r.record.main); err != nil {
			return err
		}
		if stored, ok := records.find(r.record); ok {
			m.bytes[r.by] += int64(recordOverhead + len(stored))
		}
	}
	return nil
}

// AutoCompacted reports whether the latest compaction is known to be one of AutoCompact.
func (v *View) AutoCompacted() bool { return v.summary != nil && v.summary.Floor() < v.compactRev }
