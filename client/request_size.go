package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// defaultMaxSendBytes is the request limit of etcd's client.
	defaultMaxSendBytes = 2 << 20
	// GRPCOverhead is the number of bytes that a server accepts beyond its --max-request-bytes.
	GRPCOverhead = 512 << 10
)

// sizeHints returns an interceptor that adds the relevant flag to errors about size limits.
func sizeHints(cfg *clientv3.Config) grpc.UnaryClientInterceptor {
	limit := cmp.Or(cfg.MaxCallSendMsgSize, defaultMaxSendBytes)
	return func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := invoke(ctx, method, req, reply, cc, opts...)
		if _, raw := req.(*RawMessage); raw {
			return preventRetry(ctx, err)
		}

		etcdErr := rpctypes.Error(err)
		switch {
		case errors.Is(etcdErr, rpctypes.ErrRequestTooLarge):
			return fmt.Errorf("%w; the server's --max-request-bytes is the limit", etcdErr)
		case errors.Is(etcdErr, rpctypes.ErrTooManyOps):
			return fmt.Errorf("%w; the server's --max-txn-ops is the limit", etcdErr)
		case status.Code(err) != codes.ResourceExhausted:
			return err
		}
		if _, isEtcdError := errors.AsType[rpctypes.EtcdError](etcdErr); isEtcdError {
			return err // out of space, or another limit unrelated to the size
		}

		m, _ := req.(proto.Message)
		switch size := proto.Size(m); {
		case size > limit:
			return fmt.Errorf("%w; the limit is --max-request-bytes, on both the client and the server", err)
		case size > GRPCOverhead:
			return fmt.Errorf("%w; the server's --max-request-bytes is the limit", err)
		}
		return err
	}
}
