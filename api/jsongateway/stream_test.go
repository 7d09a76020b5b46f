package jsongateway

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/testkit"
)

const maxMessage = 512 << 10

// echo responds to each watch request with its ID, until the stream is closed. With flood set, it
// repeats the first response forever.
type echo struct {
	pb.UnimplementedWatchServer
	flood      bool
	finalDelay time.Duration // if set, one more response is sent this long after the last request
	ended      chan error
}

// awaitEnd waits until the stream's handler has returned.
func (e *echo) awaitEnd(t *testing.T) {
	t.Helper()
	select {
	case <-e.ended:
	case <-time.After(30 * time.Second):
		t.Error("the stream is still running after its client is gone")
	}
}

// Watch implements the service.
func (e *echo) Watch(s pb.Watch_WatchServer) (err error) {
	defer func() { e.ended <- err }()
	for {
		r, err := s.Recv()
		if err != nil {
			if errors.Is(err, io.EOF) {
				if e.finalDelay > 0 {
					time.Sleep(e.finalDelay) // simulates a slow server
					_ = s.Send(&pb.WatchResponse{WatchId: 99, Created: true})
				}
				<-s.Context().Done() // a watch stays open after the last request
				return s.Context().Err()
			}
			return err
		}

		resp := &pb.WatchResponse{WatchId: r.GetCreateRequest().GetWatchId(), Created: true}
		if e.flood {
			resp.CancelReason = strings.Repeat("x", 1<<20)
		}
		for first := true; first || e.flood; first = false {
			if err := s.Send(resp); err != nil {
				return err
			}
		}
	}
}

// startEcho runs a gateway with streams in both directions behind an HTTP server. It returns a
// client and the URL of /v3/watch.
func startEcho(t *testing.T, e *echo, h2 bool, o Options) (*http.Client, string) {
	t.Helper()
	e.ended = make(chan error, 1)
	register := func(s *grpc.Server) { pb.RegisterWatchServer(s, e) }
	c, url := startGateway(t, register, h2, o, admissionOptions())
	return c, url + "/v3/watch"
}

// startGateway runs a gateway behind an HTTP server. It returns a client and the server's URL.
func startGateway(t *testing.T, register func(*grpc.Server), h2 bool, o Options, a admission.Options) (*http.Client, string) {
	t.Helper()
	goroutinesBefore := runtime.NumGoroutine()

	grpcListener := bufconn.Listen(32 << 10)
	creds := &gatewayCredentials{TransportCredentials: insecure.NewCredentials()}
	o.Connect = func(ctx context.Context, info credentials.AuthInfo) (net.Conn, error) {
		creds.info.Store(&info)
		return grpcListener.DialContext(ctx)
	}
	o.MaxHeaderBytes = 1 << 20
	o.MaxMessageBytes = maxMessage
	g, err := New(o)
	testkit.Must(t, err)

	server := grpc.NewServer(grpc.Creds(creds), grpc.StreamInterceptor(InterceptStream))
	register(server)
	served := make(chan error, 1)
	go func() { served <- server.Serve(grpcListener) }()

	httpServer := httptest.NewUnstartedServer(admission.New(a).Handler(g))
	httpServer.Config.HTTP2 = &http.HTTP2Config{}
	httpServer.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context { return ctx }
	admission.ConfigureHTTP(httpServer.Config)
	httpServer.EnableHTTP2 = h2
	var panicked panicLog
	httpServer.Config.ErrorLog = log.New(&panicked, "", 0)
	if h2 {
		httpServer.StartTLS()
	} else {
		httpServer.Start()
	}

	c := httpServer.Client()
	t.Cleanup(func() {
		c.CloseIdleConnections()
		httpServer.CloseClientConnections()
		httpServer.Close()
		g.Close()
		server.Stop()
		<-served
		testkit.Until(t, "the goroutines to exit", func() bool { return runtime.NumGoroutine() <= goroutinesBefore })
		testkit.Until(t, "all memory to be released", func() bool { return a.Memory.Usage().Held == [budget.Kinds]int64{} })
		if panicked.Load() {
			t.Error("net/http logged a panic while serving a connection")
		}
	})
	return c, httpServer.URL
}

// gatewayCredentials report the gateway as the peer of every connection.
type gatewayCredentials struct {
	credentials.TransportCredentials
	info atomic.Pointer[credentials.AuthInfo]
}

func (g *gatewayCredentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c, *g.info.Load(), nil
}

// panicLog records whether net/http has logged a panic.
type panicLog struct{ atomic.Bool }

func (l *panicLog) Write(p []byte) (int, error) {
	l.CompareAndSwap(false, bytes.Contains(p, []byte("panic")))
	return len(p), nil
}

// eachHTTP runs f over HTTP/1.1 and over HTTP/2.
func eachHTTP(t *testing.T, f func(t *testing.T, h2 bool)) {
	for _, h2 := range []bool{false, true} {
		t.Run(fmt.Sprintf("HTTP/2 %v", h2), func(t *testing.T) { f(t, h2) })
	}
}

// A stream may outlast the timeouts for reading a message and for writing a response. Both sides may
// pause, even over HTTP/1.1. The stream is canceled when its client disconnects.
func TestGateway_streamLasts(t *testing.T) {
	const pause = 250 * time.Millisecond // longer than the limits, which must not end the stream
	limits := Options{BodyTimeout: 30 * time.Millisecond, ResponseTimeout: 30 * time.Millisecond}
	eachHTTP(t, func(t *testing.T, h2 bool) {
		e := &echo{finalDelay: pause}
		c, url := startEcho(t, e, h2, limits)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		bodyReader, body := io.Pipe()
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bodyReader)
		testkit.Must(t, err)

		writeErr := make(chan error, 1)
		go func() {
			for id := 1; id < 4; id++ {
				if _, err := fmt.Fprintf(body, `{"create_request":`+"\n"+`{"watch_id":"%d"}}`, id); err != nil {
					writeErr <- err
					return
				}
				time.Sleep(pause) // the client's pace
			}
			writeErr <- body.Close()
		}()

		resp, err := c.Do(req)
		testkit.Must(t, err)
		defer func() { _ = resp.Body.Close() }()
		lines := bufio.NewReader(resp.Body)
		for _, id := range []int{1, 2, 3, 99} {
			line, err := lines.ReadString('\n')
			if want := fmt.Sprintf(`{"result":{"watch_id":"%d","created":true}}`, id) + "\n"; err != nil || line != want {
				t.Fatalf("got %q, %v, want %q", line, err, want)
			}
		}

		testkit.Must(t, <-writeErr)
		cancel()
		e.awaitEnd(t)
	})
}

// Each message of a stream has its own limits.
func TestGateway_streamMessageTooLarge(t *testing.T) {
	eachHTTP(t, func(t *testing.T, h2 bool) {
		e := &echo{}
		c, url := startEcho(t, e, h2, Options{BodyTimeout: time.Minute, ResponseTimeout: time.Minute})
		padding := strings.Repeat(" ", int(maxJSON(maxMessage))/2)
		fits := `{"create_request":` + padding + `{"watch_id":1}}`
		tooLarge := `{"create_request":` + padding + padding + padding + `{"watch_id":2}}`

		bodyReader, body := io.Pipe()
		defer func() { _ = body.Close() }()
		writeErr := make(chan error, 1)
		write := func(s string) {
			go func() {
				_, err := io.WriteString(body, s)
				writeErr <- err
			}()
		}

		write(fits + fits + fits)
		resp, err := c.Post(url, "", bodyReader)
		testkit.Must(t, err)
		defer func() { _ = resp.Body.Close() }()
		lines := bufio.NewScanner(resp.Body)
		for range 3 {
			if !lines.Scan() || lines.Text() != `{"result":{"watch_id":"1","created":true}}` {
				t.Fatalf("%q, %v", lines.Text(), lines.Err())
			}
		}
		testkit.Must(t, <-writeErr)

		write(tooLarge) // not earlier, because it aborts the call and drops unsent responses
		<-writeErr
		testkit.Must(t, body.Close())
		e.awaitEnd(t)
		if !lines.Scan() || !strings.HasPrefix(lines.Text(), `{"error":{"code":8,"message":"received message larger than max`) {
			t.Errorf("%q, %v", lines.Text(), lines.Err())
		}
	})
}

// A client that does not read its response is disconnected, and its call is canceled.
func TestGateway_stalledReaders(t *testing.T) {
	eachHTTP(t, func(t *testing.T, h2 bool) {
		e := &echo{flood: true}
		c, url := startEcho(t, e, h2, Options{BodyTimeout: time.Minute, ResponseTimeout: 200 * time.Millisecond})
		resp, err := c.Post(url, "", strings.NewReader(`{"create_request":{}}`))
		testkit.Must(t, err)
		defer func() { _ = resp.Body.Close() }()
		e.awaitEnd(t)
	})
}

// connResponse is a response whose body and write deadline are those of a connection.
type connResponse struct{ net.Conn }

func (connResponse) Header() http.Header { return http.Header{} }
func (connResponse) WriteHeader(int)     {}

// A slow client gets the complete response, as long as it keeps reading.
func TestPacedWriter_slowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 8 << 20
		client, server := net.Pipe()
		defer func() { _ = client.Close() }()

		done := make(chan error, 1)
		go func() {
			defer func() { _ = server.Close() }()
			w := connResponse{server}
			p := &pacedWriter{ResponseWriter: w, control: http.NewResponseController(w), timeout: 400 * time.Millisecond}
			n, err := p.Write(bytes.Repeat([]byte{'x'}, size))
			if n != size && err == nil {
				err = io.ErrShortWrite
			}
			done <- err
		}()

		got := 0
		piece := make([]byte, 512<<10)
		var err error
		for err == nil {
			var n int
			n, err = io.ReadFull(client, piece)
			got += n
			time.Sleep(100 * time.Millisecond) // in total, much longer than the timeout for one write
		}

		if got != size {
			t.Errorf("read %d bytes: %v", got, err)
		}
		testkit.Must(t, <-done)
	})
}
