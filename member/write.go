package member

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// write runs a client's write to keys or leases: first this member's checks, then
// proposal.Proposer.Replicate, which returns when this member has applied the request.
// Changes to users and roles use changeAuth instead.
func write[T interface{ GetHeader() *pb.ResponseHeader }](ctx context.Context, m *Member, kind fsm.Kind, msg proto.Message) (T, error) {
	var none T
	if m.cfg.MaxRequestBytes > 0 && proto.Size(msg) > m.cfg.MaxRequestBytes {
		return none, ErrRequestTooLarge
	}
	if err := m.authorizeWrite(ctx, kind, msg); err != nil {
		return none, err
	}
	if err := m.space.check(ctx, msg); err != nil {
		return none, err
	}

	held, err := m.admitDeletions(ctx, msg)
	if err != nil {
		return none, err
	}
	if held > 0 {
		defer m.deletions.release(held)
	}

	resp, err := m.proposer.Replicate(ctx, m.View(), m.origin(ctx), kind, msg)
	if err != nil {
		return none, err
	}
	out := resp.(T)
	m.fillHeader(out.GetHeader())
	return out, nil
}
