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

	"github.com/conclave-kv/conclave/api/grpcserver"
)

// bareArguments returns the command line of a member of the bare system. Member m1 leads.
func (k *cluster) bareArguments(m *member) []string {
	args := []string{"bare-server", "-log", m.data, "-listen", m.client}
	if m != k.members[0] {
		return append(args, "-peer", m.peer)
	}
	return append(args, "-followers", k.members[1].peer+","+k.members[2].peer)
}

// runBareServer runs one member of the bare system until ctx is done.
func runBareServer(ctx context.Context, args []string) error {
	set := flag.NewFlagSet("bench bare-server", flag.ContinueOnError)
	listen := set.String("listen", "", "address for clients")
	peer := set.String("peer", "", "on a follower, address for the leader")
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

	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// Each follower has two connections to the leader: the first replicates, and the second forwards.
	var conns []net.Conn
	if *followers != "" {
		conns, err = dialFollowers(ctx, strings.Split(*followers, ","))
	} else {
		conns, err = acceptLeader(ctx, *peer)
	}
	context.AfterFunc(ctx, func() {
		for _, conn := range conns {
			conn.Close()
		}
	})
	if err != nil {
		return err
	}

	var front *bareLeader
	if *followers != "" {
		front = newBareLeader(log.store, []net.Conn{conns[0], conns[2]})
		running.Go(func() { front.serveForwarder(ctx, conns[1]) })
		running.Go(func() { front.serveForwarder(ctx, conns[3]) })
	} else {
		front = newBareForwarder(conns[1])
		running.Go(func() {
			_ = followBare(conns[0], log.store) // the leader stops first, and an early exit would fail the run
			conns[0].Close()
		})
	}

	for _, conn := range front.followers {
		running.Go(func() { front.readAcks(ctx, conn) })
	}
	return serveBare(listener, front)
}

// dialFollowers opens two connections to each follower.
func dialFollowers(ctx context.Context, addresses []string) (conns []net.Conn, err error) {
	for i := 0; i < 2*len(addresses) && err == nil; i++ {
		err = await(ctx, "follower "+addresses[i/2], func(ctx context.Context) error {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", addresses[i/2])
			if err == nil {
				conns = append(conns, conn)
			}
			return err
		})
	}
	return conns, err
}

// acceptLeader accepts the leader's two connections.
func acceptLeader(ctx context.Context, address string) (conns []net.Conn, err error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("-peer %q: %w", address, err)
	}
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	for range 2 {
		conn, err := listener.Accept()
		if err != nil {
			return conns, err
		}
		conns = append(conns, conn)
	}
	return conns, nil
}

// serveBare serves clients with the gRPC server that conclave uses.
func serveBare(listener net.Listener, front *bareLeader) error {
	var running sync.WaitGroup
	defer running.Wait()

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
	pb.RegisterKVServer(server, front)

	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		running.Go(func() { server.Serve(conn, nil) })
	}
}
