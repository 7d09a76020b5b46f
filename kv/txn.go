package kv

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A txn is a running transaction. It has two passes. plan evaluates all compares, including those
// of nested transactions, and checks the operations of the chosen branches. It does so on the state
// before the transaction. Then run performs the operations; it can perform whatever plan accepts.
type txn struct {
	comparer
	b    *Batch // nil: the transaction is read-only
	mode ResponseMode
	// branches has the outcomes of the compares, in the order in which both passes visit the
	// transactions.
	branches []bool
	at       int  // next index of taken, in run
	ops      int  // operations performed so far
	deletes  bool // the chosen branches have a deletion
	usesPrev bool // the chosen branches have a put with ignore_value or ignore_lease
}

// Txn performs r. It finds all errors before the first write: ErrCompacted, ErrFutureRevision,
// ErrKeyNotFound, ErrLeaseNotFound, ErrTooManyCompares, ErrLost. Other errors: ErrCorrupt; in Full mode
// ErrNoResponse.
func (b *Batch) Txn(r *pb.TxnRequest, mode ResponseMode) (*pb.TxnResponse, error) {
	b.txn = txn{comparer: b.txn.comparer.reset(&b.state), b: b, mode: mode, branches: b.txn.branches[:0]}
	t := &b.txn
	if err := t.plan(r); err != nil {
		return nil, err
	}

	b.beginRequest()
	// A put that keeps the old value may follow the deletion of its key. Only this can fail after
	// a write, so only this needs a way back.
	var undo func()
	if t.deletes && t.usesPrev {
		undo = b.save()
	}

	resp, err := t.run(r)
	switch {
	case err != nil:
		if undo != nil {
			undo()
		}
		b.Deferred().Drop()
	case b.responseErr != nil:
		return nil, b.responseErr
	}
	return resp, err
}

// save returns a function that restores the present state.
func (b *Batch) save() (undo func()) {
	root := b.root
	rev := b.rev
	n := len(b.changes.recs)
	size := b.changes.bytes
	inline := b.st.inline
	leases := b.leases // the attached keys; transactions change nothing else of leases

	b.tree.edit = b.st.nextEdit() // later writes copy the present nodes
	b.leaseTree.edit = b.tree.edit

	return func() {
		b.root = root
		b.tree.root = root
		b.leases = leases
		b.leaseTree.root = leases
		b.rev = rev
		b.changes.recs = b.changes.recs[:n]
		b.changes.bytes = size
		b.st.inline = inline
	}
}

// plan is the first pass.
func (t *txn) plan(r *pb.TxnRequest) error {
	ok, err := t.all(r.GetCompare())
	if err != nil {
		return err
	}
	t.branches = append(t.branches, ok)

	for _, op := range branch(r, ok) {
		switch op := op.GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			err = t.checkRange(op.RequestRange)
		case *pb.RequestOp_RequestPut:
			err = t.checkPut(op.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			t.assertWritable()
			t.deletes = true
		case *pb.RequestOp_RequestTxn:
			err = t.plan(op.RequestTxn)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func branch(r *pb.TxnRequest, success bool) []*pb.RequestOp {
	if success {
		return r.GetSuccess()
	}
	return r.GetFailure()
}

// checkRange treats negative revisions as compacted once there was a compaction. etcd does so in
// transactions, and not for a range outside of them.
func (t *txn) checkRange(r *pb.RangeRequest) error {
	switch {
	case r.GetRevision() == 0:
		return nil
	case r.GetRevision() > t.rev:
		return ErrFutureRevision
	case r.GetRevision() < t.compactRev:
		return ErrCompacted
	}
	return nil
}

// assertWritable panics if ReadTxn's caller broke its contract.
func (t *txn) assertWritable() {
	if t.b == nil {
		panic("kv: ReadTxn called with a transaction that writes")
	}
}

func (t *txn) checkPut(r *pb.PutRequest) error {
	t.assertWritable()
	if !t.b.leaseGranted(r.Lease) {
		return ErrLeaseNotFound
	}
	if r.IgnoreValue || r.IgnoreLease {
		t.usesPrev = true
		e := t.root.get(r.Key)
		if e == nil || e.isTombstone() {
			return ErrKeyNotFound
		}
		if r.IgnoreValue {
			return t.lostError(e.rev())
		}
	}
	return nil
}

// run is the second pass. As in etcd, only the outermost response has a revision in its header.
func (t *txn) run(r *pb.TxnRequest) (*pb.TxnResponse, error) {
	resp, err := t.perform(r)
	if t.ops > 1 {
		t.st.opts.Counts.Txns.Add(1)
	}
	if err != nil || t.mode == None {
		return nil, err
	}
	resp.Header.Revision = t.rev
	return resp, nil
}

func (t *txn) perform(r *pb.TxnRequest) (*pb.TxnResponse, error) {
	ok := t.branches[t.at]
	t.at++
	ops := branch(r, ok)

	if t.mode == None {
		for _, op := range ops {
			if _, err := t.op(op); err != nil {
				return nil, err
			}
		}
		return nil, nil
	}

	resp := &pb.TxnResponse{Header: &pb.ResponseHeader{}, Succeeded: ok}
	resp.Responses = make([]*pb.ResponseOp, len(ops))
	for i, op := range ops {
		var err error
		if resp.Responses[i], err = t.op(op); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// op performs one operation of a chosen branch. It does nothing for an empty operation: such a
// request is refused earlier.
func (t *txn) op(op *pb.RequestOp) (*pb.ResponseOp, error) {
	if op.GetRequestTxn() == nil {
		t.ops++
	}

	switch op := op.GetRequest().(type) {
	case *pb.RequestOp_RequestRange:
		t.st.opts.Counts.Ranges.Add(1)
		if t.mode == None {
			return nil, nil
		}
		if t.b != nil {
			return t.b.rangeOp(op.RequestRange, t.mode)
		}
		resp, err := t.readRange(op.RequestRange)
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: resp}}, err
	case *pb.RequestOp_RequestPut:
		resp, err := t.b.putOp(op.RequestPut, t.mode)
		if t.mode == None {
			return nil, err
		}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: resp}}, err
	case *pb.RequestOp_RequestDeleteRange:
		resp, err := t.b.deleteOp(op.RequestDeleteRange, t.mode)
		if t.mode == None {
			return nil, err
		}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: resp}}, err
	case *pb.RequestOp_RequestTxn:
		resp, err := t.perform(op.RequestTxn)
		if t.mode == None {
			return nil, err
		}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: resp}}, err
	}
	return &pb.ResponseOp{}, nil
}
