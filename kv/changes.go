package kv

import (
	"fmt"
	"sort"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/storage/pruned"
	"github.com/conclave-kv/conclave/kv/compressed"
)

// BucketKey has the records of keys. BucketDictionaries has dictionaries for compressed values, which
// are not part of the state: they differ between members. Only files that may have compressed values
// have this bucket.
var (
	BucketKey          = []byte("key")
	BucketDictionaries = compressed.Bucket
)

// The buckets and meta keys of the state file, as etcd names them.
var (
	bucketKey         = BucketKey
	bucketMeta        = []byte("meta")
	metaScheduledComp = []byte("scheduledCompactRev")
	metaFinishedComp  = []byte("finishedCompactRev")
)

// keyFillPercent is how much of a page of the key bucket is filled. Revisions only grow, so space left
// in a page would never be used.
const keyFillPercent = 1.0

// none stands for "no compaction". 0 cannot: etcd accepts a compaction at 0.
const none = -1

// leaseBytes is the approximate size of a changed lease, or of its record, in bytes.
const leaseBytes = 40

// A change is one record to be written. The encoding belongs to the change and its readers;
// nobody may modify it.
type change struct {
	revision
	enc []byte
}

// Changes has the records that one batch writes to the state file. Until Done, the store reads the
// records from here. They stay readable during and after Write.
type Changes struct {
	st              *Store
	recs            []change   // ascending by revision
	drops           []revision // records that a compaction removes
	removed         []removedKey
	schedule        int64 // newest requested compaction, or none
	finished        int64 // compaction whose last deletions are in drops, or none
	last            int64 // revision of the store after the batch
	bytes           int   // size of the encodings in recs
	leases          []LeaseChange
	clock           int64         // the lease clock, or none
	leaseRecords    []leaseRecord // records for the lease bucket, in order
	lists           []renewalList
	dropListsBefore uint64    // Write removes the lists before this number
	renewals        renewals  // state after lists
	newlyLost       lostList  // records whose values become lost
	lost            *lostList // the new list of lost records; nil: it is unchanged

	summary *pruned.Summary // covers drops; nil: it is unchanged
}

// Len returns the number of records that Write puts or deletes.
func (c *Changes) Len() int {
	return len(c.recs) + len(c.drops) + len(c.leaseRecords) + len(c.lists) + len(c.newlyLost)
}

// Pruned returns how many records of a compaction these changes remove.
func (c *Changes) Pruned() int { return len(c.drops) }

// Leases returns the changes of leases, in order. The caller must not modify them.
func (c *Changes) Leases() []LeaseChange { return c.leases }

// Bytes returns the approximate size of the changes in bytes.
func (c *Changes) Bytes() int {
	return c.bytes + len(c.recs)*revKeyLen + (len(c.leases)+len(c.leaseRecords))*leaseBytes + c.summary.Bytes()
}

// Empty reports whether Write has nothing to do.
func (c *Changes) Empty() bool {
	return len(c.recs) == 0 && len(c.drops) == 0 && c.schedule == none && c.finished == none &&
		len(c.leases) == 0 && c.clock == none && c.lost == nil && c.summary == nil
}

// Write stores the changes in the state file. The caller writes changes in the order in which
// their batches were frozen, and may write several in one transaction. Write may run beside
// the writer and all readers.
// values compresses the values, and may be nil. The caller has called its Begin.
func (c *Changes) Write(tx *bbolt.Tx, values *Compressor) error {
	w, err := NewRecordWriter(tx, values)
	if err != nil {
		return err
	}
	w.expect = c.bytes + len(c.recs)*longEnvelope

	for i := range c.recs {
		if err := w.put(c.recs[i].revision, values.Pack(c.recs[i].enc)); err != nil {
			return err
		}
	}

	if err := c.writeLost(w); err != nil {
		return err
	}
	if err := w.drop(c.drops); err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}

	if err := c.writeLeases(tx); err != nil {
		return err
	}
	if c.summary != nil {
		if err := digest.Set(tx, pruned.Bucket, pruned.Key, c.summary.Encode()); err != nil {
			return err
		}
	}
	return c.writeMeta(tx)
}

func (c *Changes) writeMeta(tx *bbolt.Tx) error {
	if _, err := digest.Create(tx, bucketMeta); err != nil {
		return err
	}
	for _, m := range []struct {
		key []byte
		rev int64
	}{{metaScheduledComp, c.schedule}, {metaFinishedComp, c.finished}} {
		if m.rev == none {
			continue
		}
		if err := digest.Put(tx, bucketMeta, m.key, appendRevKey(nil, revision{main: m.rev})); err != nil {
			return fmt.Errorf("write %s: %w", m.key, err)
		}
	}
	return nil
}

// Done reports that these changes, and all frozen before them, are in the file: every bbolt
// transaction that begins afterwards sees them. The committer calls it after it committed the
// transaction of Write. Only one goroutine at a time may call it.
func (c *Changes) Done() {
	if !c.Empty() {
		c.st.dropWritten(c)
	}
}

// find returns the encoding of record r.
func (c *Changes) find(r revision) ([]byte, bool) {
	i := sort.Search(len(c.recs), func(i int) bool { return !c.recs[i].before(r) })
	if i < len(c.recs) && c.recs[i].main == r.main && c.recs[i].sub == r.sub {
		return c.recs[i].enc, true
	}
	return nil, false
}
