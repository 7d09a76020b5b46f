package auth

import (
	"context"
	"io"
	"net"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// etcd cannot identify the caller, but the login names it.
func TestPrintCaller_withoutAccessService(t *testing.T) {
	listener := bufconn.Listen(1 << 16)
	server := grpc.NewServer()
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) })
	cl, err := clientv3.New(clientv3.Config{Endpoints: []string{"in-memory"}, DialOptions: []grpc.DialOption{dial}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() })
	var s session.Session
	s.Auth = &clientv3.AuthConfig{Username: "alice"}
	if user, err := printCaller(t.Context(), &s, cl, io.Discard); user != "alice" || err != nil {
		t.Errorf("got %q, %v", user, err)
	}
}
