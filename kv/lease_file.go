package kv

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// The lease bucket is etcd's: it has a leasepb.Lease under the eight bytes of each ID. Our own
// field for the deadline is in that message; etcd skips it, and drops it when it rewrites the
// record. Later renewals are in a bucket of our own, see renewals.go. The lease clock is in the
// meta bucket, where etcd ignores unknown keys. So after etcd has used a file, some leases have
// a deadline and others have none. decodeLease reads both.
var (
	bucketLease    = []byte("lease")
	metaLeaseClock = []byte("conclaveLeaseClock")
)

// The fields of leasepb.Lease, and our own.
const (
	leaseFieldID        protowire.Number = 1
	leaseFieldTTL       protowire.Number = 2
	leaseFieldRemaining protowire.Number = 3
	leaseFieldDeadline  protowire.Number = 7000
)

func (l Lease) encode() []byte {
	var b []byte
	field := func(n protowire.Number, v int64) {
		if v != 0 {
			b = protowire.AppendVarint(protowire.AppendTag(b, n, protowire.VarintType), uint64(v))
		}
	}
	field(leaseFieldID, l.ID)
	field(leaseFieldTTL, l.TTL)
	// Written even if zero: a record without this field is etcd's.
	b = protowire.AppendTag(b, leaseFieldDeadline, protowire.VarintType)
	return protowire.AppendVarint(b, uint64(l.Deadline))
}

// decodeLease reads a record that conclave or etcd wrote. A lease from etcd expires after its
// remaining TTL, counted from clock, or after its full TTL if the remainder is unknown.
func decodeLease(b []byte, clock int64) (l Lease, err error) {
	var remaining int64
	hasDeadline := false
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return l, protowire.ParseError(n)
		}
		b = b[n:]

		var v uint64
		if kind == protowire.VarintType {
			v, n = protowire.ConsumeVarint(b)
		} else {
			n = protowire.ConsumeFieldValue(field, kind, b)
		}
		if n < 0 {
			return l, protowire.ParseError(n)
		}
		b = b[n:]

		switch field {
		case leaseFieldID:
			l.ID = int64(v)
		case leaseFieldTTL:
			l.TTL = int64(v)
		case leaseFieldRemaining:
			remaining = int64(v)
		case leaseFieldDeadline:
			l.Deadline = int64(v)
			hasDeadline = true
		}
	}

	if !hasDeadline {
		if remaining <= 0 {
			remaining = l.TTL
		}
		l.Deadline = clock + remaining*1000
	}
	return l, nil
}

// writeLeases writes the changes of leases, and the clock, to the file.
func (c *Changes) writeLeases(tx *bbolt.Tx) error {
	if c.clock != none {
		if err := digest.Set(tx, bucketMeta, metaLeaseClock, binary.BigEndian.AppendUint64(nil, uint64(c.clock))); err != nil {
			return fmt.Errorf("write the lease clock: %w", err)
		}
	}
	for _, l := range c.leaseRecords {
		var value []byte
		if !l.deleted {
			value = l.encode()
		}
		if err := digest.Set(tx, bucketLease, leaseKey(l.ID), value); err != nil {
			return fmt.Errorf("write lease %x: %w", l.ID, err)
		}
	}
	return c.writeRenewals(tx)
}

type leaseRecord struct {
	Lease
	deleted bool
}

// loadLeases loads the tree of leases, without attached keys.
func (l *loader) loadLeases(tx *bbolt.Tx) error {
	l.leases = tree{root: newLeaf(l.tree.edit), edit: l.tree.edit}
	if v := metaValue(tx, metaLeaseClock); len(v) == 8 {
		l.clock = int64(binary.BigEndian.Uint64(v))
	} else if v != nil {
		return fmt.Errorf("%w: %s in the meta bucket is %x, which is not a valid time", ErrCorrupt, metaLeaseClock, v)
	}

	renewed, err := l.loadRenewals(tx)
	if err != nil {
		return err
	}

	bucket := tx.Bucket(bucketLease)
	if bucket == nil {
		return nil
	}
	return bucket.ForEach(func(k, v []byte) error {
		lease, err := decodeLease(v, l.clock)
		if err != nil || len(k) != leaseIDLen || lease.ID != int64(binary.BigEndian.Uint64(k)) {
			return fmt.Errorf("%w: lease %x in the lease bucket cannot be decoded", ErrCorrupt, k)
		}

		if clock, found := renewed[lease.ID]; found {
			lease.Deadline = max(lease.Deadline, clock+lease.TTL*1000)
		}
		l.leases.upsert(k, func(*entry) *entry { return leaseEntry(lease) })
		l.leaseCount++
		return nil
	})
}

// attach adds a loaded key to the lease that it names, even if that lease does not exist. Only
// a file by another program has such keys. When the lease is granted later, members that were
// restarted since must know the same keys as the others.
func (l *loader) attach(e *entry) {
	if id := leaseIn(e); id != 0 && len(e.key()) > 0 {
		attach(&l.leases, id, e.key())
	}
}

// leases compares the leases of the view with those in tx.
func (c *checker) leases(tx *bbolt.Tx) error {
	l := loader{s: c.v.st}
	if err := l.loadLeases(tx); err != nil {
		return err
	}
	c.v.root.ascend(nil, nil, func(e *entry) bool {
		l.attach(e)
		return true
	})
	fromFile := &state{leases: l.leases.root, leaseCount: l.leaseCount, clock: l.clock, renewals: l.renewals}
	if !c.v.sameLeases(fromFile) {
		return fmt.Errorf("%w: leases differ between memory and file", ErrCorrupt)
	}
	return nil
}
