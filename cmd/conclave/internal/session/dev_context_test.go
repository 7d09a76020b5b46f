package session

import (
	"context"
	"net"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client/contexts"
)

type idleMember struct {
	pb.UnimplementedMaintenanceServer
}

func (idleMember) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{}, nil
}

func TestSession_namesOnlyARunningDevCluster(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterMaintenanceServer(server, idleMember{})
	go server.Serve(listener) //nolint:errcheck // it ends with Stop
	defer server.Stop()

	check := func(flags, devDir, want string) {
		t.Helper()
		inSession(t, "", "", flags, func(s *Session) {
			saved := contexts.Context{Name: "dev-2", Endpoints: []string{"http://" + listener.Addr().String()}, DevDir: devDir}
			if err := contexts.Default().Save(saved); err != nil {
				t.Fatal(err)
			}
			if got := s.RunningDevContext(); got != want {
				t.Errorf("with %q and the directory %q: got %q, want %q", flags, devDir, got, want)
			}
		})
	}
	check("", t.TempDir(), "dev-2")
	check("", "", "")
	check("--context staging", t.TempDir(), "")

	server.Stop()
	check("", t.TempDir(), "")
}
