package kv

// All deletions of a request have one revision, and reach the file in one transaction. Until that ends, each has
// an entry in the index beside the old one, a change, a sealed record, and a node and a part of a page in bbolt.
const (
	deletionBytes  = 288 // without the key
	deletionCopies = 3   // of the key
)

// leaseSamples is from how many keys of a lease the length of the others is estimated.
const leaseSamples = 8

// DeletionMemory returns about how many bytes it takes at most to apply and commit the deletion of a key.
func DeletionMemory(key []byte) int64 { return deletionBytes + deletionCopies*int64(len(key)) }

// DeleteRangeMemory sums DeletionMemory for a request's key and range_end. It stops once the sum exceeds limit.
func (v *View) DeleteRangeMemory(key, end []byte, limit int64) (sum int64) {
	v.seek(spanOf(key, end), v.rev, func(h hit) bool {
		sum += DeletionMemory(h.e.key())
		return sum <= limit
	})
	return sum
}

// RevokeMemory sums DeletionMemory for the keys of a lease. A result up to limit may be an estimate, which takes
// O(log n). A greater one is a lower bound.
func (v *View) RevokeMemory(id, limit int64) (sum int64) {
	if estimate := v.estimateRevoke(id); estimate <= limit {
		return estimate
	}

	v.EachLeaseKey(id, func(key []byte) bool {
		sum += DeletionMemory(key)
		return sum <= limit
	})
	return sum
}

// estimateRevoke extrapolates from evenly spaced keys of a lease.
func (v *View) estimateRevoke(id int64) (sum int64) {
	first := v.leases.rank(append(leaseKey(id), 0))
	keys := v.LeaseKeyCount(id)
	step := keys/leaseSamples + 1

	for i := 0; i < keys; i += step {
		group := min(step, keys-i)
		sample := v.leases.nth(first + i + group/2)
		sum += int64(group) * DeletionMemory(sample.key()[leaseIDLen:])
	}
	return sum
}

// nth returns the entry with a rank, in a tree without deletions.
func (n *node) nth(rank int) *entry {
	for !n.leaf() {
		i := 0
		for ; rank >= n.children[i].live; i++ {
			rank -= n.children[i].live
		}
		n = n.children[i]
	}
	return n.entries[rank]
}

// Attached reports whether a key is attached to a lease.
func (v *View) Attached(id int64, key []byte) bool { return v.leases.get(attachKey(id, key)) != nil }

// Records returns how many records the requests so far have written.
func (b *Batch) Records() int { return len(b.changes.recs) }
