package api

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// expectClosed fails the test unless the server closes c within 30 seconds.
func expectClosed(t *testing.T, what string, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(30 * time.Second))
	if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s: the server did not close the connection", what)
	}
}

// A client that uses the wrong protocol for a port is disconnected at once, whatever the time
// limits for silent clients are.
func TestListener_wrongProtocols(t *testing.T) {
	const hello = "\x16\x03\x01\x00\xf8\x01\x00\x00\xf4\x03\x03" // the start of a TLS ClientHello
	for name, port := range map[string]struct {
		scheme   string
		only     string // which socket to use, if gRPC and HTTP have separate ones
		speakers []string
	}{
		"plaintext": {"http", "", []string{hello}},
		"TLS":       {"https", "", []string{"GET / HTTP/1.1\r\nHost: x\r\n\r\n", preface, "\x00\x00\x00\x00\x00\x00"}},
		"gRPC only": {"http", "gRPC", []string{hello, "GET / HTTP/1.1\r\nHost: x\r\n\r\n", "POST /v3/kv/put HTTP/1.1\r\n\r\n"}},
		"HTTP only": {"http", "HTTP", []string{hello}},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t, port.scheme, func(o *Options) {
				o.HandshakeTimeout = time.Hour
				o.HeaderTimeout = time.Hour
				if port.only != "" {
					must(t, o.Listeners.Close())
					var err error
					o.Listeners, err = listener.Listen(listener.Config{ClientURLs: parseURLs(t, "http://127.0.0.1:0"), HTTPURLs: parseURLs(t, "http://127.0.0.1:0")})
					must(t, err)
				}
			})
			if f.urls = f.opts.Listeners.ClientURLs(); port.only == "HTTP" {
				f.urls = f.opts.Listeners.HTTPURLs()
			}

			for _, payload := range port.speakers {
				c, err := net.Dial("tcp", f.addr())
				must(t, err)
				_, err = io.WriteString(c, payload+strings.Repeat("\x00", 64))
				must(t, err)
				expectClosed(t, fmt.Sprintf("%.8q", payload), c)
				_ = c.Close()
			}
		})
	}
}

// gRPC with TLS fails on a plaintext port, and gRPC without TLS fails on a port with TLS.
// Neither hangs.
func TestListener_grpcOfTheOtherKind(t *testing.T) {
	for scheme, creds := range map[string]credentials.TransportCredentials{
		"http": credentials.NewTLS(newTestPKI(t).client), "https": insecure.NewCredentials(),
	} {
		t.Run(scheme, func(t *testing.T) {
			f := start(t, scheme, nil)
			if _, err := pb.NewKVClient(f.dialGRPC(t, creds)).Put(testContext(t), &pb.PutRequest{Key: []byte("k")}); err == nil {
				t.Error("the put succeeded")
			}
		})
	}
}

// A client that sends a header byte by byte is disconnected when the timeout for the whole header
// expires, whatever protocol it uses.
func TestListener_slowloris(t *testing.T) {
	t.Parallel()
	f := start(t, "http", func(o *Options) { o.HandshakeTimeout, o.HeaderTimeout = 300*time.Millisecond, 300*time.Millisecond })
	for name, text := range map[string]string{
		"preface": preface, "request line": "GET /" + strings.Repeat("x", 5000),
		"header":     "GET /health HTTP/1.1\r\nHost: x\r\nX: " + strings.Repeat("y", 5000),
		"TLS record": "\x16\x03\x01\x10\x00" + strings.Repeat("x", 5000),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, err := net.Dial("tcp", f.addr())
			must(t, err)
			defer func() { _ = c.Close() }()

			var dripping sync.WaitGroup
			dripping.Go(func() {
				for i := range len(text) {
					if _, err := io.WriteString(c, text[i:i+1]); err != nil {
						return
					}
					time.Sleep(15 * time.Millisecond) // the fault: a byte at a time
				}
			})

			begin := time.Now()
			expectClosed(t, name, c)
			if took := time.Since(begin); took > 20*time.Second {
				t.Errorf("disconnected only after %s", took)
			}

			_ = c.Close()
			dripping.Wait()
		})
	}
}

// A client that announces a body and does not send it is disconnected, whatever the path is.
func TestListener_bodyTimeout(t *testing.T) {
	t.Parallel()
	f := start(t, "http", func(o *Options) { o.BodyTimeout = 200 * time.Millisecond })
	for _, head := range []string{
		"POST /v3/kv/put HTTP/1.1\r\n", "POST /v3/none HTTP/1.1\r\n", "POST /none HTTP/1.1\r\n",
		"OPTIONS /v3/kv/put HTTP/1.1\r\n", "POST /v3/kv/put HTTP/1.1\r\nOrigin: https://evil.example\r\n",
	} {
		c, err := net.Dial("tcp", f.addr())
		must(t, err)
		_, err = io.WriteString(c, head+"Host: localhost\r\nContent-Length: 1000\r\n\r\n{")
		must(t, err)
		expectClosed(t, head, c)
		_ = c.Close()
	}
}

// The server closes a connection that its client has half-closed, even in the middle of a message.
func TestListener_halfOpen(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.HandshakeTimeout, o.HeaderTimeout = time.Hour, time.Hour })
	for _, payload := range []string{"", "PRI", preface, "GET /health HT", "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99\r\n\r\n{"} {
		c, err := net.Dial("tcp", f.addr())
		must(t, err)
		_, err = io.WriteString(c, payload)
		must(t, err)
		must(t, c.(*net.TCPConn).CloseWrite())
		expectClosed(t, payload, c)
		_ = c.Close()
	}
}

// Ten thousand silent connections are ten times as many as the listener examines at once. Clients
// that send something are served meanwhile, and the memory of the silent ones is bounded.
func TestListener_tenThousandSilent(t *testing.T) {
	testkit.SkipUnlessLong(t)
	var lim syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &lim))
	// Both ends of each connection are in this process, and 500 file descriptors are left for other uses.
	n := min(10_000, int(min(lim.Cur, 1<<20)-500)/2)
	testkit.SkipIfShort(t, "the race detector is too slow for ten thousand connections")
	if n < 2000 {
		testkit.SkipHost(t, "the limit of open files leaves %d connections, fewer than the listener looks at at once", n)
	}

	f := start(t, "http", nil)
	before := runtime.NumGoroutine()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	heapBefore := memory.HeapInuse

	silent := make([]net.Conn, 0, n)
	defer func() {
		for _, c := range silent {
			_ = c.Close()
		}
	}()

	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	var flood sync.WaitGroup
	flood.Go(func() {
		for len(silent) < n && ctx.Err() == nil {
			c, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", f.addr())
			if err == nil {
				silent = append(silent, c)
			}
		}
	})

	maxLatency := time.Duration(0)
	for range 4 {
		begin := time.Now()
		resp, err := f.httpClient(t, false).Get(f.urls[0].String() + "/version")
		must(t, err)
		_ = resp.Body.Close()
		maxLatency = max(maxLatency, time.Since(begin))
	}

	flood.Wait()
	runtime.ReadMemStats(&memory)
	t.Logf("%d silent connections: answers took at most %v; %d goroutines more, %d KiB of heap more", len(silent), maxLatency,
		runtime.NumGoroutine()-before, (int64(memory.HeapInuse)-int64(heapBefore))>>10)
	if pending := runtime.NumGoroutine() - before; pending > f.opts.MaxHandshakes+200 {
		t.Errorf("%d goroutines for silent connections", pending)
	}
	if maxLatency > 30*time.Second {
		t.Errorf("a request took %v", maxLatency)
	}
}

// An HTTP connection without requests is closed after the idle timeout.
func TestListener_idleConnectionsEnd(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.IdleTimeout = 100 * time.Millisecond })
	c, err := net.Dial("tcp", f.addr())
	must(t, err)
	defer func() { _ = c.Close() }()

	_, err = io.WriteString(c, "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 14\r\n\r\n{\"key\":\"Zm9v\"}")
	must(t, err)
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	must(t, err)
	if resp.StatusCode != http.StatusOK {
		t.Error(resp.Status)
	}
	expectClosed(t, "idle", c)
}
