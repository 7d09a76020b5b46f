package main

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
)

// largeMember stands for a member that needs longer than any deadline.
type largeMember struct {
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedKVServer
}

func refuseDeadline(ctx context.Context) error {
	if _, ok := ctx.Deadline(); ok {
		return status.Error(codes.FailedPrecondition, "the request has a deadline")
	}
	return nil
}

func (largeMember) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	return &pb.DefragmentResponse{}, refuseDeadline(ctx)
}

func (largeMember) HashKV(ctx context.Context, _ *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	return &pb.HashKVResponse{Header: &pb.ResponseHeader{}}, refuseDeadline(ctx)
}

func (largeMember) Compact(ctx context.Context, _ *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	return &pb.CompactionResponse{}, refuseDeadline(ctx)
}

func TestCommandTimeout_requestsThatReadTheWholeDatabase(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterMaintenanceServer(server, largeMember{})
	pb.RegisterKVServer(server, largeMember{})
	go server.Serve(listener) //nolint:errcheck // it ends with Stop
	t.Cleanup(server.Stop)

	for command, wantDeadline := range map[string]bool{
		"defrag": false, "endpoint hashkv": false, "compaction --physical 2": false,
		"compaction 2": true, "--command-timeout 1m defrag": true,
	} {
		var out strings.Builder
		args := strings.Fields("--endpoints http://" + listener.Addr().String() + " " + command)
		code := runAs(cmdline.Conclave, args, cmdline.Streams{In: strings.NewReader(""), Out: &out, Err: &out})
		if hadDeadline := strings.Contains(out.String(), "has a deadline"); hadDeadline != wantDeadline || (code != 0) != wantDeadline {
			t.Errorf("%s: exit code %d after:\n%s", command, code, &out)
		}
	}
}

// dyingMember exits while it works on a request.
type dyingMember struct {
	pb.UnimplementedMaintenanceServer
	server *grpc.Server
}

func (m dyingMember) HashKV(ctx context.Context, _ *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	go m.server.Stop()
	<-ctx.Done()
	return nil, ctx.Err()
}

// Without a deadline, a command must not wait for the member to come back.
func TestCommandTimeout_memberExitsDuringTheRequest(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterMaintenanceServer(server, dyingMember{server: server})
	go server.Serve(listener) //nolint:errcheck // it ends with Stop
	t.Cleanup(server.Stop)

	exited := make(chan int, 1)
	go func() {
		args := []string{"--endpoints", "http://" + listener.Addr().String(), "endpoint", "hashkv"}
		exited <- runAs(cmdline.Conclave, args, cmdline.Streams{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard})
	}()

	select {
	case code := <-exited:
		if code == 0 {
			t.Error("the command has succeeded")
		}
	case <-time.After(time.Minute):
		t.Error("the command still waits")
	}
}
