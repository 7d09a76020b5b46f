package admission

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

// store answers a put with a large response. It is also the codec, which counts the buffers in use.
type store struct {
	pb.UnimplementedKVServer
	encoding.CodecV2
	pool countingPool
}

type countingPool struct {
	mem.NopBufferPool
	inUse atomic.Int64
}

func (p *countingPool) Put(*[]byte) { p.inUse.Add(-1) }

func (*store) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{}, nil
}

func (s *store) Marshal(any) (mem.BufferSlice, error) {
	// Each pair of bytes is field 15 with the varint 0. Together they exceed the flow control window.
	unknownFields := bytes.Repeat([]byte{15 << 3, 0}, 2*Window)
	s.pool.inUse.Add(1)
	return mem.BufferSlice{mem.NewBuffer(&unknownFields, &s.pool)}, nil
}

func (f *fixture) startGRPC(t *testing.T) (*grpc.ClientConn, *store) {
	s := &store{CodecV2: encoding.GetCodecV2("proto")}
	server := grpc.NewServer(grpc.Creds(f.Credentials(insecure.NewCredentials())), grpc.InTapHandle(f.Tap),
		grpc.ForceServerCodecV2(Codec{s}))
	pb.RegisterKVServer(Registrar{server}, s)
	l := bufconn.Listen(Window)
	go func() { _ = server.Serve(l) }()

	conn, err := grpc.NewClient("passthrough:///test", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(Window),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = conn.Close()
		server.Stop()
	})
	return conn, s
}

func TestGRPC_delaysAndThenRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		conn, _ := f.startGRPC(t)

		time.AfterFunc(f.opts.Timeout+time.Second, f.exhaust(budget.Requests))
		for _, want := range []error{f.opts.Refusal, nil} {
			if _, err := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{}); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}

		_ = conn.Invoke(t.Context(), "/no/handler", &pb.PutRequest{}, &pb.PutResponse{})
		synctest.Wait()
		if held := f.memory.Usage().Held; held != [budget.Kinds]int64{} {
			t.Errorf("still held: %v", held)
		}

		f.exhaust(budget.Streams)
		if err := conn.Invoke(t.Context(), "/watch", &pb.PutRequest{}, &pb.PutResponse{}); status.Code(err) != codes.Unavailable {
			t.Errorf("a call without memory: %v", err)
		}
	})
}

func TestGRPC_closesAStalledConnectionWhenOthersWait(t *testing.T) {
	for _, kind := range []budget.Kind{budget.Requests, budget.Responses} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture()
			conn, s := f.startGRPC(t)
			call, err := conn.NewStream(t.Context(), &grpc.StreamDesc{}, pb.KV_Put_FullMethodName)
			if err == nil && kind == budget.Responses {
				err = call.SendMsg(&pb.PutRequest{})
			}

			time.Sleep(time.Minute)
			if err != nil || f.reports.Load() > 0 {
				t.Fatalf("%v: before others wait: %v, %d reports", kind, err, f.reports.Load())
			}

			f.contend(t, kind)
			time.Sleep(budget.StallTimeout)
			if f.reports.Load() != 1 || s.pool.inUse.Load() != 0 {
				t.Fatalf("%v: %d reports, %d buffers in use", kind, f.reports.Load(), s.pool.inUse.Load())
			}
			if err := call.RecvMsg(&pb.PutResponse{}); status.Code(err) != codes.Unavailable {
				t.Errorf("%v: %v", kind, err)
			}
		})
	}
}

func TestLimitGRPC_readsOnlyAsFastAsTheHandler(t *testing.T) {
	for size, readAhead := range map[int]int{SmallMessage: maxBacklog, SmallMessage + 1: 1} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture()
			// A gRPC frame: the compression flag, the length and the payload.
			message := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(size)), make([]byte, size)...)
			r := httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(bytes.Repeat(message, 100)))
			f.Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				body := LimitGRPC(r, true).Body
				time.AfterFunc(time.Second, CallOf(r.Context()).Inbound.Done)
				time.AfterFunc(time.Minute, func() { _ = body.Close() })
				if got, _ := io.ReadAll(body); !bytes.Equal(got, bytes.Repeat(message, readAhead+1)) {
					t.Errorf("read %d messages of %d bytes, want %d", len(got)/len(message), size, readAhead+1)
				}
			})).ServeHTTP(httptest.NewRecorder(), r)
		})
	}
}
