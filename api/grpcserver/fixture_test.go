package grpcserver

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

type (
	message       = wrapperspb.BytesValue
	unary         = func(context.Context, *message) (*message, error)
	streamHandler = func(grpc.ServerStream) error
)

const (
	unaryMethod  = "/test.Service/Call"
	streamMethod = "/test.Service/Talk"
)

// service has one method of each kind, which a test sets.
type service struct {
	call   unary
	stream streamHandler
}

func (s *service) desc() *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: "test.Service", HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{{MethodName: "Call", Handler: func(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			in := new(message)
			if err := dec(in); err != nil {
				return nil, err
			}
			return interceptor(ctx, in, &grpc.UnaryServerInfo{Server: srv, FullMethod: unaryMethod}, func(ctx context.Context, req any) (any, error) {
				return s.call(ctx, req.(*message))
			})
		}}},
		Streams: []grpc.StreamDesc{{StreamName: "Talk", ClientStreams: true, ServerStreams: true, Handler: func(_ any, ss grpc.ServerStream) error { return s.stream(ss) }}},
	}
}

// fixture is a server on loopback, or in memory.
type fixture struct {
	*Server
	addr    string
	connect func(context.Context, string) (net.Conn, error)
}

func options() Options {
	return Options{
		Unary: func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			return handler(ctx, req)
		},
		Stream: func(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			return handler(srv, ss)
		},
		Codec: encoding.GetCodecV2(proto.Name), MaxMessage: 8 << 20, MaxCalls: 1000, MaxHeaders: 64 << 10, Workers: 4, PrefaceTimeout: time.Minute,
		ClientPings: keepalive.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true},
	}
}

func start(t testing.TB, s *service, change func(*Options)) *fixture {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := serveOn(t, l, s, change)
	f.connect = func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	return f
}

// startInMemory is start without sockets, for tests in fake time.
func startInMemory(t testing.TB, s *service, change func(*Options)) *fixture {
	l := bufconn.Listen(1 << 20)
	f := serveOn(t, l, s, change)
	f.connect = func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }
	return f
}

func serveOn(t testing.TB, l net.Listener, s *service, change func(*Options)) *fixture {
	o := options()
	if change != nil {
		change(&o)
	}

	f := &fixture{Server: New(o)}
	f.RegisterService(s.desc(), s)
	f.addr = l.Addr().String()

	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go f.Serve(c, nil)
		}
	}()

	t.Cleanup(func() {
		_ = l.Close()
		f.Stop()
	})
	return f
}

// client returns a connection of grpc-go's client.
func (f *fixture) client(t testing.TB, opts ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	c, err := grpc.NewClient("passthrough:///"+f.addr, append(opts, grpc.WithContextDialer(f.connect), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30), grpc.MaxCallSendMsgSize(1<<30)))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func invoke(ctx context.Context, c *grpc.ClientConn, b []byte, opts ...grpc.CallOption) ([]byte, error) {
	out := new(message)
	err := c.Invoke(ctx, unaryMethod, &message{Value: b}, out, opts...)
	return out.Value, err
}

func openStream(ctx context.Context, t testing.TB, c *grpc.ClientConn, opts ...grpc.CallOption) grpc.ClientStream {
	t.Helper()
	s, err := c.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, streamMethod, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func echo(_ context.Context, m *message) (*message, error) { return m, nil }

// echoStream sends back all messages of a stream.
func echoStream(ss grpc.ServerStream) error {
	for {
		m := new(message)
		if err := ss.RecvMsg(m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := ss.SendMsg(m); err != nil {
			return err
		}
	}
}
