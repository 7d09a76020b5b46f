package kv

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// The records of leases are not rewritten at each renewal. Leases have random IDs, so each record
// would cost a write of its own page, and with a hundred thousand leases thousands are renewed
// each second. Instead the file has lists of renewals, one after the other. A sweep follows them:
// it visits all leases in the order of their IDs, one lease for every few renewals, and writes
// their records, so neighbours share a page. When a sweep ends, the lists from before its
// beginning are obsolete and are removed. So the lists hold at most the renewals of two sweeps: 64
// bytes for each lease.
//
// All of this follows from the replicated log, so the files of all members stay identical.

// In the bucket of lists, the key is the eight bytes of a number. The value has the lease clock,
// and then the IDs of the leases that got their whole TTL at that time, eight bytes each.
var (
	bucketRenewals = []byte("conclaveLeaseRenewals")
	metaRenewals   = []byte("conclaveLeaseSweep")
)

// renewalsPerRecord is the number of renewals for each record that the sweep writes.
const renewalsPerRecord = 4

// renewals is the position of the lists and of the sweep.
type renewals struct {
	next       uint64 // number of the next list
	sweepStart uint64 // value of next when the sweep began
	cursor     int64  // the sweep continues at this ID
}

type renewalList struct {
	number uint64
	clock  int64
	ids    []int64
}

// recordRenewals adds a list of leases that were just renewed, and continues the sweep.
func (b *Batch) recordRenewals(ids []int64) {
	b.changes.lists = append(b.changes.lists, renewalList{b.renewals.next, b.clock, ids})
	b.changes.bytes += 8 * len(ids)
	b.renewals.next++
	b.sweep((len(ids) + renewalsPerRecord - 1) / renewalsPerRecord)
	b.changes.renewals = b.renewals
}

// sweep writes the records of the next n leases, or of the remaining ones.
func (b *Batch) sweep(n int) {
	position := &b.renewals
	reachedMaxID := false
	b.leases.ascend(leaseKey(position.cursor), nil, func(e *entry) bool {
		if l, ok := leaseOf(e); ok {
			b.changes.leaseRecords = append(b.changes.leaseRecords, leaseRecord{Lease: l})
			position.cursor = l.ID + 1
			reachedMaxID = l.ID == -1 // -1 is the greatest ID as an unsigned number
			n--
		}
		return n > 0 && !reachedMaxID
	})

	// At the end of a sweep, the lists from before its start are obsolete, and the next sweep begins.
	if n > 0 || reachedMaxID {
		b.changes.dropListsBefore = position.sweepStart
		position.sweepStart = position.next
		position.cursor = 0
	}
}

func (c *Changes) writeRenewals(tx *bbolt.Tx) error {
	if len(c.lists) == 0 {
		return nil
	}

	bucket, err := digest.Create(tx, bucketRenewals)
	if err != nil {
		return err
	}
	bucket.FillPercent = keyFillPercent // numbers only grow

	for _, l := range c.lists {
		if err := digest.Put(tx, bucketRenewals, binary.BigEndian.AppendUint64(nil, l.number), l.encode()); err != nil {
			return fmt.Errorf("write a list of renewals: %w", err)
		}
	}

	if err := forgetLists(bucket, c.dropListsBefore); err != nil {
		return fmt.Errorf("remove a list of renewals: %w", err)
	}
	if err := digest.Set(tx, bucketMeta, metaRenewals, c.renewals.encode()); err != nil {
		return fmt.Errorf("write the position of renewals: %w", err)
	}
	return nil
}

// forgetLists removes the lists before a number.
func forgetLists(bucket *bbolt.Bucket, before uint64) error {
	var old [][]byte
	c := bucket.Cursor()
	for k, _ := c.First(); k != nil && binary.BigEndian.Uint64(k) < before; k, _ = c.Next() {
		old = append(old, k)
	}
	for _, k := range old {
		if err := digest.Delete(bucket.Tx(), bucketRenewals, k); err != nil {
			return err
		}
	}
	return nil
}

func (l *renewalList) encode() []byte {
	b := make([]byte, 0, 8+8*len(l.ids))
	b = binary.BigEndian.AppendUint64(b, uint64(l.clock))
	for _, id := range l.ids {
		b = binary.BigEndian.AppendUint64(b, uint64(id))
	}
	return b
}

func (r renewals) encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 24), r.next)
	b = binary.BigEndian.AppendUint64(b, r.sweepStart)
	return binary.BigEndian.AppendUint64(b, uint64(r.cursor))
}

// loadRenewals reads the lists. It returns, for each lease, the lease clock at its newest renewal.
func (l *loader) loadRenewals(tx *bbolt.Tx) (map[int64]int64, error) {
	switch v := metaValue(tx, metaRenewals); {
	case len(v) == 24:
		l.renewals = renewals{binary.BigEndian.Uint64(v), binary.BigEndian.Uint64(v[8:]), int64(binary.BigEndian.Uint64(v[16:]))}
	case v != nil:
		return nil, fmt.Errorf("%w: %s in the meta bucket is %x, which is not a valid position", ErrCorrupt, metaRenewals, v)
	}

	newest := make(map[int64]int64)
	bucket := tx.Bucket(bucketRenewals)
	if bucket == nil {
		return newest, nil
	}

	return newest, bucket.ForEach(func(k, v []byte) error {
		if len(k) != 8 || len(v) < 8 || len(v)%8 != 0 {
			return fmt.Errorf("%w: list %x of renewals cannot be decoded", ErrCorrupt, k)
		}
		clock := int64(binary.BigEndian.Uint64(v))
		for v = v[8:]; len(v) > 0; v = v[8:] {
			id := int64(binary.BigEndian.Uint64(v))
			newest[id] = max(newest[id], clock)
		}
		return nil
	})
}
