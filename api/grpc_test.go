package api

import (
	"context"
	"net"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// recordingConn stores the bytes that a connection received.
type recordingConn struct {
	net.Conn
	mu  sync.Mutex
	got []byte
}

func (r *recordingConn) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.got = append(r.got, b[:n]...)
	return n, err
}

// pings counts all frames received, and the PING frames that are not ACKs (RFC 9113, 4.1, 6.7).
func (r *recordingConn) pings() (frames, pings int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	const header, typePing, ack = 9, 6, 1
	for unparsed := r.got; len(unparsed) >= header; frames++ {
		// A frame header has a 24-bit payload length, the type, the flags and the stream ID.
		length := int(unparsed[0])<<16 | int(unparsed[1])<<8 | int(unparsed[2])
		if unparsed[3] == typePing && unparsed[4]&ack == 0 {
			pings++
		}
		unparsed = unparsed[min(len(unparsed), header+length):]
	}
	return frames, pings
}

// If gRPC sized its windows itself, nearly every request would cost a ping.
func TestGRPC_requestsCostNoPings(t *testing.T) {
	f := start(t, "http", func(*Options) {})
	var r *recordingConn
	conn, err := grpc.NewClient("passthrough:///"+f.addr(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			c, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
			r = &recordingConn{Conn: c}
			return r, err
		}))
	must(t, err)
	defer conn.Close()

	const puts = 20
	for range puts {
		if _, err := pb.NewKVClient(conn).Put(testContext(t), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1000)}); err != nil {
			t.Fatal(err)
		}
	}

	frames, pings := r.pings()
	if frames < 3*puts { // HEADERS, DATA and HEADERS of each response
		t.Fatalf("received %d frames, want at least %d", frames, 3*puts)
	}
	if pings != 0 {
		t.Errorf("%d puts caused %d pings, want none", puts, pings)
	}
}
