package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// The kinds of floods.
const (
	floodPuts    = "puts"    // small values
	floodValues  = "values"  // large values
	floodRanges  = "ranges"  // all keys in each answer
	floodWatches = "watches" // of the keys that the others put
	floodTokens  = "tokens"  // bad logins
)

// floodAddress is where a flood comes from.
const floodAddress = "127.0.0.1"

// floodValue is the size of a value of floodValues, in bytes.
const floodValue = 256 << 10

// floodSpec is the input of a flood process.
type floodSpec struct {
	Kind     string
	Endpoint string // host:port of one member
	Clients  int    // requests in flight, or streams of watches
	Conns    int
	Keys     int
	Duration time.Duration // it begins with the first answer on each connection
	CA       string
	Cert     string
	Key      string
}

// discardCodec sends requests that are encoded already, and drops the answers unread: the flood must not
// take the processor time that it makes the servers compete for.
type discardCodec struct{}

func (discardCodec) Marshal(v any) ([]byte, error) { return v.([]byte), nil }
func (discardCodec) Unmarshal([]byte, any) error   { return nil }
func (discardCodec) Name() string                  { return "proto" }

// dialFrom connects from an address of this machine. Members tell callers without a name apart
// by it.
func dialFrom(ctx context.Context, from, to string, c *certs, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	options := append(more, c.dialOption(), grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
		return dialer.DialContext(ctx, "tcp", to)
	}))
	conn, err := grpc.NewClient("passthrough:///"+to, options...)
	if err != nil {
		return nil, err
	}

	greeting, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	request, err := proto.Marshal(&pb.RangeRequest{Key: []byte("bench/ready"), Serializable: true})
	if err == nil {
		err = conn.Invoke(greeting, pb.KV_Range_FullMethodName, request, new([]byte), grpc.WaitForReady(true), grpc.ForceCodec(discardCodec{}))
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("first request to %s: %w", to, err)
	}
	return conn, nil
}

// runFlood is the process of a flood. It prints how many requests were answered.
func runFlood(ctx context.Context, _ []string) error {
	var spec floodSpec
	if err := json.NewDecoder(os.Stdin).Decode(&spec); err != nil {
		return fmt.Errorf("read the flood from standard input: %w", err)
	}
	certs, err := loadCerts(spec.CA, spec.Cert, spec.Key)
	if err != nil {
		return err
	}

	var conns []*grpc.ClientConn
	for range spec.Conns {
		conn, err := dialFrom(ctx, floodAddress, spec.Endpoint, certs, grpc.WithInitialWindowSize(1<<20), grpc.WithDefaultCallOptions(grpc.ForceCodec(discardCodec{}), grpc.MaxCallRecvMsgSize(1<<30)))
		if err != nil {
			return err
		}
		defer conn.Close()
		conns = append(conns, conn)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer time.AfterFunc(spec.Duration, cancel).Stop() // with a deadline, the member would end the last requests
	var answered, refused atomic.Int64
	var work sync.WaitGroup
	for i := range spec.Clients {
		work.Go(func() {
			switch spec.Kind {
			case floodTokens:
				answered.Add(spec.sendTokens(ctx, certs.tls))
				return
			case floodWatches:
				answered.Add(spec.watch(ctx, conns[i%len(conns)]))
				return
			}

			method, request := spec.request(i)
			for ctx.Err() == nil {
				if conns[i%len(conns)].Invoke(ctx, method, request, new([]byte)) == nil {
					answered.Add(1)
				} else if ctx.Err() == nil {
					refused.Add(1)
				}
			}
		})
	}
	work.Wait()

	return json.NewEncoder(os.Stdout).Encode([]int64{answered.Load(), refused.Load()})
}

// request returns the request that one client repeats.
func (s floodSpec) request(client int) (method string, request []byte) {
	var m proto.Message
	switch s.Kind {
	case floodPuts:
		method = pb.KV_Put_FullMethodName
		m = &pb.PutRequest{Key: fmt.Appendf(nil, "flood/%04d", client), Value: make([]byte, 256)}
	case floodValues:
		method = pb.KV_Put_FullMethodName
		m = &pb.PutRequest{Key: fmt.Appendf(nil, "flood/%04d", client%10), Value: make([]byte, floodValue)}
	default:
		method = pb.KV_Range_FullMethodName
		m = &pb.RangeRequest{Key: []byte(keyName(0)), RangeEnd: []byte(keyName(s.Keys))}
	}
	request, err := proto.Marshal(m)
	if err != nil {
		panic(err) // these messages have no fields that can fail
	}
	return method, request
}

// watch watches the keys of the others, and returns how many messages came.
func (s floodSpec) watch(ctx context.Context, conn *grpc.ClientConn) (seen int64) {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, pb.Watch_Watch_FullMethodName)
	if err != nil {
		return 0
	}
	request, err := proto.Marshal(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte("polite/"), RangeEnd: []byte("polite0")},
	}})
	if err != nil || stream.SendMsg(request) != nil {
		return 0
	}
	for stream.RecvMsg(new([]byte)) == nil {
		seen++
	}
	return seen
}
