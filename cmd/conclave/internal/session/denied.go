package session

import (
	"context"
	"sync/atomic"

	"github.com/urfave/cli/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

type deniedRequest = atomic.Pointer[proto.Message]

// Last returns the last session of a command, or nil if it had none.
func Last(app *cli.App) *Session {
	s, _ := app.Metadata[sessionKey].(*Session)
	return s
}

// Denied returns the last request for which the session's user lacked permission, or nil.
func (s *Session) Denied() proto.Message {
	if s == nil || s.denied == nil || s.denied.Load() == nil {
		return nil
	}
	return *s.denied.Load()
}

// RecordDenied sets the result of Denied. Only streams need to call it.
func (s *Session) RecordDenied(request proto.Message) { s.denied.Store(&request) }

// recordDenials makes the session's connections record the calls that are denied.
func (s *Session) recordDenials() {
	s.denied = new(deniedRequest)
	record := func(ctx context.Context, method string, req, reply any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, req, reply, conn, opts...)
		if request, ok := req.(proto.Message); ok && status.Code(err) == codes.PermissionDenied {
			s.RecordDenied(request)
		}
		return err
	}
	s.DialOptions = append(s.DialOptions, grpc.WithChainUnaryInterceptor(record))
}
