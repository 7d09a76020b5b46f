package revert

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/errcode"
)

// The limits of one transaction. They fit the default limits of a member; with lower ones, steps are split.
const (
	stepKeys  = 128
	stepBytes = 1 << 20
)

// Result describes the changes of a revert.
type Result struct {
	Counts
	Revision int64 // that contains all writes; 0 if there were none
	// Base is the latest revision that is known to contain none of the writes, nor those of an earlier attempt.
	Base int64
	// Shared means that others have written between Base and Revision, although perhaps to other keys.
	Shared bool
	// Uncertain means that the last transaction may have been applied, although it is not counted.
	Uncertain bool
	// Missed is the number of keys that the plan would have written, but that had to be skipped.
	Missed int64
}

// Large reports whether the plan has too many writes for one transaction.
func (p *Plan) Large() bool { return p.Writes() > stepKeys || len(p.starts) > 0 }

// writer is one call of Apply.
type writer struct {
	Result
	plan     *Plan
	stepKeys int
}

// Apply writes the plan, and calls progress with the number of keys that it has finished. The result is
// valid after an error too.
func (p *Plan) Apply(ctx context.Context, progress func(done int64)) (Result, error) {
	w := &writer{plan: p, stepKeys: stepKeys}
	w.Already = p.Already
	w.Skipped = maps.Clone(p.Skipped)
	w.Base = p.opts.Preview

	in := bufio.NewReader(io.NewSectionReader(p.file, 0, math.MaxInt64))
	var step []Change
	size := 0
	for i := range p.Writes() {
		e := &mvccpb.Event{}
		if err := (protodelim.UnmarshalOptions{MaxSize: -1}).UnmarshalFrom(in, e); err != nil {
			return w.Result, fmt.Errorf("read the planned changes: %w", err)
		}

		c := ChangeOf(e)
		if p.starts[i] || len(step) >= w.stepKeys || size+c.Size() > stepBytes {
			if err := w.write(ctx, step); err != nil {
				return w.Result, err
			}
			step = step[:0]
			size = 0
			progress(i)
		}

		lost, err := p.lostClaim(ctx, c)
		if err == nil && lost {
			err = w.skip(c, VolumeWithoutClaim)
		}
		if err != nil {
			return w.Result, err
		}
		if lost {
			continue
		}
		step = append(step, c)
		size += c.Size()
	}

	err := w.write(ctx, step)
	if err == nil {
		progress(p.Writes())
	}
	return w.Result, err
}

// write makes the changes in one transaction, or in several if it is rejected because of its size
// or of one key.
func (w *writer) write(ctx context.Context, step []Change) error {
	if len(step) == 0 {
		return nil
	}

	resp, err := w.commit(ctx, step)
	var reason Reason
	switch {
	case err == nil && resp.Succeeded:
		if w.Writes()+w.Already == 0 {
			w.Base = resp.Header.Revision - 1
		}
		w.Shared = w.Shared || resp.Header.Revision > max(w.Base, w.Revision)+1
		for _, c := range step {
			w.add(c)
		}
		w.Revision = resp.Header.Revision
		return nil
	case err == nil:
		return w.writeUnchanged(ctx, step, resp)
	case errors.Is(err, rpctypes.ErrLeaseNotFound):
		reason = LeaseExpired
	case errors.Is(err, rpctypes.ErrTooManyOps) && len(step) > 1:
		w.stepKeys = len(step) / 2
	case errors.Is(err, rpctypes.ErrRequestTooLarge), exceedsMessageSize(err):
		reason = TooLarge
	default:
		return err
	}

	// Bisect the rejected step until it is accepted, or only the offending key is left.
	if half := len(step) / 2; half > 0 {
		if err := w.write(ctx, step[:half]); err != nil {
			return err
		}
		return w.write(ctx, step[half:])
	}
	if c := step[0]; reason == LeaseExpired && w.plan.opts.Leases == DetachLeased && c.After.GetLease() != 0 {
		c.After.Lease = 0
		return w.write(ctx, step)
	}
	return w.skip(step[0], reason)
}

// exceedsMessageSize reports whether gRPC refused a message. Its error has only a code, which a full
// database and a rate limit share.
func exceedsMessageSize(err error) bool {
	return status.Code(err) == codes.ResourceExhausted && errcode.Of(err) == errcode.TooLarge
}

// commit makes the changes if none of their keys has changed, and otherwise reads the keys.
func (w *writer) commit(ctx context.Context, step []Change) (resp *clientv3.TxnResponse, err error) {
	var unchanged []clientv3.Cmp
	var writes, reads []clientv3.Op
	for _, c := range step {
		key := string(c.Key)
		unchanged = append(unchanged, clientv3.Compare(clientv3.ModRevision(key), "=", c.Before.GetModRevision()))
		reads = append(reads, clientv3.OpGet(key))
		if c.After == nil {
			writes = append(writes, clientv3.OpDelete(key))
		} else {
			writes = append(writes, clientv3.OpPut(key, string(c.After.Value), clientv3.WithLease(clientv3.LeaseID(c.After.Lease))))
		}
	}

	err = w.plan.cluster.retry(ctx, func(ctx context.Context) (err error) {
		resp, err = w.plan.cluster.Client.Txn(ctx).If(unchanged...).Then(writes...).Else(reads...).Commit()
		w.Uncertain = err != nil && (w.Uncertain || client.IsUnavailable(err) || ctx.Err() != nil)
		return err
	})
	return resp, err
}

// writeUnchanged repeats a step without the keys that made its transaction fail.
func (w *writer) writeUnchanged(ctx context.Context, step []Change, failed *clientv3.TxnResponse) error {
	var unchanged []Change
	for i, c := range step {
		var current *mvccpb.KeyValue
		if kvs := failed.Responses[i].GetResponseRange().GetKvs(); len(kvs) > 0 {
			current = kvs[0]
		}
		switch {
		case current.GetModRevision() == c.Before.GetModRevision():
			unchanged = append(unchanged, c)
		case same(current, c.After): // probably by an attempt whose response was lost
			w.add(c)
			w.Revision = failed.Header.Revision
			w.Shared = true // others may have written before that attempt
		default:
			if err := w.skip(c, w.plan.conflict(c)); err != nil {
				return err
			}
		}
	}

	if len(unchanged) == len(step) {
		return errors.New("the server rejected a transaction although none of its keys has changed")
	}
	return w.write(ctx, unchanged)
}

func (w *writer) skip(c Change, reason Reason) error {
	c.Skipped = reason
	w.add(c)
	w.Missed++
	return w.plan.opts.Report(c)
}
