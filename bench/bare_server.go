package main

import (
	"context"
	"flag"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/keepalive"

	"github.com/conclave-kv/conclave/internal/server/grpcserver"
)

// bareArguments returns the command line of a member of the bare system. Member m1 leads.
func (k *cluster) bareArguments(m *member) []string {
	if m != k.members[0] {
		return []string{"bare-server", "-log", m.data, "-listen", m.peer}
	}
	return []string{"bare-server", "-log", m.data, "-listen", m.client, "-followers", k.members[1].peer + "," + k.members[2].peer}
}

// runBareServer runs one member of the bare system until ctx is done.
func runBareServer(ctx context.Context, args []string) error {
	set := flag.NewFlagSet("bench bare-server", flag.ContinueOnError)
	listen := set.String("listen", "", "address for clients, or on a follower for the leader")
	path := set.String("log", "", "log file to create")
	followers := set.String("followers", "", "addresses of the two followers, comma separated; empty: this member is a follower")
	if err := set.Parse(args); err != nil {
		return err
	}
	log, err := newBareLog(*path)
	if err != nil {
		return fmt.Errorf("-log %q: %w", *path, err)
	}
	defer log.file.Close()
	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		return fmt.Errorf("-listen %q: %w", *listen, err)
	}
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	if *followers != "" {
		return leadBare(ctx, listener, log, strings.Split(*followers, ","))
	}
	leader, err := listener.Accept()
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { leader.Close() })()
	err = followBare(leader, log.store)
	leader.Close()
	<-ctx.Done() // the leader stops first, and an early exit would fail the run
	return err
}

// leadBare connects to the followers and serves clients with the gRPC server that conclave uses.
func leadBare(ctx context.Context, listener net.Listener, log *bareLog, addresses []string) error {
	ctx, cancel := context.WithCancel(ctx)
	var followers []net.Conn
	var running sync.WaitGroup
	defer func() {
		cancel()
		for _, follower := range followers {
			follower.Close()
		}
		running.Wait()
	}()
	for _, address := range addresses {
		err := await(ctx, "follower "+address, func(ctx context.Context) error {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			if err == nil {
				followers = append(followers, conn)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	leader := newBareLeader(log.store, followers)
	for _, follower := range followers {
		running.Go(func() { leader.readAcks(ctx, follower) })
	}
	server := grpcserver.New(grpcserver.Options{
		Unary: func(ctx context.Context, r any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			return handle(ctx, r)
		},
		Stream: func(service any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			return handle(service, s)
		},
		Codec: encoding.GetCodecV2(grpcproto.Name), MaxMessage: 2 << 20, MaxCalls: 1 << 16, MaxHeaders: 16 << 10, Workers: 1024,
		PrefaceTimeout: opTimeout, CloseTimeout: time.Second, Pings: keepalive.ServerParameters{Time: time.Hour, Timeout: opTimeout},
	})
	defer server.Stop()
	pb.RegisterKVServer(server, leader)
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		running.Go(func() { server.Serve(conn, nil) })
	}
}
