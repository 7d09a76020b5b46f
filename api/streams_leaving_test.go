package api

import (
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
)

// A removed member has no leader although its cluster does, so its clients must fail over instead of
// giving up.
func TestStreams_leavingMemberIsStoppedNotLeaderless(t *testing.T) {
	f := start(t, "http", func(o *Options) {
		o.ElectionTimeout = 20 * time.Millisecond
		o.Leaving = func() bool { return true }
	})
	ctx := metadata.AppendToOutgoingContext(testContext(t), "hasleader", "true")
	client := pb.NewLeaseClient(f.dialPlain(t))
	open, err := client.LeaseKeepAlive(ctx)
	must(t, err)
	must(t, open.Send(&pb.LeaseKeepAliveRequest{ID: 5}))
	_, err = open.Recv()
	must(t, err)

	f.backend.leader.Store(0)
	if _, err := open.Recv(); !errors.Is(err, rpctypes.ErrGRPCStopped) {
		t.Errorf("an open stream ended with %v", err)
	}
	resumed, err := client.LeaseKeepAlive(ctx)
	must(t, err)
	if _, err := resumed.Recv(); !errors.Is(err, rpctypes.ErrGRPCStopped) {
		t.Errorf("a new stream was refused with %v", err)
	}
}
