package kv

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"sync/atomic"
)

// Leases are a second tree of the same kind as the index, so views of them cost nothing. A
// lease is stored under the eight bytes of its ID. The keys attached to it follow, each under
// the ID and the key. A put without a lease does not touch this tree.

// A Lease keeps its attached keys until a deadline on the lease clock. That clock counts
// milliseconds while the cluster has a leader.
type Lease struct {
	ID       int64
	TTL      int64 // granted, in seconds
	Deadline int64 // on the lease clock; in a view it reflects the newest applied renewal
}

// A LeaseChange says what happened to one lease.
type LeaseChange struct {
	Lease
	Granted bool // the lease is new
	Gone    bool // the lease was revoked, or expired
}

// leaseIDLen is the length of an ID in the tree and in the file.
const leaseIDLen = 8

func leaseKey(id int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(id)) }

func attachKey(id int64, key []byte) []byte {
	k := make([]byte, 0, leaseIDLen+len(key))
	return append(binary.BigEndian.AppendUint64(k, uint64(id)), key...)
}

// leaseEnd returns the end of the part of the tree that belongs to id; nil means no end.
func leaseEnd(id int64) []byte {
	if uint64(id) == math.MaxUint64 {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, uint64(id)+1)
}

// leaseEntry returns the entry of a lease for the tree. Its record has the TTL in place of a
// create revision, and its main revision is the deadline.
//
// The deadline is the only part of an entry that changes while views share it. Otherwise the
// renewal of a hundred thousand leases would copy all leaves of the tree again and again, and
// no reader needs old deadlines.
func leaseEntry(l Lease) *entry {
	rec := record{key: leaseKey(l.ID), create: l.TTL}
	return newEntry(revision{main: l.Deadline}, &rec)
}

// leaseOf is the inverse of leaseEntry. ok is false for the entry of an attached key.
func leaseOf(e *entry) (l Lease, ok bool) {
	if len(e.key()) != leaseIDLen {
		return l, false
	}
	var rec record
	if !rec.decode(e.enc()) {
		panic("kv: cannot decode a lease in the lease tree")
	}
	return Lease{ID: int64(binary.BigEndian.Uint64(rec.key)), TTL: rec.create, Deadline: atomic.LoadInt64(&e.main)}, true
}

// LeaseClock returns the lease clock, in milliseconds, as of the last applied command.
func (s *state) LeaseClock() int64 { return s.clock }

// LeaseCount returns the number of leases.
func (s *state) LeaseCount() int { return s.leaseCount }

// Lease returns the lease with this ID.
func (s *state) Lease(id int64) (l Lease, found bool) {
	e := s.leases.get(leaseKey(id))
	if e == nil {
		return l, false
	}
	return leaseOf(e)
}

// LeaseKeys returns the keys attached to a lease, in order.
func (s *state) LeaseKeys(id int64) [][]byte {
	var keys [][]byte
	s.EachLeaseKey(id, func(key []byte) bool {
		keys = append(keys, key)
		return true
	})
	return keys
}

// LeaseKeyCount returns the number of keys attached to a lease.
func (s *state) LeaseKeyCount(id int64) int {
	return s.leases.count(append(leaseKey(id), 0), leaseEnd(id))
}

// attachments returns the tree keys of everything attached to a lease, in order.
func (s *state) attachments(id int64) (keys [][]byte) {
	s.leases.ascend(append(leaseKey(id), 0), leaseEnd(id), func(e *entry) bool {
		keys = append(keys, e.key())
		return true
	})
	return keys
}

// EachLeaseKey calls fn for each key attached to a lease, in order, until fn
// returns false.
func (s *state) EachLeaseKey(id int64, fn func(key []byte) bool) {
	s.leases.ascend(leaseKey(id), leaseEnd(id), attachedTo(fn))
}

// EachAttachedKey calls fn for each key attached to any lease, until fn returns
// false.
func (s *state) EachAttachedKey(fn func(key []byte) bool) {
	s.leases.ascend(nil, nil, attachedTo(fn))
}

func attachedTo(fn func(key []byte) bool) func(*entry) bool {
	return func(e *entry) bool {
		k := e.key()
		return len(k) <= leaseIDLen || fn(k[leaseIDLen:])
	}
}

// Leases calls fn for each lease, ordered by ID as an unsigned number, until fn returns false.
func (s *state) Leases(fn func(Lease) bool) {
	s.leases.ascend(nil, nil, func(e *entry) bool {
		l, ok := leaseOf(e)
		return !ok || fn(l)
	})
}

// leaseGranted reports whether a put may name this lease: it exists, or id is 0.
func (b *Batch) leaseGranted(id int64) bool {
	return id == 0 || (b.leaseCount > 0 && b.leases.get(leaseKey(id)) != nil)
}

// Grant creates a lease that expires ttl seconds after the present time of the lease clock.
// Error: ErrLeaseExists.
func (b *Batch) Grant(id, ttl int64) error {
	if b.leases.get(leaseKey(id)) != nil {
		return ErrLeaseExists
	}
	b.leaseCount++
	l := Lease{ID: id, TTL: ttl, Deadline: b.clock + ttl*1000}
	b.leaseTree.upsert(leaseKey(id), func(*entry) *entry { return leaseEntry(l) })
	b.leases = b.leaseTree.root
	b.changes.leases = append(b.changes.leases, LeaseChange{Lease: l, Granted: true})
	b.changes.leaseRecords = append(b.changes.leaseRecords, leaseRecord{Lease: l})
	return nil
}

// Revoke removes a lease and deletes the keys attached to it, in order and in one revision.
// Without keys the revision stays. Error: ErrLeaseNotFound.
func (b *Batch) Revoke(id int64) error {
	if b.leases.get(leaseKey(id)) == nil {
		return ErrLeaseNotFound
	}

	b.beginRequest()
	attached := b.attachments(id)
	b.st.opts.Counts.Deletes.Add(int64(len(attached)))
	if n := len(attached); n > 0 {
		deletions := tombstones{b: b, remaining: n}
		b.changes.recs = slices.Grow(b.changes.recs, n)
		b.tree.slabs = n < tombstoneSlab // many deletions have slabs already, which copies would not free
		for _, k := range attached {
			b.tree.upsert(k[leaseIDLen:], deletions.write)
		}
		b.tree.slabs = true
		b.root = b.tree.root
	}

	b.removeLease(id, attached...)
	return nil
}

// removeLease removes a lease from the tree, together with some of its attachments.
func (b *Batch) removeLease(id int64, attached ...[]byte) {
	b.leaseTree.remove(append([][]byte{leaseKey(id)}, attached...)...)
	b.leases = b.leaseTree.root
	b.leaseCount--
	b.changes.leases = append(b.changes.leases, LeaseChange{Lease: Lease{ID: id}, Gone: true})
	b.changes.leaseRecords = append(b.changes.leaseRecords, leaseRecord{Lease: Lease{ID: id}, deleted: true})
}

// AdvanceLeases sets the lease clock, which never goes back. The leases in renewed get their
// whole TTL from there. It skips unknown ones.
func (b *Batch) AdvanceLeases(clock int64, renewed []int64) {
	if clock > b.clock {
		b.clock = clock
		b.changes.clock = clock
	}

	known := make([]int64, 0, len(renewed))
	for group := range slices.Chunk(renewed, PrefetchGroup) {
		var keys [PrefetchGroup][]byte
		for i, id := range group {
			keys[i] = leaseKey(id)
		}
		b.prefetchGroup(b.leases, keys[:len(group)])

		for i, id := range group {
			e := b.leases.get(keys[i])
			if e == nil {
				continue
			}
			l, _ := leaseOf(e)
			l.Deadline = b.clock + l.TTL*1000
			atomic.StoreInt64(&e.main, l.Deadline)
			b.changes.leases = append(b.changes.leases, LeaseChange{Lease: l})
			known = append(known, id)
		}
	}

	if len(known) > 0 {
		b.recordRenewals(known)
	}
}

// moveToLease moves key from one lease to another. 0 means none. The first lease may not exist, because
// a key of a foreign file may name a missing one.
func (b *Batch) moveToLease(key []byte, from, to int64) {
	if from == to || b.leases.live == 0 || len(key) == 0 {
		return
	}
	if to != 0 && b.leaseTree.root.get(leaseKey(to)) == nil {
		to = 0
	}
	b.reattach(key, from, to)
}

func attach(t *tree, id int64, key []byte) {
	rec := record{key: attachKey(id, key)}
	t.upsert(rec.key, func(*entry) *entry { return newEntry(revision{}, &rec) })
}

// leaseIn returns the lease in an entry's newest record.
func leaseIn(e *entry) int64 {
	var rec record
	if e == nil || e.isTombstone() {
		return 0
	}
	if !rec.decode(e.enc()) {
		panic("kv: cannot decode an index entry")
	}
	return rec.lease
}

func (s *state) sameLeases(o *state) bool {
	if s.leaseCount != o.leaseCount || s.clock != o.clock || s.renewals != o.renewals || s.leases.live != o.leases.live {
		return false
	}
	return s.leases.ascend(nil, nil, func(e *entry) bool {
		other := o.leases.get(e.key())
		return other != nil && bytes.Equal(other.enc(), e.enc()) && atomic.LoadInt64(&other.main) == atomic.LoadInt64(&e.main)
	})
}
