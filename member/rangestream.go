package member

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// RangeStream reads a range, and calls send with the parts of the response. r must ask for the
// order of keys, and for no minimum or maximum revision. The stream waits only once for a
// linearizable state, before the first part. While send blocks, the stream keeps only that part
// in memory. An error of send ends the stream. If ctx has a ResponseMemory, send must release or take over its bytes.
func (m *Member) RangeStream(ctx context.Context, r *pb.RangeRequest, send func(*pb.RangeResponse) error) error {
	if err := m.awaitReadable(ctx, r.Serializable); err != nil {
		return err
	}
	scan := kv.NewScan(r, m.cfg.MaxRequestBytes/streamParts)
	for {
		last, err := m.sendPart(ctx, r, scan, send)
		if err != nil || last {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// streamParts divides the size of the largest request into the size of one part of a stream. A part is then
// small enough that a client reads it while the next one is built, and that a thousand stalled clients take
// little memory.
const streamParts = 4

// sendPart reads and sends one part, if r is still allowed. It is a function of its own, so that
// no reference to the part stays on the caller's stack.
func (m *Member) sendPart(ctx context.Context, r *pb.RangeRequest, scan *kv.Scan, send func(*pb.RangeResponse) error) (last bool, err error) {
	savedScan := *scan
	part, err := readWithBudget(ctx, m, func(v *fsm.View, budget *kv.Budget) (part *pb.RangeResponse, err error) {
		if err := authorize(ctx, v, pb.KV_RangeStream_FullMethodName, r); err != nil {
			return nil, err
		}

		*scan = savedScan // a part that had to wait for its memory is read again
		if part, last, err = scan.Next(v.KV); err != nil {
			return nil, err
		}
		if err := chargeItems(budget, len(part.Kvs), contentSize(part)); err != nil || isMeasuring(budget) {
			return nil, err
		}
		return part, nil
	})
	if err != nil {
		return false, err
	}

	if part.Header != nil {
		m.fillHeader(part.Header)
	}
	return last, send(part)
}

// contentSize returns the bytes of a part's keys and values. It is much cheaper than the encoded size.
func contentSize(part *pb.RangeResponse) (size int) {
	for _, record := range part.Kvs {
		size += len(record.Key) + len(record.Value)
	}
	return size
}
