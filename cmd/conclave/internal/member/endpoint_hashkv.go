package member

import (
	"cmp"
	"context"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// runEndpointHashKV prints the hashes of the endpoints that respond, and returns the last failure.
func runEndpointHashKV(c *cli.Context) error {
	s, targets, err := session.NewWithTargets(c)
	if err != nil {
		return err
	}
	rev, err := s.Revision()
	if err != nil {
		return err
	}
	list, failed := queryEach(s, targets, "hash", func(_ context.Context, cl *clientv3.Client, ep string) (printing.EndpointHashKV, error) {
		hashed := printing.EndpointHashKV{Endpoint: ep}
		err := s.UntilDone(cl, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			resp, err := pb.NewMaintenanceClient(conn).HashKV(ctx, &pb.HashKVRequest{Revision: rev})
			hashed.HashKV = (*clientv3.HashKVResponse)(resp)
			return err
		})
		return hashed, err
	})
	return cmp.Or(s.Print.EndpointHashKV(list), failed)
}
