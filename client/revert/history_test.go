package revert

import (
	"context"
	"net"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

type versionServer struct {
	pb.UnimplementedMaintenanceServer
	version string
}

func (s *versionServer) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{Version: s.version}, nil
}

func TestCheckProgress_versions(t *testing.T) {
	for version, refused := range map[string]bool{"3.3.27": true, "3.4.30": true, "3.4.31": false, "3.5.12": true, "3.5.13": false, "3.6.0": false} {
		t.Run(version, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			server := grpc.NewServer()
			pb.RegisterMaintenanceServer(server, &versionServer{version: version})
			go func() { _ = server.Serve(l) }()
			defer server.Stop()

			client, err := clientv3.New(clientv3.Config{Endpoints: []string{l.Addr().String()}})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()

			c := &Cluster{Client: client, Timeout: time.Minute}
			if err := c.checkProgress(t.Context()); (err != nil) != refused {
				t.Errorf("got %v, want a refusal: %t", err, refused)
			}
		})
	}
}
