package admission

import (
	"context"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/refusal"
)

const (
	// grpcCallCost is the fixed cost of a call in grpc-go without its metadata and its Window, in bytes.
	grpcCallCost = 24 << 10
	// grpcRequestCopies is how often a request is in memory: as frames, in one piece or as a proposal, and decoded.
	grpcRequestCopies = 3
)

// A grpcCall is a call on one of grpc-go's own connections.
type grpcCall struct {
	*Call
	conn           *grpcConn
	stopAutoFinish func() bool // stops the end of the call's context from finishing it
}

type grpcCallKey struct{}

// Tap is the grpc.InTapHandle of a server that uses Credentials. It runs in the reader of the connection,
// so it cannot wait.
func (c *Controller) Tap(ctx context.Context, info *tap.Info) (context.Context, error) {
	p, _ := peer.FromContext(ctx)
	local, ok := p.LocalAddr.(grpcAddr)
	if !ok {
		return ctx, nil
	}

	call := c.newCall(ctx, info.FullMethodName)
	if !c.tryAdmit(call, grpcCallCost+Window+headerBytes(info.Header)) {
		return ctx, call.grpcRefusal(call.refuse(ctx, refusal.Streams))
	}
	return context.WithValue(ctx, grpcCallKey{}, &grpcCall{call, local.conn, context.AfterFunc(ctx, call.finish)}), nil
}

// Registrar registers services with a server that uses Tap and Codec. Their unary calls wait for memory
// before they receive the request; an interceptor would run too late for that.
type Registrar struct{ Server grpc.ServiceRegistrar }

// RegisterService implements grpc.ServiceRegistrar.
func (r Registrar) RegisterService(desc *grpc.ServiceDesc, service any) {
	limited := *desc
	limited.Methods = slices.Clone(desc.Methods)
	for i, m := range desc.Methods {
		limited.Methods[i].Handler = limitUnary(m.Handler)
	}
	r.Server.RegisterService(&limited, service)
}

func limitUnary(next grpc.MethodHandler) grpc.MethodHandler {
	return func(service any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		call, ok := ctx.Value(grpcCallKey{}).(*grpcCall)
		if !ok {
			return next(service, ctx, decode, interceptor)
		}

		call.stopAutoFinish() // the handler keeps its memory until it returns, even if the call is canceled
		defer call.finish()
		resp, err := next(service, ctx, func(req any) error { return call.receive(ctx, decode, req) }, interceptor)
		if err != nil {
			return nil, err
		}
		return outgoing{resp, call.conn}, nil
	}
}

// receive reserves memory for the largest request, because grpc-go tells the size only when it has all of it.
func (c *grpcCall) receive(ctx context.Context, decode func(any) error, req any) error {
	if c.class == Probe {
		return decode(req)
	}
	if err := c.ReserveRequest(ctx, grpcRequestCopies*int64(c.opts.MaxMessageBytes)); err != nil {
		return err
	}

	c.abortRead = c.conn.abort // grpc-go has no way to end one call from outside
	stop := c.watchStall(func() bool {
		return time.Since(c.conn.lastRead()) >= c.opts.StallTimeout && c.readStalled()
	})
	err := decode(req)
	stop()

	if m, ok := req.(proto.Message); ok {
		c.ShrinkRequest(grpcRequestCopies * int64(proto.Size(m)))
	}
	c.fixed.Shrink(Window)
	return err
}

// InterceptStream is the first stream interceptor of a server that uses Tap or LimitGRPC.
func InterceptStream(service any, s grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	paced := info.FullMethod == pb.Maintenance_Snapshot_FullMethodName // a backup holds little, and has its own limits
	if call, ok := s.Context().Value(grpcCallKey{}).(*grpcCall); ok && !paced {
		s = sendingStream{s, call.conn}
	} else if call := CallOf(s.Context()); call != nil {
		s = call.Receiving(s)
	}
	return next(service, s)
}

// A sendingStream tells Codec the connection of each message.
type sendingStream struct {
	grpc.ServerStream
	conn *grpcConn
}

func (s sendingStream) SendMsg(m any) error { return s.ServerStream.SendMsg(outgoing{m, s.conn}) }

// Receiving returns a stream that removes each message from c.Inbound when the handler has received it.
func (c *Call) Receiving(s grpc.ServerStream) grpc.ServerStream { return receivingStream{s, c} }

type receivingStream struct {
	grpc.ServerStream
	call *Call
}

func (s receivingStream) RecvMsg(m any) error {
	defer s.call.Inbound.Done()
	return s.ServerStream.RecvMsg(m)
}
