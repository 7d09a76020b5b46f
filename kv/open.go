package kv

import (
	"bytes"
	"fmt"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/storage/readahead"
)

// Open loads the state from tx. db is the database of tx, from which the store reads later.
// Buckets may be missing; Changes.Write creates them. If a compaction was not finished, the next
// batches continue with it. Error: ErrIndex, after which Open may be called again without Options.Index.
//
// In a checksummed file, Open verifies the heads and digests of all records that it reads, and the values that
// it keeps in memory. It reports damaged values to Options.OnDamage, and does not fail because of them. The
// caller verifies the other buckets.
func Open(db *bbolt.DB, tx *bbolt.Tx, opts Options) (*Store, error) {
	s := &Store{opts: opts.withDefaults()}
	s.db.Store(db)
	s.checksummed.Store(digest.Enabled(tx))
	if err := s.load(tx); err != nil {
		return nil, s.report(err)
	}
	return s, nil
}

func (s *Store) load(tx *bbolt.Tx) error {
	scheduled, err := readMetaRev(tx, metaScheduledComp)
	if err != nil {
		return err
	}
	finished, err := readMetaRev(tx, metaFinishedComp)
	if err != nil {
		return err
	}

	if err := s.records.Check(tx); err != nil {
		return err
	}
	lost, err := loadLost(tx)
	if err != nil {
		return err
	}

	l := loader{s: s, checksummed: s.checksummed.Load()}
	l.tree.edit = s.nextEdit()
	l.tree.root = newLeaf(l.tree.edit)
	if err := l.loadLeases(tx); err != nil {
		return err
	}
	compactRev := max(scheduled, finished)
	if err := l.loadKeys(tx, compactRev, finished); err != nil {
		return err
	}

	s.opts.Index = nil
	s.opts.Share = nil
	s.Loaded = l.loaded
	s.compacted.Store(finished)
	if compactRev > finished {
		s.prune.start(compactRev)
	}

	// The newest record may be a deletion that the compaction removes, or has removed. The
	// revision must not go back before it.
	rev := max(1, l.last, compactRev)
	s.view.Store(&View{state{
		st: s, root: l.tree.root, rev: rev, compactRev: compactRev, summary: loadSummary(tx, rev),
		leases: l.leases.root, leaseCount: l.leaseCount, clock: l.clock, renewals: l.renewals, lost: lost,
	}})
	return nil
}

func readMetaRev(tx *bbolt.Tx, key []byte) (int64, error) {
	v := metaValue(tx, key)
	if v == nil {
		return none, nil
	}
	r, err := parseRevKey(v)
	if err != nil {
		return 0, fmt.Errorf("%w: %s in the meta bucket is %x, which is not a valid revision", ErrCorrupt, key, v)
	}
	return r.main, nil
}

// metaValue returns a record of the meta bucket, or nil if the record or the bucket is missing.
func metaValue(tx *bbolt.Tx, key []byte) []byte {
	if meta := tx.Bucket(bucketMeta); meta != nil {
		return meta.Get(key)
	}
	return nil
}

// A loader builds the index. It reads the records backwards, so the first record that it finds
// of a key is the newest, and it decodes only that one's value. So the newest values, chunk by
// chunk, get the first share of the budget.
type loader struct {
	s      *Store
	tree   tree
	last   int64     // main revision of the newest record
	loaded int       // records read from the file
	keys   []sortKey // reused

	checksummed bool

	leases     tree
	leaseCount int
	clock      int64
	renewals   renewals
}

// loadKeys builds the index from the key bucket, which may be missing, and from Options.Index.
// compacted is the newest compaction, and finished the newest whose deletions are all in the file.
func (l *loader) loadKeys(tx *bbolt.Tx, compacted, finished int64) error {
	keys := tx.Bucket(bucketKey)
	from := int64(none)
	if r := l.s.opts.Index; r != nil {
		var err error
		if from, err = l.loadIndex(r, finished); err != nil {
			return err
		}
		if newest := newestIn(keys); from > max(1, newest, compacted) {
			return fmt.Errorf("%w: it is at revision %d, but the state file is at %d", ErrIndex, from, newest)
		}
	}

	// With a saved index, load the newer records into a separate tree, and then merge that into the saved one.
	saved := l.tree
	if from != none {
		l.tree.root = newLeaf(l.tree.edit)
	}
	if keys != nil {
		if err := l.load(keys, from); err != nil {
			return err
		}
	} else if l.checksummed {
		if err := verifyBlocks(tx, 0, noBlock, digest.Sum{}); err != nil {
			return err
		}
	}

	if from != none {
		newer := l.tree.root
		l.tree = saved
		l.last = max(l.last, from)
		l.merge(newer, finished)
	}
	l.finish(l.tree.root)
	return nil
}

// finish attaches the keys below n to their leases, and counts what is below each node. It does not
// search the histories for creations and deletions, but assumes that each key's newest record is one.
func (l *loader) finish(n *node) {
	for _, e := range n.entries {
		l.attach(e)
		n.liveChangedAt = max(n.liveChangedAt, e.main)
	}
	for _, child := range n.children {
		l.finish(child)
		n.liveChangedAt = max(n.liveChangedAt, child.liveChangedAt)
	}
	n.recount()
}

// newestIn returns the main revision of the newest record in keys, which may be nil.
func newestIn(keys *bbolt.Bucket) int64 {
	if keys == nil {
		return none
	}
	k, _ := keys.Cursor().Last()
	r, err := parseRevKey(k)
	if err != nil {
		return none
	}
	return r.main
}

// load indexes the records from revision from on, newest first, one chunk at a time.
func (l *loader) load(keys *bbolt.Bucket, from int64) error {
	capacity := min(int64(l.s.opts.loadChunk), keys.Tx().Size()/minRecord+1)
	chunk := make([]rawRecord, 0, capacity)
	size := 0
	c := keys.Cursor()
	var ahead readahead.Window
	blocks := newBackwardCheck(keys.Tx())
	firstBlock := blockOf(from)
	mapped := boltfile.NewRSSLimiter(keys.Tx())

	for k, v := c.Last(); k != nil; k, v = c.Prev() {
		ahead.Reach(v)
		rev, err := parseRevKey(k)
		if err != nil {
			return err
		}
		// A digest covers a whole block, so a checksummed file is read back to the start of the block that contains from.
		if rev.main < from && (!l.checksummed || blockOf(rev.main) < firstBlock) {
			break
		}

		var u rawRecord
		if l.checksummed {
			if err = blocks.add(rev); err == nil && rev.main >= from {
				u, err = l.openRawRecord(rev, v)
			}
		} else if !l.excluded(v) {
			u, err = readRawRecord(rev, v)
		}
		if err != nil {
			return err
		}

		l.last = max(l.last, rev.main)
		if rev.main < from || l.excluded(v) {
			mapped.Read(len(v))
			continue
		}

		l.loaded++
		chunk = append(chunk, u)
		size += len(v)
		if len(chunk) == l.s.opts.loadChunk || size >= sortBytes {
			l.insert(chunk)
			mapped.Read(size)
			chunk = chunk[:0]
			size = 0
		}
	}

	if l.checksummed {
		if err := blocks.finish(firstBlock); err != nil {
			return err
		}
	}

	l.insert(chunk)
	l.tree.root.ascend(nil, nil, func(e *entry) bool {
		slices.Reverse(e.old()) // see addOlder
		return true
	})
	return nil
}

// excluded reports whether a record's key is outside of Options.Within.
func (l *loader) excluded(enc []byte) bool {
	r := l.s.opts.Within
	if r == nil {
		return false
	}
	if enc, _ = unmark(enc); len(enc) == 0 || enc[0] != tagKey {
		return false
	}
	return !spanOf(r.Key, r.RangeEnd).contains(encodedKey(enc))
}

// openRawRecord decodes a record of a checksummed file, and verifies its head.
func (l *loader) openRawRecord(rev revision, stored []byte) (rawRecord, error) {
	var e envelope
	if err := e.open(rev, stored); err != nil {
		return rawRecord{}, err
	}
	if e.mark == markMissing || e.mark == markLost {
		_ = l.s.report(e.verifyValue(rev)) // the key is loaded without its value
	}
	u, err := rawRecordOf(rev, e.body, &e.record, e.mark != markPlain && e.mark != markBare)
	u.sum = e.sum
	return u, err
}

// readRawRecord decodes a record of a legacy file.
func readRawRecord(rev revision, v []byte) (u rawRecord, err error) {
	if envelopeLen(v) > 0 {
		return u, damagedRecord(rev, "has a checksum, but the file has no digests")
	}
	v, packed := unmark(v)
	var rec record
	if !rec.decode(v) {
		return u, fmt.Errorf("%w: record %v in the key bucket cannot be decoded", ErrCorrupt, rev)
	}
	return rawRecordOf(rev, v, &rec, packed)
}

// rawRecordOf checks the decoded record v. With packed, it lacks the value.
func rawRecordOf(rev revision, v []byte, rec *record, packed bool) (u rawRecord, err error) {
	if rec.mod != rev.main && !rev.tomb && len(v) > 0 { // etcd's restore tool writes an empty one
		return u, fmt.Errorf("%w: record %v in the key bucket contains revision %d", ErrCorrupt, rev, rec.mod)
	}
	u = rawRecord{enc: v, main: rev.main, bits: rev.sub}
	if rev.tomb {
		u.bits |= bitTomb
	}
	if packed {
		u.bits |= bitPacked
	}
	if !bytes.Equal(rec.key, encodedKey(v)) { // by another program, which may order the fields differently
		u.enc = rec.encode()
	}
	return u, nil
}

// loadEntry returns the entry of a key's newest record, which was decoded before.
func (l *loader) loadEntry(r *rawRecord) *entry {
	var rec record
	rec.decode(r.enc)
	if l.checksummed {
		rec.resolve(r.rev())
	}
	if rev := r.rev(); !rev.tomb && r.bits&bitPacked == 0 {
		mustVerify := l.checksummed && len(rec.value) > 0 && l.s.canInline(&rec)
		if !mustVerify || valueSum(rev.hash(), rec.value) == r.sum {
			return l.s.entryOf(rev, &rec, nil)
		}
		_ = l.s.report(damagedValue(DamagedValue, rev, rec)) // the key is loaded without its value
	}
	rec.value = nil
	return newEntry(r.rev(), &rec)
}

// addOlder returns e with a revision older than all of its own. Only the loader may call it: e is
// not shared yet, and its older revisions are in reverse order.
func (e *entry) addOlder(r revision) *entry {
	if l := e.long(); l != nil {
		l.hist.revs = append(l.hist.revs[:l.nhist], packRev(r))
		l.nhist++
		return e
	}
	old := e.old()
	next := e.withOld(append(old[:len(old):len(old)], packRev(r)))
	if l := next.long(); l != nil {
		l.enc = bytes.Clone(l.enc) // or it would keep all of e in memory
	}
	return next
}
