package kv

import (
	"fmt"

	"go.etcd.io/bbolt"
)

// A Record is a record from another store's key bucket, or one that a watch there reported.
type Record struct {
	Main    int64
	Sub     uint32
	Deleted bool
	Value   []byte // an encoded mvccpb.KeyValue
}

// WholeRevision is a sub revision that no record of its revision can follow.
const WholeRevision = maxSub

// CheckImport returns ErrNoRecord unless the records can follow each other, and the given
// revision, in a store.
func CheckImport(records []Record, main int64, sub uint32) error {
	last := revision{main: main, sub: sub}
	for i := range records {
		r := &records[i]
		rev := revision{main: r.Main, sub: r.Sub, tomb: r.Deleted}
		if !last.before(rev) || r.Sub > maxSub {
			return fmt.Errorf("%w: %v follows %v", ErrNoRecord, rev, last)
		}

		var rec record
		if !rec.decode(r.Value) {
			return fmt.Errorf("%w: %v cannot be decoded", ErrNoRecord, rev)
		}
		// etcd's restore tool writes an empty record to raise the revision.
		wrongRevision := !r.Deleted && rec.mod != r.Main
		if len(r.Value) > 0 && (len(rec.key) == 0 || wrongRevision) {
			return fmt.Errorf("%w: %v is of revision %d", ErrNoRecord, rev, rec.mod)
		}
		last = rev
	}
	return nil
}

// Import appends records unchanged, with their revisions. CheckImport must have accepted them.
// Their keys may name leases that are granted later.
func (b *Batch) Import(records []Record) {
	for i := range records {
		r := &records[i]
		var rec record
		rec.decode(r.Value)
		b.importOne(revision{main: r.Main, sub: r.Sub, tomb: r.Deleted}, &rec)
	}
}

func (b *Batch) importOne(rev revision, rec *record) {
	if rev.tomb {
		rec = &record{key: rec.key} // a deletion's record has the key alone
	}

	s := b.st
	oldLease := int64(0)
	b.rev = rev.main
	b.tree.upsert(rec.key, func(old *entry) (e *entry) {
		oldLease = leaseIn(old)
		s.inline -= old.inlineSize()
		if rev.tomb {
			e = nextEntry(old, rev, rec, allocateOne)
		} else {
			e = s.entryOf(rev, rec, old)
		}
		b.record(rev, rec.encode())
		return e
	})
	b.root = b.tree.root

	if len(rec.key) > 0 && oldLease != rec.lease {
		b.reattach(rec.key, oldLease, rec.lease)
	}
}

// reattach moves a key from one lease to another; 0 means none. The leases need not be granted:
// loading the file attaches keys in the same way.
func (b *Batch) reattach(key []byte, from, to int64) {
	if from != 0 {
		if k := attachKey(from, key); b.leases.get(k) != nil {
			b.leaseTree.remove(k)
		}
	}
	if to != 0 {
		attach(&b.leaseTree, to, key)
	}
	b.leases = b.leaseTree.root
}

// ImportCompaction ends the import of a compacted history: older revisions cannot be read here
// either. It raises the store's revision to rev if that is newer.
func (b *Batch) ImportCompaction(rev int64) {
	b.rev = max(b.rev, rev)
	b.raiseFloor(b.rev)
	b.compactRev = max(b.compactRev, rev)
	if b.compactRev > none {
		b.changes.schedule = b.compactRev
		b.forgetLost()
		b.st.prune.start(b.compactRev) // restart, because records may have been imported since
	}
}

// ImportLease gives a lease the TTL that it has in another store, and grants the lease if it is
// missing. The whole TTL counts from the present time of the lease clock.
func (b *Batch) ImportLease(id, ttl int64) {
	if l, exists := b.Lease(id); exists {
		if l.TTL == ttl {
			return
		}
		b.ForgetLease(id)
	}
	_ = b.Grant(id, ttl) // cannot fail: the lease does not exist
}

// ForgetLease removes a lease that has expired in another store. It removes no keys: records of
// that store delete them.
func (b *Batch) ForgetLease(id int64) {
	if _, exists := b.Lease(id); exists {
		b.removeLease(id)
	}
}

// EachLeaseIn calls fn for each lease in a state file of conclave or etcd. Error: ErrCorrupt.
func EachLeaseIn(tx *bbolt.Tx, fn func(Lease)) error {
	bucket := tx.Bucket(bucketLease)
	if bucket == nil {
		return nil
	}
	return bucket.ForEach(func(k, v []byte) error {
		l, err := decodeLease(v, 0)
		if err != nil {
			return fmt.Errorf("%w: lease %x cannot be decoded", ErrCorrupt, k)
		}
		fn(l)
		return nil
	})
}

// EachNewest calls fn for each living key in order, with the revision of its newest record,
// until fn returns false.
func (v *View) EachNewest(fn func(key []byte, main int64, sub uint32) bool) {
	v.root.ascend(nil, nil, func(e *entry) bool {
		if e.isTombstone() || len(e.key()) == 0 {
			return true
		}
		r := e.rev()
		return fn(e.key(), r.main, r.sub)
	})
}
