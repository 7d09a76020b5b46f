package kv

import (
	"hash/crc32"
	"slices"
	"sync"

	"go.etcd.io/bbolt"
)

// keepHashes is how many hashes of compactions the store remembers, as in etcd.
const keepHashes = 10

// A compaction removes some of the records that the hash at its revision covers. So etcd
// computes that hash during the compaction, and returns it for as long as the process lives.
// The store computes it before it removes anything. It does so for a Small state only. Otherwise, as after a
// restart of etcd, a compaction's revision has the hash of what is left.
type compactionHashes struct {
	computeMu sync.Mutex // held while a hash is computed

	mu      sync.Mutex
	pending *pendingHash // nil: none
	recent  []Hash       // hashes of the newest compactions, oldest first
}

// A pendingHash is the hash of a compaction that is still to be computed.
type pendingHash struct {
	view View  // its compactRev is that of the previous compaction
	at   int64 // revision of the compaction
}

// hasPending reports whether a hash must be computed before records may be removed.
func (c *compactionHashes) hasPending() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pending != nil
}

// find returns the hash of the compaction at rev, or the due hash if it belongs to rev.
func (c *compactionHashes) find(rev int64) (h Hash, found bool, due *pendingHash) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.IndexFunc(c.recent, func(h Hash) bool { return h.Revision == rev }); i >= 0 {
		return c.recent[i], true, nil
	}
	if c.pending != nil && c.pending.at == rev {
		due = c.pending
	}
	return h, false, due
}

// scheduleHash makes the hash of the batch's newest compaction due. As in etcd there is none
// if the previous compaction has not finished.
func (b *Batch) scheduleHash(rev int64) {
	if b.st.opts.HashCompactions && rev > 0 && !b.st.prune.active && b.small() {
		b.hash = &pendingHash{view: View{state{compactRev: b.compactRev}}, at: rev}
	}
}

// setPending delays pruning until the hash of a compaction in view v is computed.
func (c *compactionHashes) setPending(due *pendingHash, v *View) {
	previousCompaction := due.view.compactRev
	due.view = *v
	due.view.compactRev = previousCompaction
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = due
}

// HashCompaction computes the hash of the newest compaction, if it is due. With Options.HashCompactions,
// nothing is removed before that. It reads the file and calls pause as HashKVThrottled does. If pause
// fails, the hash stays due; any other error abandons it.
func (s *Store) HashCompaction(pause func() error) error {
	c := &s.hashes
	c.computeMu.Lock()
	defer c.computeMu.Unlock()

	c.mu.Lock()
	due := c.pending
	c.mu.Unlock()
	if due == nil {
		return nil
	}

	stopped := false
	h, err := due.hash(func() error {
		err := pause()
		stopped = err != nil
		return err
	})
	if stopped {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = nil
	if err == nil {
		c.recent = append(c.recent, h)
		c.recent = c.recent[max(0, len(c.recent)-keepHashes):]
	}
	return err
}

func (d *pendingHash) hash(pause func() error) (Hash, error) {
	h := hasher{v: &d.view, at: d.at, keepAt: d.at, sum: crc32.New(crc32.MakeTable(crc32.Castagnoli))}
	if d.view.count(span{}, d.at) == 0 {
		// The compaction keeps a deletion at its own revision. So etcd's list of kept
		// records is not empty; see hasher.keepAt.
		written, err := d.view.writtenAt(d.at)
		if err != nil {
			return Hash{}, err
		}
		if !written {
			h.keepAt = d.view.compactRev
		}
	}
	return h.all(pause)
}

// writtenAt reports whether a record of revision rev exists.
func (v *View) writtenAt(rev int64) (found bool, err error) {
	for _, c := range v.st.pending() { // before the file is read
		if slices.ContainsFunc(c.recs, func(r change) bool { return r.main == rev }) {
			return true, nil
		}
	}
	err = v.st.read(func(tx *bbolt.Tx) error {
		return new(walker).walk(tx, revision{main: rev}, v.st.check, func(r revision, _, _ []byte) (bool, error) {
			found = r.main == rev
			return false, nil
		})
	})
	return found, err
}
