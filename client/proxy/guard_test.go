package proxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
)

func loopbackListener(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

func serveGateway(t *testing.T, g *gateway, ln net.Listener) {
	g.addr = ln.Addr()
	g.guard = &clusterGuard{cluster: new(client.Options), endpoints: func() []string { return nil }}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { g.run(ctx, ln) })
	t.Cleanup(func() { cancel(); running.Wait() })
}

// exchange sends text, and returns the complete response.
func exchange(t *testing.T, address, text string) string {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	_, _ = io.WriteString(conn, text) // the gateway may have closed the connection
	_ = conn.(*net.TCPConn).CloseWrite()
	response, _ := io.ReadAll(conn)
	return string(response)
}

// A gateway that is its own endpoint would connect to itself until it has no file descriptors.
func TestGateway_CVE_2020_15114(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ listen, endpoint string }{
		{"127.0.0.1", "0.0.0.0:23790"}, {"127.0.0.1", "127.0.0.1:023790"}, {"127.0.0.1", "[::ffff:127.0.0.1]:23790"}, {"0.0.0.0", "127.0.0.2:23790"},
	} {
		if rejectLoop(t.Context(), &net.TCPAddr{IP: net.ParseIP(c.listen), Port: 23790}, []string{c.endpoint}) == nil {
			t.Errorf("a gateway at %s starts with the endpoint %s", c.listen, c.endpoint)
		}
	}

	// A name that resolves to the gateway only after the start.
	ln := loopbackListener(t)
	const maxDials = 100
	var dials atomic.Int64
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		if dials.Add(1) > maxDials {
			return nil, net.ErrClosed
		}
		return new(net.Dialer).DialContext(ctx, network, ln.Addr().String())
	}
	g := newGateway([]string{"member.invalid:2379"}, time.Hour, dial, zerolog.Nop())
	serveGateway(t, g, ln)

	for range 3 {
		exchange(t, ln.Addr().String(), "x")
	}
	if n := dials.Load(); n > maxDials || !g.endpoints[0].rejected.Load() {
		t.Errorf("the gateway connected to itself %d times", n)
	}
}

// Every endpoint is verified, including one that was down at startup.
func TestGateway_CVE_2020_15136(t *testing.T) {
	t.Parallel()
	member := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer member.Close()
	trusted := &tls.Config{RootCAs: x509.NewCertPool()}
	trusted.RootCAs.AddCert(member.Certificate())
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()

	for name, c := range map[string]struct {
		conf   *tls.Config
		at     net.Addr
		served bool
	}{
		"trusted":     {trusted, member.Listener.Addr(), true},
		"another CA":  {&tls.Config{RootCAs: x509.NewCertPool()}, member.Listener.Addr(), false},
		"without TLS": {trusted, plain.Listener.Addr(), false},
	} {
		var up atomic.Bool
		g := newGateway([]string{c.at.String()}, time.Hour, func(ctx context.Context, network, address string) (net.Conn, error) {
			if !up.Load() {
				return nil, net.ErrClosed
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		}, zerolog.Nop())
		g.tls = c.conf
		if err := g.verifyAll(t.Context()); err != nil {
			t.Errorf("%s: an endpoint that is down prevents the start: %v", name, err)
		}

		up.Store(true)
		ln := loopbackListener(t)
		serveGateway(t, g, ln)
		if response := exchange(t, ln.Addr().String(), "GET / HTTP/1.0\r\n\r\n"); (response != "") != c.served {
			t.Errorf("%s: the client got %q", name, response)
		}
		if err := g.verifyAll(t.Context()); (err == nil) != c.served {
			t.Errorf("%s: verification at startup returned %v", name, err)
		}
	}
}

// A call that loops back to the proxy is rejected.
func TestGRPCProxy_loop(t *testing.T) {
	t.Parallel()
	ln := loopbackListener(t)
	p := newTestProxy(t, ln.Addr().String(), nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = p.run(ctx, ln, nil) })

	_, err := pb.NewKVClient(p.members.ActiveConnection()).Put(ctx, &pb.PutRequest{Key: []byte("k")}, grpc.WaitForReady(true))
	if status.Code(err) != codes.FailedPrecondition || p.calls.Load() != 2 {
		t.Errorf("after %d calls: %v", p.calls.Load(), err)
	}
}
