package kv

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"go.etcd.io/bbolt"
)

const (
	// reclaimRound is how many records are listed before they are looked up, in the order of the file.
	reclaimRound = 1 << 17
	// recordOverhead is what a record takes in a page besides its content: its ID, and bbolt's leaf element.
	recordOverhead = revKeyLen + 16
	// maxSampleError is the largest standard error of an estimate, as a fraction of all reclaimable bytes.
	maxSampleError = 0.02
)

// reclaimable returns how many bytes of the file a compaction would free, for each of the ascending revisions.
// Unused space in pages does not count, so a compaction usually frees more. It reads no values, takes time in
// proportion to the history, and calls pause between its short transactions. Errors: ErrCorrupt, ErrClosed, those of pause.
func (v *View) reclaimable(revisions []int64, pause func() error) ([]int64, error) {
	bytes, _, err := v.sampleReclaimable(revisions, 1, pause)
	return bytes, err
}

// EstimateReclaimable is like reclaimable, but looks up only a sample of the records. If that is too
// imprecise, because the records are few or their sizes differ widely, it takes a larger sample, and finally all.
func (v *View) EstimateReclaimable(revisions []int64, pause func() error) ([]int64, error) {
	// A sample sparser than the first could miss all of the few large records that fill much of a quota.
	for _, oneIn := range []int{32, 8} {
		bytes, precise, err := v.sampleReclaimable(revisions, oneIn, pause)
		if err != nil || precise {
			return bytes, err
		}
	}
	return v.reclaimable(revisions, pause)
}

// sampleReclaimable looks up about one in oneIn records. precise reports whether the result is
// within maxSampleError.
func (v *View) sampleReclaimable(revisions []int64, oneIn int, pause func() error) (bytes []int64, precise bool, err error) {
	if len(revisions) == 0 {
		return nil, true, nil
	}

	m := reclaimMeter{store: v.st, pause: pause, revisions: revisions, oneIn: oneIn, bytes: make([]int64, len(revisions))}
	unaffected := func(n *node) bool { return n.compactableAt > revisions[len(revisions)-1] }
	v.root.walk(nil, nil, unaffected, func(e *entry) bool {
		err = m.addKey(e)
		return err == nil
	})
	if err != nil {
		return nil, false, err
	}
	if err := m.flush(); err != nil {
		return nil, false, err
	}

	// A compaction also frees everything that an earlier one would.
	for i := 1; i < len(m.bytes); i++ {
		m.bytes[i] += m.bytes[i-1]
	}

	total := float64(m.bytes[len(m.bytes)-1])
	return m.bytes, math.Sqrt(m.variance) < maxSampleError*total, nil
}

// A reclaimMeter adds the size of each sampled record to the first of its revisions that removes the record.
type reclaimMeter struct {
	store     *Store
	pause     func() error
	revisions []int64
	oneIn     int // how many records each sampled one represents
	bytes     []int64
	variance  float64 // of the sum of bytes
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
	if scatter(r)%uint64(m.oneIn) != 0 {
		return nil
	}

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
	if pages := m.store.opts.Pages; pages != nil {
		var buf [revKeyLen + 1]byte
		pages.ReadAhead(tx, len(chunk), func(i int) []byte { return appendRevKey(buf[:0], chunk[i].record) })
	}

	records := m.store.reader(tx)
	for _, r := range chunk {
		if err := m.store.check(r.record.main); err != nil {
			return err
		}
		if stored, ok := records.find(r.record); ok {
			m.count(r.by, recordOverhead+len(stored))
		}
	}
	return nil
}

// scatter hashes a record's ID with the finalizer of SplitMix64, so that a sample follows no pattern of the writes.
func scatter(r revision) uint64 {
	h := uint64(r.main)<<20 + uint64(r.sub)
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

// count adds a sampled record to the Horvitz-Thompson estimates of the sum and its variance.
func (m *reclaimMeter) count(by, size int) {
	represented := int64(size) * int64(m.oneIn)
	m.bytes[by] += represented
	m.variance += float64(represented) * float64(represented-int64(size))
}

// AutoCompacted reports whether the latest compaction is known to be one of AutoCompact.
func (v *View) AutoCompacted() bool { return v.summary != nil && v.summary.Floor() < v.compactRev }
