package main

import (
	"context"
	"net"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// failingMember never finishes a defragmentation. Its errors can only be recognized by their details.
type failingMember struct {
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedKVServer
}

func (failingMember) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (failingMember) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return nil, errcode.New(problem.FollowCopying, codes.Unavailable, "obscure")
}

func (failingMember) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	return nil, errcode.New(problem.NotReplicated, codes.DeadlineExceeded, "obscure")
}

func (failingMember) DeleteRange(context.Context, *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	return nil, errcode.New(problem.ValueLost, codes.DataLoss, "lost")
}

func TestErrors_explained(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterMaintenanceServer(server, failingMember{})
	pb.RegisterKVServer(server, failingMember{})
	go server.Serve(listener) //nolint:errcheck // it ends with Stop
	t.Cleanup(server.Stop)
	flags := "--endpoints http://" + listener.Addr().String()

	for command, wants := range map[string][]string{
		"defrag --command-timeout 1s": {"continues on the member", "--command-timeout"},
		"get k":                       {"the initial copy is incomplete\nHint:  wait"},
		"put k v":                     {"has not been replicated to this cluster yet\nHint:  do not repeat"},
		"del k":                       {"Error: lost\n", "\n         conclave snapshot get FILE KEY\n       then put", "\n         conclave " + flags + " doctor\n"},
	} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			var out strings.Builder
			code := runAs(cmdline.Conclave, strings.Fields(flags+" "+command), cmdline.Streams{In: strings.NewReader(""), Out: &out, Err: &out})

			output := out.String()
			if code != 1 || strings.Contains(output, "leader") || strings.Contains(output, "obscure") {
				t.Errorf("exit code %d after:\n%s", code, output)
			}
			for _, want := range wants {
				if !strings.Contains(output, want) {
					t.Errorf("no %q in:\n%s", want, output)
				}
			}
		})
	}
}
