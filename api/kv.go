package api

import (
	"cmp"
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/relay"
)

// kvService is etcdserverpb.KV. Errors are translated by the interceptor.
type kvService struct {
	pb.UnimplementedKVServer
	backend   KVBackend
	relay     *relay.Relay
	maxTxnOps int
	codec     *accountingCodec // nil: the memory of responses is not counted
}

// store returns the member, or the relay while this cluster follows another one.
func (s *kvService) store() KVBackend {
	if s.relay.Active() {
		return s.relay
	}
	return s.backend
}

func (s *kvService) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	if r.GetCountOnly() {
		return s.store().Range(ctx, r)
	}
	return withResponseMemory(ctx, s.codec, r, s.store().Range)
}

func (s *kvService) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	if !r.GetPrevKv() {
		return s.store().Put(ctx, r)
	}
	return withResponseMemory(ctx, s.codec, r, s.store().Put)
}

func (s *kvService) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := checkDelete(r); err != nil {
		return nil, err
	}
	if !r.GetPrevKv() {
		return s.store().DeleteRange(ctx, r)
	}
	return withResponseMemory(ctx, s.codec, r, s.store().DeleteRange)
}

func (s *kvService) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := validateTxn(r, s.maxTxnOps); err != nil {
		return nil, err
	}
	if !returnsRecords(r) {
		return s.store().Txn(ctx, r)
	}
	return withResponseMemory(ctx, s.codec, r, s.store().Txn)
}

func (s *kvService) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	return s.store().Compact(ctx, r)
}

// Requests that etcd's RangeStream does not support. A client that gets these errors uses
// Range.
var (
	errStreamSorted   = status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	errStreamFiltered = status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
)

// RangeStream returns a range in parts. Only the last part has header, more and count.
func (s *kvService) RangeStream(r *pb.RangeRequest, stream grpc.ServerStreamingServer[pb.RangeStreamResponse]) error {
	if err := checkRangeStream(r); err != nil {
		return err
	}

	// Each part takes over the memory that was reserved for it, and holds it until it is sent.
	ctx, memory := newResponseMemory(stream.Context(), r)
	defer memory.Sent()
	empty := *memory
	return s.store().RangeStream(ctx, r, func(part *pb.RangeResponse) error {
		partMemory := *memory
		*memory = empty // for the next part
		return s.codec.sendCounted(stream, &pb.RangeStreamResponse{RangeResponse: part}, &partMemory)
	})
}

// checkRangeStream refuses one more case than etcd: a target other than the key, without an
// order, which means ascending. etcd sorts each part on its own and continues after the part's
// last key, and so loses keys.
func checkRangeStream(r *pb.RangeRequest) error {
	if err := checkRange(r); err != nil {
		return err
	}
	if r.GetSortTarget() != pb.RangeRequest_KEY || r.GetSortOrder() == pb.RangeRequest_DESCEND {
		return errStreamSorted
	}
	filtered := cmp.Or(r.GetMinModRevision(), r.GetMaxModRevision(), r.GetMinCreateRevision(), r.GetMaxCreateRevision()) != 0
	if filtered {
		return errStreamFiltered
	}
	return nil
}
