package api

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/ledger"
)

func TestNew_httpsNeedsCertificate(t *testing.T) {
	ls, err := listener.Listen(listener.Config{ClientURLs: parseURLs(t, "https://127.0.0.1:0")})
	must(t, err)
	defer func() { must(t, ls.Close()) }()
	if _, err := New(Options{Backend: newFakeBackend(), Listeners: ls, Registry: prometheus.NewRegistry()}); err == nil {
		t.Error("an https URL without TLS settings is accepted")
	}
}

func TestServer_clientsWaitUntilReady(t *testing.T) {
	ready := make(chan struct{})
	f := start(t, "http", func(o *Options) { o.Ready = ready })
	if code, _, _ := get(t, http.MethodGet, f.metrics[0].Host, "/livez"); code != http.StatusOK {
		t.Errorf("/livez before ready: %d", code)
	}
	if code, _, _ := get(t, http.MethodGet, f.metrics[0].Host, "/readyz"); code != http.StatusServiceUnavailable {
		t.Errorf("/readyz before ready: %d", code)
	}

	short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	cc := f.dialPlain(t)
	_, err := pb.NewKVClient(cc).Put(short, &pb.PutRequest{Key: []byte("k")}, grpc.WaitForReady(true))
	wantStatus(t, "put before ready", err, codes.DeadlineExceeded, "")
	if f.log.Has("ready to serve client requests") {
		t.Error("the server logged that it is ready too early")
	}

	close(ready)
	_, err = pb.NewKVClient(cc).Put(testContext(t), &pb.PutRequest{Key: []byte("k")}, grpc.WaitForReady(true))
	must(t, err)
	testkit.Until(t, "the log messages about readiness", func() bool {
		return f.log.Has("ready to serve client requests", f.addr()) && f.log.Has("serving client traffic insecurely", f.addr())
	})
}

func TestServer_closeWithoutServe(t *testing.T) {
	ls, err := listener.Listen(listener.Config{ClientURLs: parseURLs(t, "http://"+testkit.Addr(t))})
	must(t, err)
	s, err := New(Options{Backend: newFakeBackend(), Listeners: ls, Registry: prometheus.NewRegistry()})
	must(t, err)
	must(t, s.Close())
	must(t, s.Close())
	must(t, s.Serve()) // returns at once

	reopened, err := listener.Listen(listener.Config{ClientURLs: ls.ClientURLs()})
	if err != nil {
		t.Fatalf("Close did not release the address: %v", err)
	}
	must(t, reopened.Close())
}

// blockPuts makes puts wait until release is closed or their context is done.
func (b *fakeBackend) blockPuts(release <-chan struct{}) (started chan struct{}) {
	started = make(chan struct{}, 1)
	f := func(ctx context.Context, _ *pb.PutRequest) error {
		started <- struct{}{}
		select {
		case <-release:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	b.onPut.Store(&f)
	return started
}

func TestClose_drainsRunningCalls(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.StopTimeout = time.Minute })
	release := make(chan struct{})
	started := f.backend.blockPuts(release)
	cc := f.dialPlain(t)

	result := make(chan error, 1)
	go func() {
		_, err := pb.NewKVClient(cc).Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
		result <- err
	}()
	<-started

	closed := make(chan error, 1)
	go func() { closed <- f.Close() }()
	testkit.Until(t, "the address to be released", func() bool {
		ln, err := net.Listen("tcp", f.addr())
		if err == nil {
			_ = ln.Close()
		}
		return err == nil
	})

	close(release)
	must(t, <-result)
	must(t, <-closed)
}

func TestClose_cutsOffAfterStopTimeout(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.StopTimeout = 50 * time.Millisecond })
	started := f.backend.blockPuts(nil)
	cc := f.dialPlain(t)
	result := make(chan error, 1)
	go func() {
		_, err := pb.NewKVClient(cc).Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
		result <- err
	}()
	<-started

	must(t, f.Close())
	if err := <-result; err == nil {
		t.Error("a blocked put succeeded")
	}
}

func TestClose_withConnectionsInEveryState(t *testing.T) {
	t.Parallel()
	f := start(t, "http https", func(o *Options) { o.HandshakeTimeout = time.Minute })
	dial := func(firstBytes string) net.Conn {
		c, err := net.Dial("tcp", f.addr())
		must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		_, err = c.Write([]byte(firstBytes))
		must(t, err)
		return c
	}

	dial("")
	dial(preface[:5])
	dial("\x16\x03\x01") // the start of a TLS record
	dial("GET /ver")
	keepAlive := dial("GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
	_, err := http.ReadResponse(bufio.NewReader(keepAlive), nil)
	must(t, err)
	f.putAndGet(t, f.urls[0])
	f.putAndGet(t, f.urls[1])

	begin := time.Now()
	must(t, f.Close())
	if took := time.Since(begin); took > 30*time.Second {
		t.Errorf("Close took %s", took)
	}
}

// fakeIssuer answers every request for a certificate.
type fakeIssuer struct {
	conclavepb.UnimplementedPKIServer
}

func (fakeIssuer) RemainingAccess() ([]string, bool) { return nil, false }

func (fakeIssuer) Issue(context.Context, ledger.Caller, *conclavepb.IssueRequest) (*conclavepb.IssueResponse, error) {
	return &conclavepb.IssueResponse{}, nil
}

func TestServer_certificatesNotOverPlaintext(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.Certificates = fakeIssuer{} })
	_, err := conclavepb.NewPKIClient(f.dialPlain(t)).Issue(testContext(t), &conclavepb.IssueRequest{})
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("a certificate over plaintext: %v", err)
	}
}
