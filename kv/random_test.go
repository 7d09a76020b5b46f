package kv

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A runner performs the same random requests on a store and on the model.
type runner struct {
	*fixture
	m        *model
	rnd      *rand.Rand
	keys     int
	marks    []mark // state of the model after each queued change set
	disk     mark   // state of the model at the newest written one
	deferred []pendingResponse

	mayCompress bool // after some crashes, values are stored compressed
}

// A pendingResponse is a response with deferred parts, together with the expected response.
type pendingResponse struct {
	o         *Deferred
	req       proto.Message
	got, want proto.Message
}

// resolveDeferred completes some or all pending responses. Writes, compactions and pruning since the request
// must make no difference.
func (r *runner) resolveDeferred(all bool) {
	r.t.Helper()
	r.deferred = slices.DeleteFunc(r.deferred, func(d pendingResponse) bool {
		if !all && r.rnd.IntN(3) > 0 {
			return false
		}
		r.wantSame(d.req, d.got, d.o.Resolve(nil), d.want, nil)
		d.o.Drop()
		return true
	})
}

// A mark is a state to which the model can return.
type mark struct {
	recs            int
	rev, compactRev int64
	leases          map[int64]Lease
	clock           int64
}

func (r *runner) mark() mark {
	return mark{len(r.m.recs), r.m.rev, r.m.compactRev, maps.Clone(r.m.leases), r.m.clock}
}

func (r *runner) key() []byte { return fmt.Appendf(nil, "k%03d", r.rnd.IntN(r.keys)) }

func (r *runner) span() (key, end []byte) {
	switch r.rnd.IntN(6) {
	case 0:
		return r.key(), []byte{0}
	case 1:
		return []byte{0}, []byte{0}
	case 2, 3:
		return r.key(), r.key()
	}
	return r.key(), nil
}

func (r *runner) revision() int64 {
	switch r.rnd.IntN(6) {
	case 0, 1:
		return 0
	case 2:
		return r.m.compactRev + r.rnd.Int64N(3) - 1
	}
	return r.rnd.Int64N(r.m.rev + 2)
}

func (r *runner) rangeReq() *pb.RangeRequest {
	q := &pb.RangeRequest{Revision: r.revision(), CountOnly: r.rnd.IntN(8) == 0, KeysOnly: r.rnd.IntN(4) == 0}
	q.Key, q.RangeEnd = r.span()
	if r.rnd.IntN(3) == 0 {
		q.Limit = r.rnd.Int64N(6)
	}
	if r.rnd.IntN(3) == 0 {
		q.SortOrder = pb.RangeRequest_SortOrder(r.rnd.IntN(3))
		q.SortTarget = pb.RangeRequest_SortTarget(r.rnd.IntN(5))
	}
	for _, p := range []*int64{&q.MinModRevision, &q.MaxModRevision, &q.MinCreateRevision, &q.MaxCreateRevision} {
		if r.rnd.IntN(10) == 0 {
			*p = r.rnd.Int64N(r.m.rev + 2)
		}
	}
	return q
}

func (r *runner) putReq() *pb.PutRequest {
	q := &pb.PutRequest{Key: r.key(), PrevKv: r.rnd.IntN(3) == 0}
	switch r.rnd.IntN(10) {
	case 0:
		q.IgnoreValue = true
	case 1:
		q.IgnoreLease = true
	case 2:
		q.Lease = r.leaseID()
	}
	if !q.IgnoreValue {
		q.Value = []byte(strings.Repeat("v", r.rnd.IntN(60)))
	}
	return q
}

func (r *runner) deleteReq() *pb.DeleteRangeRequest {
	q := &pb.DeleteRangeRequest{Key: r.key(), PrevKv: r.rnd.IntN(2) == 0}
	if r.rnd.IntN(6) == 0 {
		q.Key, q.RangeEnd = r.span()
	}
	return q
}

func (r *runner) compareReq() *pb.Compare {
	c := &pb.Compare{Result: pb.Compare_CompareResult(r.rnd.IntN(4)), Target: pb.Compare_CompareTarget(r.rnd.IntN(5))}
	c.Key, c.RangeEnd = r.span()
	n := r.rnd.Int64N(4)
	switch c.Target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: n}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: n * r.m.rev / 3}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: n * r.m.rev / 3}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: []byte(strings.Repeat("v", r.rnd.IntN(60)))}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: n}
	}
	return c
}

func (r *runner) txnReq(depth int) *pb.TxnRequest {
	q := &pb.TxnRequest{}
	for range r.rnd.IntN(3) {
		q.Compare = append(q.Compare, r.compareReq())
	}

	for _, ops := range []*[]*pb.RequestOp{&q.Success, &q.Failure} {
		for range r.rnd.IntN(4) {
			op := &pb.RequestOp{}
			switch n := r.rnd.IntN(10); {
			case n < 3:
				op.Request = &pb.RequestOp_RequestRange{RequestRange: r.rangeReq()}
			case n < 7:
				op.Request = &pb.RequestOp_RequestPut{RequestPut: r.putReq()}
			case n < 9 || depth == 0:
				op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r.deleteReq()}
			default:
				op.Request = &pb.RequestOp_RequestTxn{RequestTxn: r.txnReq(depth - 1)}
			}
			*ops = append(*ops, op)
		}
	}
	return q
}

// wantSame fails the test unless both responses are equal.
func (r *runner) wantSame(req, got proto.Message, gotErr error, want proto.Message, wantErr error) {
	r.t.Helper()
	if !errors.Is(gotErr, wantErr) || (gotErr != nil && wantErr == nil) {
		r.t.Fatalf("%v\nerror %v, want %v", req, gotErr, wantErr)
	}
	if gotErr == nil && !proto.Equal(got, want) {
		r.t.Fatalf("%v\ngot  %v\nwant %v", req, got, want)
	}
}

// step performs one random request on the batch and on the model.
func (r *runner) step(b *Batch) {
	r.t.Helper()
	mode := ResponseMode(r.rnd.IntN(3))
	if r.rnd.IntN(2) == 0 {
		b.readBudget = r.rnd.IntN(3)
	}

	var req, got, want proto.Message
	var gotErr, wantErr error
	switch n := r.rnd.IntN(100); {
	case n < 45:
		q := r.putReq()
		req = q
		got, gotErr = b.Put(q, mode)
		want, wantErr = r.m.Put(q)
	case n < 60:
		q := r.deleteReq()
		req = q
		got, gotErr = b.DeleteRange(q, mode)
		want, wantErr = r.m.DeleteRange(q)
	case n < 70:
		r.leaseStep(b)
		return
	case n < 96:
		q := r.txnReq(2)
		req = q
		got, gotErr = b.Txn(q, mode)
		want, wantErr = r.m.Txn(q)
	default:
		q := &pb.CompactionRequest{Revision: r.m.rev - r.rnd.Int64N(12) + 1}
		req = q
		got, gotErr = b.Compact(q, mode)
		want, wantErr = r.m.Compact(q)
	}

	// Mode None returns no response, so only errors are compared.
	if mode == None && gotErr == nil {
		got = want
	}
	if deferred := b.Deferred(); deferred != nil && gotErr == nil {
		r.deferred = append(r.deferred, pendingResponse{deferred, req, got, want})
	} else {
		r.wantSame(req, got, gotErr, want, wantErr)
	}
	if b.Rev() != r.m.rev {
		r.t.Fatalf("revision %d after %v, want %d", b.Rev(), req, r.m.rev)
	}
}

func (r *runner) read(v *View) {
	r.t.Helper()
	q := r.rangeReq()
	got, gotErr := v.Range(q)
	want, wantErr := r.m.Range(q)
	if q.KeysOnly && got != nil {
		for _, kv := range got.Kvs {
			if kv.Value != nil {
				r.t.Fatalf("%v: keys only, with the value %q", q, kv.Value)
			}
		}
	}
	r.wantSame(q, got, gotErr, want, wantErr)
}

// crash returns to the state in the file.
func (r *runner) crash() {
	r.t.Helper()
	if r.mayCompress {
		r.compress = r.rnd.IntN(3) > 0
	}
	r.open()

	r.marks = nil
	r.deferred = nil
	r.m.recs = r.m.recs[:r.disk.recs]
	r.m.compactRev = r.disk.compactRev
	r.m.rev = r.disk.rev
	r.m.leases = maps.Clone(r.disk.leases)
	r.m.clock = r.disk.clock
	r.m.first = len(r.m.recs)

	v := r.s.View()
	if v.Rev() != r.m.rev || v.CompactRev() != r.m.compactRev {
		r.t.Fatalf("opened at revision %d compacted %d, want %d and %d", v.Rev(), v.CompactRev(), r.m.rev, r.m.compactRev)
	}
}

func (r *runner) write(n int) {
	r.t.Helper()
	if n == 0 {
		return
	}
	r.disk = r.marks[n-1]
	r.marks = r.marks[n:]
	r.flush(n)
}

// readAll compares everything at every readable revision.
func (r *runner) readAll(v *View) {
	r.t.Helper()
	for rev := max(1, r.m.compactRev); rev <= r.m.rev; rev++ {
		q := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev}
		got, gotErr := v.Range(q)
		want, wantErr := r.m.Range(q)
		r.wantSame(q, got, gotErr, want, wantErr)
	}
}

func (r *runner) run(batches int) {
	r.t.Helper()
	for range batches {
		v := r.batch(func(b *Batch) {
			for range r.rnd.IntN(8) {
				r.step(b)
			}
		})
		r.marks = append(r.marks, r.mark())

		r.sameLeases(v)
		r.resolveDeferred(false)
		for range 4 {
			r.read(v)
		}

		switch n := r.rnd.IntN(20); {
		case n < 6:
			r.write(r.rnd.IntN(len(r.queue) + 1))
		case n == 6:
			r.write(r.rnd.IntN(len(r.queue) + 1))
			r.crash()
		case n == 7:
			r.readAll(v)
		case n == 8:
			r.write(len(r.queue))
			r.check()
		}
	}

	r.resolveDeferred(true)
	r.readAll(r.s.View())
}

// One goroutine does everything, so a part of it is enough for the race detector (-short).
func TestStore_randomAgainstModel(t *testing.T) {
	t.Parallel()
	seeds := testkit.Cases[uint64](1, 6)

	for name, opts := range map[string]Options{
		"inline":              {},
		"none inline":         {MaxInline: -1, PruneStep: 1},
		"small budget":        {InlineBudget: 1000, PruneStep: 3, loadChunk: 7},
		"short values":        {MaxInline: 20, PruneStep: 7},
		"larger pruned":       {MaxInline: 30, PruneStep: 40},
		"packed":              {PruneStep: 7},
		"packed, none inline": {MaxInline: -1, PruneStep: 3, loadChunk: 7},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range seeds {
				for _, keys := range []int{4, 30, 400} {
					t.Run(fmt.Sprintf("seed=%d,keys=%d", seed, keys), func(t *testing.T) {
						r := &runner{fixture: newFixtureOf(t, opts, seed%2 == 0), m: newModel(), keys: keys,
							rnd: rand.New(rand.NewPCG(seed, uint64(keys)))}
						r.disk = r.mark()
						if strings.HasPrefix(name, "packed") {
							r.mayCompress = true
							r.compress = true
							r.open()
						}
						r.run(120)
					})
				}
			}
		})
	}
}
