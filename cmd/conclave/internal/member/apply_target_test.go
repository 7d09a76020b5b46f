package member

import (
	"context"
	"errors"
	"net"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// noTargetServer is a member with autopilot in a cluster whose feature level has no target size.
type noTargetServer struct {
	conclavepb.UnimplementedDebugServer
}

func (noTargetServer) Raft(context.Context, *conclavepb.RaftReportRequest) (*conclavepb.RaftReport, error) {
	return &conclavepb.RaftReport{Autopilot: &conclavepb.AutopilotReport{}}, nil
}

func TestMemberApply_removalNeedsTarget(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	conclavepb.RegisterDebugServer(server, noTargetServer{})
	done := make(chan error, 1)
	go func() { done <- server.Serve(ln) }()
	defer func() { server.Stop(); <-done }()

	cl, err := clientv3.New(clientv3.Config{Endpoints: []string{ln.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	for surplus, want := range []error{nil, errNoTarget} {
		if _, err := (&memberChange{client: cl}).setTarget(t.Context(), 3, surplus); !errors.Is(err, want) {
			t.Errorf("%d surplus voters: %v, want %v", surplus, err, want)
		}
	}
}
