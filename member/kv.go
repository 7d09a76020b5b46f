package member

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Range reads keys. The read is linearizable unless the request asks for a serializable one, which this
// member serves from its own state at once.
func (m *Member) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := m.awaitReadable(ctx, r.Serializable); err != nil {
		return nil, err
	}
	start := time.Now()
	resp, err := m.readRange(ctx, r)
	if err != nil {
		m.metrics.ranges[1].Observe(time.Since(start).Seconds())
		return nil, err
	}
	m.metrics.ranges[0].Observe(time.Since(start).Seconds())
	m.fillHeader(resp.Header)
	return resp, nil
}

// readRange serves r from this member's state. A single key is read before its memory is accounted for,
// because most values are too small to count.
func (m *Member) readRange(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if len(r.RangeEnd) == 0 && m.quickReads.begin() {
		resp, err := read(m, func(v *fsm.View) (*pb.RangeResponse, error) { return rangeOf(ctx, v, r, nil) })
		done := err != nil || chargeValue(ctx, m, resp)
		m.quickReads.end()
		if done {
			return resp, err
		}
	}
	return readWithBudget(ctx, m, func(v *fsm.View, budget *kv.Budget) (*pb.RangeResponse, error) { return rangeOf(ctx, v, r, budget) })
}

// rangeOf answers r from v, if the caller may read it.
func rangeOf(ctx context.Context, v *fsm.View, r *pb.RangeRequest, budget *kv.Budget) (*pb.RangeResponse, error) {
	if err := authorize(ctx, v, pb.KV_Range_FullMethodName, r); err != nil {
		return nil, err
	}
	return v.KV.RangeWithin(r, budget)
}

// Put writes one key.
func (m *Member) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	return write[*pb.PutResponse](ctx, m, fsm.KindPut, r)
}

// DeleteRange deletes keys.
func (m *Member) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	return write[*pb.DeleteRangeResponse](ctx, m, fsm.KindDeleteRange, r)
}

// Txn runs a transaction. A transaction that only reads needs no entry in the log. It is
// linearizable unless it has reads, and all of them are serializable.
func (m *Member) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	readOnly, serializable := isReadOnly(r)
	if !readOnly {
		return write[*pb.TxnResponse](ctx, m, fsm.KindTxn, r)
	}

	if err := m.awaitReadable(ctx, serializable); err != nil {
		return nil, err
	}
	resp, err := readWithBudget(ctx, m, func(v *fsm.View, budget *kv.Budget) (*pb.TxnResponse, error) {
		if err := authorize(ctx, v, pb.KV_Txn_FullMethodName, r); err != nil {
			return nil, err
		}
		return v.KV.ReadTxn(r, budget)
	})
	if err != nil {
		return nil, err
	}

	m.fillHeader(resp.Header)
	return resp, nil
}

// Compact removes the history before a revision. Readers cannot see that history any more
// when Compact returns. With Physical it also waits until this member's state file no longer
// holds it.
func (m *Member) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	resp, err := write[*pb.CompactionResponse](ctx, m, fsm.KindCompact, r)
	if err != nil {
		return nil, err
	}
	if r.Physical {
		err := m.committer.await(ctx, func() bool { return m.machine.CompactedOnDisk() >= r.Revision })
		if err != nil {
			return nil, err
		}
		m.fillHeader(resp.Header) // the term may have changed meanwhile
	}
	return resp, nil
}

// isReadOnly reports whether a transaction can be answered without the log, and
// whether it asks for a serializable read. Only a read can ask for that, a compare cannot.
func isReadOnly(r *pb.TxnRequest) (readOnly, serializable bool) {
	serializable = len(r.Success)+len(r.Failure) > 0
	for _, ops := range [2][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			read := op.GetRequestRange()
			if read == nil {
				return false, false
			}
			serializable = serializable && read.Serializable
		}
	}
	return true, serializable
}
