package follow

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
)

const renewalWorkers = 32

var renewalStream = &grpc.StreamDesc{StreamName: "LeaseKeepAlive", ServerStreams: true, ClientStreams: true}

type renewal struct {
	request []byte
	timeout time.Duration
	result  chan renewalResult // with a buffer of one
}

type renewalResult struct {
	data []byte
	err  error
}

// renewer renews leases one at a time. It reuses its stream, because with authentication each new
// one costs a login.
type renewer struct {
	conn   *grpc.ClientConn
	stream grpc.ClientStream // nil until the next renewal opens one
	cancel context.CancelFunc
}

func (r *renewer) run(ctx context.Context, renewals <-chan renewal) {
	for {
		select {
		case req := <-renewals:
			data, err := r.renew(ctx, req)
			if err != nil && ctx.Err() == nil { // the stream may have been stale; renewals are idempotent
				data, err = r.renew(ctx, req)
			}
			req.result <- renewalResult{data, err}
		case <-ctx.Done():
			return
		}
	}
}

func (r *renewer) renew(ctx context.Context, req renewal) (data []byte, err error) {
	if r.stream == nil {
		ctx, r.cancel = context.WithCancel(ctx)
	}
	timer := time.AfterFunc(req.timeout, r.cancel)
	defer timer.Stop()
	defer func() {
		if err != nil {
			r.cancel()
			r.stream = nil
		}
	}()

	if r.stream == nil {
		r.stream, err = r.conn.NewStream(ctx, renewalStream, pb.Lease_LeaseKeepAlive_FullMethodName, grpc.ForceCodecV2(client.RawCodec{}), grpc.WaitForReady(true))
		if err != nil {
			return nil, err
		}
	}

	if err := r.stream.SendMsg(&client.RawMessage{Data: req.request}); err != nil {
		return nil, err
	}
	var resp client.RawMessage
	err = r.stream.RecvMsg(&resp)
	return resp.Data, err
}
