package main

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// recorder stands between an API server and its store. It passes every message on as it is, and
// counts the requests by their shape.
type recorder struct {
	net.Listener // for the API server
	store        *grpc.ClientConn
	fail         context.CancelCauseFunc

	mu          sync.Mutex
	connections int                // accepted since the last take
	seen        map[shapeKey][]int // sizes of the values since the last take
}

// shapeKey tells requests apart that are different work for the store.
type shapeKey struct {
	request  string // see recording.go
	resource string // see resourceOf; may be empty
}

// newRecorder starts a recorder. It ends when it is closed.
func newRecorder(store *member, fail context.CancelCauseFunc) (*recorder, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	r := &recorder{Listener: l, store: store.conn, fail: fail, seen: map[shapeKey][]int{}}
	server := grpc.NewServer(grpc.ForceServerCodec(rawCodec{}), grpc.UnknownServiceHandler(r.relay), grpc.MaxRecvMsgSize(64<<20))
	go func() { _ = server.Serve(r) }() // its error is that of a closed listener
	return r, nil
}

// Accept counts the connections.
func (r *recorder) Accept() (net.Conn, error) {
	conn, err := r.Listener.Accept()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.connections++
	return conn, err
}

// rawMessage is a message that nobody decodes on its way.
type rawMessage []byte

// rawCodec sends and receives rawMessages.
type rawCodec struct{}

func (rawCodec) Name() string                  { return "proto" }
func (rawCodec) Marshal(v any) ([]byte, error) { return *v.(*rawMessage), nil }
func (rawCodec) Unmarshal(data []byte, v any) error {
	*v.(*rawMessage) = slices.Clone(data)
	return nil
}

// relay passes one call to the store, unary or not.
func (r *recorder) relay(_ any, caller grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(caller)
	ctx, cancel := context.WithCancel(caller.Context())
	defer cancel()
	if md, ok := metadata.FromIncomingContext(ctx); ok {
		ctx = metadata.NewOutgoingContext(ctx, md)
	}

	store, err := r.store.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method,
		grpc.ForceCodec(rawCodec{}), grpc.MaxCallRecvMsgSize(1<<30))
	if err != nil {
		return err
	}

	go func() { // ends with ctx
		for {
			var m rawMessage
			if err := caller.RecvMsg(&m); errors.Is(err, io.EOF) {
				_ = store.CloseSend() // an error comes from RecvMsg too
				return
			} else if err != nil {
				return
			}
			r.record(method, m)
			if store.SendMsg(&m) != nil {
				return
			}
		}
	}()

	for {
		var m rawMessage
		if err := store.RecvMsg(&m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return status.Convert(err).Err()
		}
		if err := caller.SendMsg(&m); err != nil {
			return status.Error(codes.Unavailable, err.Error())
		}
	}
}

// record counts one message of a caller.
func (r *recorder) record(method string, m rawMessage) {
	key, size, err := shapeOf(method, m)
	if err != nil {
		r.fail(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seen[key] = append(r.seen[key], size)
}

// take returns what was counted since the last call.
func (r *recorder) take() (seen map[shapeKey][]int, connections int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	seen = r.seen
	connections = r.connections
	r.seen = map[shapeKey][]int{}
	r.connections = 0
	return seen, connections
}
