package api

import (
	"context"
	"net"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/peer"

	"github.com/conclave-kv/conclave/auth"
)

// BenchmarkMeter_serve measures what counting adds to each request, from all processors at once.
func BenchmarkMeter_serve(b *testing.B) {
	m := &meter{authn: authenticator{backend: fixedViewBackend{view: &auth.View{}}}}
	handler := func(context.Context, any) (any, error) { return &pb.PutResponse{}, nil }
	ctx := peer.NewContext(b.Context(), &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}})
	b.ReportAllocs()
	b.RunParallel(func(run *testing.PB) {
		req := &pb.PutRequest{Key: []byte("/registry/pods/a/b"), Value: []byte("v")}
		for run.Next() {
			_, _ = m.serve(ctx, req, time.Now(), handler)
		}
	})
}
