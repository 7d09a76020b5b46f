package jsongateway

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/api/admission"
)

// responseWeight is the memory of a stream's message for each byte of its protobuf encoding.
const responseWeight = 5

// InterceptStream must be a stream interceptor of the gRPC server. It keeps the messages of a JSON stream
// from piling up in the gateway's connection.
func InterceptStream(service any, s grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	ctx, _ := Identify(s.Context())
	if c := CallerOf(ctx); c != nil {
		counted := info.FullMethod == pb.Watch_Watch_FullMethodName
		s = &pacedStream{ServerStream: c.call.Receiving(s), call: c.call, counted: counted}
	}
	return next(service, s)
}

// A pacedStream is the server's end of a JSON stream.
type pacedStream struct {
	grpc.ServerStream
	call    *admission.Call
	counted bool // the handler counts the memory of its messages; see Caller.AfterMessage
}

// SendMsg holds memory for a large message until it is written to the client.
func (s *pacedStream) SendMsg(m any) error {
	size := 0
	if p, ok := m.(proto.Message); ok && !s.counted {
		size = proto.Size(p)
	}
	if size <= admission.SmallMessage {
		return s.send(m)
	}

	if err := s.call.ReserveResponse(s.Context(), responseWeight*int64(size)); err != nil {
		return err
	}
	if err := s.send(m); err != nil {
		return err
	}

	if err := s.call.Outbound.Wait(s.Context()); err != nil {
		return err // the gateway may still have the message, so the end of the request releases it
	}
	s.call.ReleaseResponse()
	return nil
}

func (s *pacedStream) send(m any) error {
	if err := s.call.Outbound.Add(s.Context()); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}
