package cluster_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/conclave-kv/conclave/internal/pb/lockpb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// stalledConn is a connection from which nothing is read beyond the first bytes.
type stalledConn struct {
	net.Conn
	mu        sync.Mutex
	remaining int
	closed    chan struct{}
	once      sync.Once
}

func (c *stalledConn) Read(p []byte) (int, error) {
	c.mu.Lock()
	left := c.remaining
	c.mu.Unlock()
	if left <= 0 {
		<-c.closed
		return 0, net.ErrClosed
	}
	n, err := c.Conn.Read(p[:min(len(p), left)])
	c.mu.Lock()
	c.remaining -= n
	c.mu.Unlock()
	return n, err
}

func (c *stalledConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// largeValueSize and largeValueCount are the size and the number of the values that startWithLargeValues writes.
const largeValueSize, largeValueCount = 1 << 20, 24

// startWithLargeValues starts a member whose range from "large" to "largf" yields a large response. It also returns a
// function that reports the response bytes that the member accounts for.
func startWithLargeValues(t *testing.T) (m *testcluster.Member, cli *clientv3.Client, counted func() float64) {
	t.Helper()
	m = testcluster.Start(t, 1, testcluster.Options{}).Members[0]
	cli = client(t, m.ClientURL)
	for i := range largeValueCount {
		putThrough(t, cli, fmt.Sprintf("large%02d", i), strings.Repeat("x", largeValueSize))
	}
	return m, cli, func() float64 { return metricSum(t, m, "conclave_answers_bytes") }
}

// A large response counts towards the limit until its client has received it or has gone. A client that does not
// read one does not delay short responses.
func TestCluster_responsesAreCountedUntilRead(t *testing.T) {
	testcluster.RealTime(t, "fills real sockets")
	m, cli, counted := startWithLargeValues(t)
	readAll := func() {
		t.Helper()
		if resp, err := cli.Get(testContext(t), "large", clientv3.WithPrefix()); err != nil || len(resp.Kvs) != largeValueCount {
			t.Fatalf("a read of all: %v", err)
		}
	}

	percent := debug.SetGCPercent(-1) // gRPC must release the memory, not the garbage collector
	readAll()
	testkit.Until(t, "a received response to be released", func() bool { return counted() == 0 })
	// An election's own reads do not count, since they are not sent.
	putThrough(t, cli, "office/1", strings.Repeat("x", largeValueSize))
	if _, err := lockpb.NewElectionClient(cli.ActiveConnection()).Leader(testContext(t), &lockpb.LeaderRequest{Name: []byte("office")}); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "an election's reads to be released", func() bool { return counted() == 0 })
	debug.SetGCPercent(percent)

	u, err := url.Parse(m.ClientURL)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := grpc.NewClient("passthrough:///"+u.Host, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
			return &stalledConn{Conn: conn, remaining: 64 << 10, closed: make(chan struct{})}, err
		}))
	if err != nil {
		t.Fatal(err)
	}

	var calls sync.WaitGroup
	for range 2 {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			_, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("large"), RangeEnd: []byte("largf")})
			if err == nil {
				t.Error("the stalled client received a response")
			}
		})
	}
	testkit.Until(t, "two responses to be counted", func() bool {
		n := counted()
		return n >= 2*largeValueSize*largeValueCount && n < 2.1*largeValueSize*largeValueCount
	})
	readAll()

	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	calls.Wait()
	testkit.Until(t, "a disconnected client's responses to be released", func() bool {
		runtime.GC() // here the garbage collector releases the memory, not gRPC
		return counted() == 0
	})
}

// A large response to a JSON client counts towards the limit until the client has received it or has gone.
func TestCluster_jsonResponsesAreCountedUntilRead(t *testing.T) {
	testcluster.RealTime(t, "fills real sockets")
	testkit.SkipIfShort(t, "makes two answers of many MiB of JSON")

	m, _, counted := startWithLargeValues(t)
	rangeAll := func() *http.Response {
		t.Helper()
		body := `{"key":"bGFyZ2U=","range_end":"bGFyZ2Y="}`
		req, err := http.NewRequestWithContext(testContext(t), http.MethodPost, m.ClientURL+"/v3/kv/range", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultTransport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}

	received := rangeAll()
	text, err := io.ReadAll(received.Body)
	received.Body.Close()
	if err != nil || len(text) < largeValueSize*largeValueCount {
		t.Fatalf("%d bytes of JSON: %v", len(text), err)
	}
	testkit.Until(t, "a received response to be released", func() bool { return counted() == 0 })

	stalled := rangeAll()
	if n := counted(); n < largeValueSize*largeValueCount {
		t.Errorf("only %v bytes are counted for an unread response", n)
	}
	stalled.Body.Close()
	testkit.Until(t, "a disconnected client's response to be released", func() bool { return counted() == 0 })
}
