//go:build interop

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// rawSteps is the number of requests sent to each server, valid or not.
const rawSteps = 3000

// Random requests, valid or not, get identical responses and errors from etcd and conclave, except for the IDs and
// term in the header. Streams are compared after merging.
func TestKV_answersAsEtcd(t *testing.T) {
	t.Parallel()
	s, _, etcdServer, _ := startBesideEtcd(t)
	conclaveKV := pb.NewKVClient(s.Client().ActiveConnection())
	etcdKV := pb.NewKVClient(etcdServer.Client().ActiveConnection())

	const seed = 41
	generator := &requestGenerator{rnd: rand.New(rand.NewPCG(seed, seed)), rev: 1}
	refused := 0
	for i := range rawSteps {
		req, stream := generator.request()
		got, rev := rawResponse(t, conclaveKV, req, stream)
		want, _ := rawResponse(t, etcdKV, req, stream)
		if got != want {
			t.Fatalf("step %d of seed %d: stream %t, %T %v\nconclave: %s\netcd:     %s", i, seed, stream, req, req, got, want)
		}
		if rev == 0 {
			refused++
		}
		generator.rev = max(generator.rev, rev)
	}

	if refused < rawSteps/20 || refused > rawSteps/2 {
		t.Errorf("%d of %d requests were refused: the random requests are too one-sided", refused, rawSteps)
	}
}

// With keys_only, conclave returns a key's lease, and etcd 3.7 does not. All else is the same.
func TestKV_keysOnlyDiffersFromEtcdInTheLease(t *testing.T) {
	t.Parallel()
	s, _, etcdServer, _ := startBesideEtcd(t)

	const id = 77
	var responses []*pb.RangeResponse
	for _, conn := range []*grpc.ClientConn{s.Client().ActiveConnection(), etcdServer.Client().ActiveConnection()} {
		kv := pb.NewKVClient(conn)
		get := &pb.RangeRequest{Key: []byte("k"), KeysOnly: true}
		_, grantErr := pb.NewLeaseClient(conn).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: id, TTL: 600})
		_, putErr := kv.Put(t.Context(), &pb.PutRequest{Key: get.Key, Value: []byte("v"), Lease: id})
		unary, rangeErr := kv.Range(t.Context(), get)
		merged, streamErr := rangeByStream(t.Context(), kv, get)
		if err := errors.Join(grantErr, putErr, rangeErr, streamErr); err != nil {
			t.Fatal(err)
		}
		responses = append(responses, unary, merged)
	}

	// The first two responses are conclave's, and the last two are etcd's.
	for i, got := range responses[:2] {
		want := responses[2+i].Kvs[0]
		if want.Lease != 0 {
			t.Error("etcd returns the lease: update docs/api.md")
		}
		if want.Lease = id; !proto.Equal(got.Kvs[0], want) {
			t.Errorf("got %v, want %v", got.Kvs[0], want)
		}
	}
}

// rawResponse returns a server's response to a request as text, and its revision unless the server refused.
func rawResponse(t *testing.T, kv pb.KVClient, req proto.Message, stream bool) (text string, rev int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), serveTimeout)
	defer cancel()

	var resp interface {
		proto.Message
		GetHeader() *pb.ResponseHeader
	}
	var err error
	switch r := req.(type) {
	case *pb.RangeRequest:
		if stream {
			resp, err = rangeByStream(ctx, kv, r)
		} else {
			resp, err = kv.Range(ctx, r)
		}
	case *pb.PutRequest:
		resp, err = kv.Put(ctx, r)
	case *pb.DeleteRangeRequest:
		resp, err = kv.DeleteRange(ctx, r)
	case *pb.TxnRequest:
		resp, err = kv.Txn(ctx, r)
	case *pb.CompactionRequest:
		resp, err = kv.Compact(ctx, r)
	}
	if err != nil {
		s := grpcstatus.Convert(err)
		return fmt.Sprintf("%v %q", s.Code(), s.Message()), 0
	}

	h := resp.GetHeader()
	h.ClusterId = 0
	h.MemberId = 0
	h.RaftTerm = 0
	wire, err := proto.MarshalOptions{Deterministic: true}.Marshal(resp)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%x: %v", wire, resp), h.Revision
}

// rangeByStream calls RangeStream and merges the parts into one response.
func rangeByStream(ctx context.Context, kv pb.KVClient, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	stream, err := kv.RangeStream(ctx, r)
	if err != nil {
		return nil, err
	}
	all := &pb.RangeResponse{}
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return nil, err
		}
		proto.Merge(all, part.RangeResponse)
	}
}

// maxTxnDepth is the depth to which transactions nest.
const maxTxnDepth = 2

// requestGenerator generates random requests, some of them invalid.
type requestGenerator struct {
	rnd *rand.Rand
	rev int64 // latest revision
	// Nested transactions either put or delete. Unlike conclave, etcd does not detect that one puts a key and a later
	// sibling deletes it.
	putting bool
}

// oneIn returns true with a probability of 1 in n.
func (w *requestGenerator) oneIn(n int) bool { return w.rnd.IntN(n) == 0 }

func (w *requestGenerator) key() []byte {
	if w.oneIn(150) {
		return nil
	}
	return fmt.Appendf(nil, "k%02d", w.rnd.IntN(60))
}

func (w *requestGenerator) rangeEnd() []byte {
	switch w.rnd.IntN(6) {
	case 0:
		return []byte{0}
	case 1, 2:
		return w.key()
	}
	return nil
}

// oldRev returns a revision that is usually readable.
func (w *requestGenerator) oldRev() int64 {
	switch w.rnd.IntN(12) {
	case 0:
		return w.rnd.Int64N(w.rev + 4)
	case 1:
		return -1
	case 2, 3:
		return max(1, w.rev-w.rnd.Int64N(5))
	}
	return 0
}

func (w *requestGenerator) request() (req proto.Message, stream bool) {
	switch n := w.rnd.IntN(100); {
	case n < 25:
		return w.put(), false
	case n < 30:
		return w.deletion(), false
	case n < 50:
		return w.get(), false
	case n < 65:
		r := w.get()
		if r.SortTarget != pb.RangeRequest_KEY && r.SortOrder == pb.RangeRequest_NONE {
			r.SortTarget = pb.RangeRequest_KEY // otherwise etcd's stream loses keys
		}
		return r, true
	case n < 98:
		return w.txn(maxTxnDepth), false
	}
	return &pb.CompactionRequest{Revision: w.rev - w.rnd.Int64N(20) + 2, Physical: w.oneIn(2)}, false
}

func (w *requestGenerator) get() *pb.RangeRequest {
	r := &pb.RangeRequest{
		Key: w.key(), RangeEnd: w.rangeEnd(), Revision: w.oldRev(),
		KeysOnly: w.oneIn(4), CountOnly: w.oneIn(8), Serializable: w.oneIn(3),
	}

	if w.oneIn(3) {
		r.Limit = w.rnd.Int64N(30) - 1
	}
	if w.oneIn(4) {
		r.SortOrder = pb.RangeRequest_SortOrder(w.rnd.IntN(3))
	}
	if w.oneIn(40) {
		r.SortOrder = pb.RangeRequest_SortOrder(w.rnd.IntN(6) - 1)
		r.SortTarget = pb.RangeRequest_SortTarget(w.rnd.IntN(8) - 1)
		r.RangeEnd = nil // etcd orders ties differently
	}

	for _, f := range []*int64{&r.MinModRevision, &r.MaxModRevision, &r.MinCreateRevision, &r.MaxCreateRevision} {
		if w.oneIn(25) {
			*f = w.rnd.Int64N(w.rev + 2)
		}
	}
	return r
}

func (w *requestGenerator) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: w.key(), PrevKv: w.oneIn(3), IgnoreValue: w.oneIn(15), IgnoreLease: w.oneIn(15)}
	if !r.IgnoreValue || w.oneIn(5) {
		r.Value = make([]byte, w.rnd.IntN(40))
	}
	if w.oneIn(50) {
		r.Lease = 7
	}
	return r
}

func (w *requestGenerator) deletion() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{Key: w.key(), PrevKv: w.oneIn(2)}
	if w.oneIn(8) {
		r.RangeEnd = w.rangeEnd()
	}
	return r
}

func (w *requestGenerator) compare() *pb.Compare {
	c := &pb.Compare{Key: w.key(), Result: pb.Compare_CompareResult(w.rnd.IntN(4)), Target: pb.Compare_CompareTarget(w.rnd.IntN(5))}
	if w.oneIn(20) {
		c.Result = 9
		c.Target = pb.Compare_CompareTarget(w.rnd.IntN(7) - 1)
	}
	if w.oneIn(4) {
		c.RangeEnd = w.rangeEnd()
	}

	n := w.rnd.Int64N(w.rev + 2)
	switch w.rnd.IntN(6) { // may be of another kind than the target
	case 0:
		c.TargetUnion = &pb.Compare_Version{Version: n % 5}
	case 1:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: n}
	case 2:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: n}
	case 3:
		c.TargetUnion = &pb.Compare_Value{Value: make([]byte, n%40)}
	case 4:
		c.TargetUnion = &pb.Compare_Lease{Lease: n % 2}
	}
	return c
}

func (w *requestGenerator) txn(depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	if depth == maxTxnDepth {
		w.putting = w.oneIn(2)
	}

	for range w.rnd.IntN(3) {
		r.Compare = append(r.Compare, w.compare())
	}
	for _, list := range []*[]*pb.RequestOp{&r.Success, &r.Failure} {
		for range w.rnd.IntN(4) {
			*list = append(*list, w.op(depth))
		}
	}

	// Occasionally reach or exceed the default limit of 128 operations.
	if w.oneIn(60) {
		for range 128 {
			r.Failure = append(r.Failure, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: w.key()}}})
		}
	}
	return r
}

// op returns a random operation. Only the outermost transaction mixes puts and deletes; see putting.
func (w *requestGenerator) op(depth int) *pb.RequestOp {
	isOutermost := depth == maxTxnDepth
	switch n := w.rnd.IntN(20); {
	case n == 0 && w.oneIn(4):
		return &pb.RequestOp{}
	case n < 6:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: w.get()}}
	case n < 8 && isOutermost, n >= 11 && !isOutermost && !w.putting:
		r := w.deletion()
		if len(r.RangeEnd) == 1 {
			r.RangeEnd = nil // etcd does not notice a put in a deleted range without an end, conclave does
		}
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
	case n < 11 && depth > 0:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: w.txn(depth - 1)}}
	}

	if !isOutermost && !w.putting {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: w.get()}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: w.put()}}
}
