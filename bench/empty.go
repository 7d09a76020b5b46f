package main

import (
	"context"
	"flag"
	"fmt"
	"net"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// emptyServer answers every request with an empty response. So it shows the cost of gRPC, the
// client and the machine.
type emptyServer struct{ pb.UnimplementedKVServer }

func (emptyServer) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{}, nil
}

func (emptyServer) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{}, nil
}

// runEmptyServer serves until ctx ends.
func runEmptyServer(ctx context.Context, args []string) error {
	set := flag.NewFlagSet("bench empty-server", flag.ContinueOnError)
	listen := set.String("listen", "", "address to serve on")
	ca := set.String("ca", "", "CA of clients; empty: plaintext")
	cert := set.String("cert", "", "certificate")
	key := set.String("key", "", "its key")
	if err := set.Parse(args); err != nil {
		return err
	}

	c, err := loadCerts(*ca, *cert, *key)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		return fmt.Errorf("-listen %q: %w", *listen, err)
	}

	var options []grpc.ServerOption
	if c != nil {
		options = append(options, grpc.Creds(credentials.NewTLS(c.tls)))
	}
	server := grpc.NewServer(options...)
	pb.RegisterKVServer(server, emptyServer{})

	stop := context.AfterFunc(ctx, server.Stop)
	defer stop()
	return server.Serve(listener)
}
