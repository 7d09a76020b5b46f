package follow

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	maxResponseBytes = 64 << 20
	maxChunkBytes    = 256 << 10 // of a response in one message; members accept at least 512 KiB

	// unverifiedDelay delays the rejection of a request, because the member retries immediately.
	unverifiedDelay = 100 * time.Millisecond
)

// relayedServices are the services that members may call at the source.
var relayedServices = []string{"/etcdserverpb.KV/", "/etcdserverpb.Lease/", "/etcdserverpb.Auth/"}

// relaySource executes relayed requests at the source.
type relaySource struct {
	conn     *grpc.ClientConn
	renewals chan renewal
	verified *verifiedSource
}

// verifiedSource records whether the source is known to be the cluster that was copied. A different
// cluster would acknowledge writes that never reach the copy.
type verifiedSource struct {
	until atomic.Pointer[context.Context]
}

// set marks the source as verified until ctx is done.
func (v *verifiedSource) set(ctx context.Context) {
	v.until.Store(&ctx)
}

func (v *verifiedSource) ok() bool {
	ctx := v.until.Load()
	return ctx != nil && (*ctx).Err() == nil
}

// respond sends a request to the source, and the response to the member.
func (s *relayStream) respond(ctx context.Context, req *conclavepb.RelayRequest) {
	resp, err := s.source.call(ctx, req)
	if err != nil {
		st := status.Convert(err)
		_ = s.send(&conclavepb.RelayAnswer{Number: req.GetNumber(), Code: uint32(st.Code()), Message: st.Message()}) // the member notices a broken stream
		return
	}

	// Send at least one chunk, even for an empty response.
	for more := true; more; {
		part := resp[:min(len(resp), maxChunkBytes)]
		resp = resp[len(part):]
		more = len(resp) > 0
		if s.send(&conclavepb.RelayAnswer{Number: req.GetNumber(), Part: part, More: more}) != nil {
			return
		}
	}
}

// call executes a request at the source, at most once. It sends no deadline: etcd would report its
// expiry, and etcd's client would then retry, even a write.
func (s *relaySource) call(ctx context.Context, req *conclavepb.RelayRequest) ([]byte, error) {
	if !slices.ContainsFunc(relayedServices, func(service string) bool { return strings.HasPrefix(req.GetMethod(), service) }) {
		return nil, status.Errorf(codes.Unimplemented, "%s is not asked of another cluster", req.GetMethod())
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(time.Duration(req.GetTimeoutMs())*time.Millisecond, cancel)
	defer timer.Stop()

	// A renewal changes no data, and a lease must not expire during a long comparison.
	if req.GetMethod() != pb.Lease_LeaseKeepAlive_FullMethodName && !s.verified.ok() {
		wait.For(ctx, unverifiedDelay)
		return nil, status.Error(codes.Unavailable, client.NoRelay)
	}

	var resp client.RawMessage
	var err error
	if req.GetMethod() == pb.Lease_LeaseKeepAlive_FullMethodName {
		resp.Data, err = s.renew(ctx, req)
	} else {
		// It does not wait for a new connection, which may lead to a source that is not verified.
		err = s.conn.Invoke(ctx, req.GetMethod(), &client.RawMessage{Data: req.GetRequest()}, &resp,
			grpc.ForceCodecV2(client.RawCodec{}), grpc.WaitForReady(false), grpc.MaxCallRecvMsgSize(maxResponseBytes), grpc.MaxCallSendMsgSize(math.MaxInt32))
	}
	if err != nil && ctx.Err() != nil {
		return nil, rpctypes.ErrGRPCTimeout
	}
	return resp.Data, err
}

func (s *relaySource) renew(ctx context.Context, req *conclavepb.RelayRequest) ([]byte, error) {
	r := renewal{request: req.GetRequest(), timeout: time.Duration(req.GetTimeoutMs()) * time.Millisecond, result: make(chan renewalResult, 1)}
	select {
	case s.renewals <- r:
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	select {
	case res := <-r.result:
		return res.data, res.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
