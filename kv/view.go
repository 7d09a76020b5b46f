package kv

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A View is the state after one batch. It never changes, and needs no release. But while a caller
// keeps one, the data that newer batches replaced stays in memory.
//
// Slices in responses share the store's memory. Callers must not modify them.
type View struct{ state }

// Rev returns the revision of the view: 1 in an empty store.
func (v *View) Rev() int64 { return v.rev }

// CompactRev returns the newest compaction, which is the oldest readable revision; -1 if there was
// none.
func (v *View) CompactRev() int64 { return v.compactRev }

// Len returns the number of keys that exist. It does not count the record with an empty key, which
// a restore writes to raise the revision, and which no client can read.
func (v *View) Len() int { return v.root.count([]byte{0}, nil) }

// Count returns how many keys exist in the range given by a request's key and range_end. It takes
// O(log n).
func (v *View) Count(key, end []byte) int { return v.count(spanOf(key, end), v.rev) }

// ValueSize returns the length of key's value in bytes. It returns 0 if the key does not exist or
// cannot be read.
func (v *View) ValueSize(key []byte) int {
	kv, err := v.get(key)
	if err != nil || kv == nil {
		return 0
	}
	return len(kv.Value)
}

// Range serves r from this view. The caller ensures linearizability. Errors:
// ErrCompacted, ErrFutureRevision, ErrCorrupt. A view older than the newest compaction may return
// ErrCompacted if a value has been pruned from the file.
func (v *View) Range(r *pb.RangeRequest) (*pb.RangeResponse, error) {
	return v.RangeWithin(r, nil)
}

// RangeWithin is Range with bounds on the response; budget may be nil. More errors: ErrOverBudget,
// ErrTooLong.
func (v *View) RangeWithin(r *pb.RangeRequest, budget *Budget) (*pb.RangeResponse, error) {
	v.st.opts.Counts.Ranges.Add(1)
	budget.reset()
	return v.withBudget(budget).readRange(r)
}

// ReadTxn serves a transaction whose chosen branches only read. Errors as for RangeWithin, and
// ErrTooManyCompares.
func (v *View) ReadTxn(r *pb.TxnRequest, budget *Budget) (*pb.TxnResponse, error) {
	budget.reset()
	t := txn{comparer: comparer{state: v.withBudget(budget), remaining: MaxCompared}, mode: Full}
	if err := t.plan(r); err != nil {
		return nil, err
	}
	return t.run(r)
}
