package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/client"
)

var anyCall = &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}

func (p *grpcProxy) forward(_ any, in grpc.ServerStream) error {
	p.calls.Add(1)
	p.open.Add(1)
	defer p.open.Add(-1)

	if slices.Contains(metadata.ValueFromIncomingContext(in.Context(), viaKey), p.id) {
		return status.Error(codes.FailedPrecondition, "the proxy's endpoints lead back to the proxy: correct its --endpoints")
	}
	if err := p.guard.err(); err != nil {
		return status.Errorf(codes.Unavailable, "the proxy refuses clients: %v", err)
	}

	method, _ := grpc.MethodFromServerStream(in)
	if method == pb.Cluster_MemberList_FullMethodName && p.AdvertiseURL != "" {
		return p.listMembers(in)
	}
	rewrite, err := p.namespace.rewriterFor(method)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(p.outgoingContext(in.Context()))
	defer cancel()
	if strings.HasPrefix(method, "/conclave.") && !hasCertificate(in.Context()) {
		ctx = metadata.AppendToOutgoingContext(ctx, listener.AnonymousKey, "true")
	}
	out, err := p.openStream(ctx, cancel, method)
	if err != nil {
		return err
	}

	rejected := make(chan error, 1)
	p.work.Go(func() {
		if err := forwardRequests(in, out, rewrite); err != nil {
			rejected <- err
			cancel()
		}
	})

	err = forwardResponses(in, out, rewrite)
	in.SetTrailer(out.Trailer())
	select {
	case cause := <-rejected:
		return cause
	default:
		return err
	}
}

// hasCertificate reports whether the proxy has verified a certificate of its client.
func hasCertificate(ctx context.Context) bool {
	from, ok := peer.FromContext(ctx)
	if !ok {
		return false
	}
	info, _ := from.AuthInfo.(credentials.TLSInfo)
	return len(info.State.VerifiedChains) > 0
}

// outgoingContext returns the context of a call to a member, with the client's metadata. A client
// without a token gets an invalid one, so that it does not act as the user of the proxy's
// certificate.
func (p *grpcProxy) outgoingContext(ctx context.Context) context.Context {
	md, _ := metadata.FromIncomingContext(ctx)
	md = md.Copy()
	for _, name := range []string{":authority", "content-type", "user-agent"} {
		md.Delete(name)
	}
	md.Append(viaKey, p.id)
	if p.Cluster.TLS.Cert != "" && len(md.Get(rpctypes.TokenFieldNameGRPC)) == 0 && len(md.Get(rpctypes.TokenFieldNameSwagger)) == 0 {
		md.Set(rpctypes.TokenFieldNameGRPC, "nobody")
	}
	return metadata.NewOutgoingContext(ctx, md)
}

func (p *grpcProxy) openStream(ctx context.Context, cancel func(), method string) (grpc.ClientStream, error) {
	timer := time.AfterFunc(connectTimeout, cancel)
	out, err := p.members.ActiveConnection().NewStream(ctx, anyCall, method, grpc.ForceCodecV2(client.RawCodec{}), grpc.WaitForReady(true),
		grpc.MaxCallRecvMsgSize(cmp.Or(p.Cluster.MaxRecvBytes, math.MaxInt32)), grpc.MaxCallSendMsgSize(math.MaxInt32))
	if !timer.Stop() {
		return nil, status.Errorf(codes.Unavailable, "the proxy has reached none of %v within %v", p.members.Endpoints(), connectTimeout)
	}
	return out, err
}

// forwardRequests forwards all of the client's messages. It returns only errors that the client must
// see; other failures arrive with the responses.
func forwardRequests(in grpc.ServerStream, out grpc.ClientStream, rewrite *rewriter) error {
	for {
		var m client.RawMessage
		switch err := in.RecvMsg(&m); {
		case errors.Is(err, io.EOF):
			_ = out.CloseSend()
			return nil
		case err != nil:
			return err
		}
		if err := rewrite.request(&m); err != nil {
			return err
		}
		if out.SendMsg(&m) != nil {
			return nil
		}
	}
}

func forwardResponses(in grpc.ServerStream, out grpc.ClientStream, rewrite *rewriter) error {
	header, err := out.Header()
	if err != nil {
		return err
	}
	header = header.Copy()
	header.Delete("content-type")
	if err := in.SendHeader(header); err != nil {
		return err
	}

	for {
		var m client.RawMessage
		switch err := out.RecvMsg(&m); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}

		if err := rewrite.response(&m); err != nil {
			return err
		}
		if err := in.SendMsg(&m); err != nil {
			return err
		}
	}
}
