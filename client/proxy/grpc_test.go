package proxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func newTestProxy(t *testing.T, endpoint string, tlsConfig *tls.Config) *grpcProxy {
	t.Helper()
	p, err := newGRPCProxy(GRPCOptions{
		Options: Options{Cluster: client.Options{Endpoints: []string{endpoint}, TLS: clientv3.SecureConfig{InsecureTransport: true}}, Log: zerolog.Nop()},
		TLS:     tlsConfig, MaxRequestBytes: 1536 << 10, MaxConcurrentStreams: math.MaxUint32,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.members.Close() })
	return p
}

// readOnlyMember responds to every read with a count of 7.
type readOnlyMember struct{ pb.UnimplementedKVServer }

func (readOnlyMember) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Header: &pb.ResponseHeader{}, Count: 7}, nil
}

// serveReadOnlyMember returns the address of a member that serves reads and /metrics.
func serveReadOnlyMember(t *testing.T) string {
	t.Helper()
	grpcServer := grpc.NewServer()
	pb.RegisterKVServer(grpcServer, readOnlyMember{})
	member := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/metrics" {
			fmt.Fprint(w, "etcd_server_has_leader 1\n")
			return
		}
		grpcServer.ServeHTTP(w, r)
	}))

	member.Config.Protocols = new(http.Protocols)
	member.Config.Protocols.SetHTTP1(true)
	member.Config.Protocols.SetUnencryptedHTTP2(true)
	member.Start()
	t.Cleanup(member.Close)
	return member.Listener.Addr().String()
}

// The listen address serves gRPC and the HTTP endpoints, whichever protocols a client offers.
func TestGRPCProxy_httpOnListenAddress(t *testing.T) {
	t.Parallel()
	member := serveReadOnlyMember(t)
	sample := httptest.NewTLSServer(nil) // for its certificate
	sample.Close()
	roots := sample.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs

	for scheme, tlsConfig := range map[string]*tls.Config{
		"http": nil, "https": {Certificates: sample.TLS.Certificates, NextProtos: []string{"h2", "http/1.1"}},
	} {
		ln := loopbackListener(t)
		p := newTestProxy(t, member, tlsConfig)
		ctx, stop := context.WithCancel(t.Context())
		stopped := make(chan error, 1)
		go func() { stopped <- p.run(ctx, ln, nil) }()

		// This connection never sends anything. It must not delay the shutdown below.
		silentConn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = silentConn.Close() })

		// Like curl --http2-prior-knowledge, or a load balancer that offers only h2.
		onlyH2 := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, Protocols: new(http.Protocols)}
		onlyH2.Protocols.SetHTTP2(true)
		onlyH2.Protocols.SetUnencryptedHTTP2(true)
		wantProxyRoutes(t, &http.Client{Transport: onlyH2}, scheme+"://"+ln.Addr().String())
		onlyH2.CloseIdleConnections()

		for _, h2 := range []bool{false, true} {
			transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: h2}
			wantProxyRoutes(t, &http.Client{Transport: transport}, scheme+"://"+ln.Addr().String())
			transport.CloseIdleConnections()

			creds := insecure.NewCredentials()
			if tlsConfig != nil {
				// The gRPC client offers both protocols, or with h2 set only its default, HTTP/2.
				creds = credentials.NewTLS(&tls.Config{RootCAs: roots, NextProtos: map[bool][]string{false: {"h2", "http/1.1"}}[h2]})
			}
			conn, err := grpc.NewClient(ln.Addr().String(), grpc.WithTransportCredentials(creds))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("k")}); got.GetCount() != 7 {
				t.Errorf("%s, only HTTP/2 %t: %v, %v", scheme, h2, got, err)
			}
			_ = conn.Close()
		}

		stop()
		select {
		case err := <-stopped:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(time.Minute):
			t.Fatal("a silent connection delays the shutdown")
		}
	}
}

func wantProxyRoutes(t *testing.T, client *http.Client, base string) {
	t.Helper()
	for path, want := range map[string]string{
		"/health": `"health":"true"`, "/proxy/health": `"health":"true"`,
		"/metrics": "etcd_server_has_leader 1", "/proxy/metrics": "conclave_proxy_calls_total",
	} {
		resp, err := client.Get(base + path)
		if err != nil {
			t.Error(err)
			continue
		}
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK || !strings.Contains(string(body), want) {
			t.Errorf("%s%s over %s: %s %q, %v", base, path, resp.Proto, resp.Status, body, err)
		}
	}
}

// The proxy accepts compressed requests, and limits their size after decompression.
func TestGRPCProxy_gzip(t *testing.T) {
	t.Parallel()
	ln := loopbackListener(t)
	p := newTestProxy(t, serveReadOnlyMember(t), nil)
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error, 1)
	go func() { stopped <- p.run(ctx, ln, nil) }()
	defer func() { stop(); <-stopped }()

	conn, err := grpc.NewClient(ln.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.UseCompressor("gzip")))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()

	if got, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("k")}); got.GetCount() != 7 {
		t.Errorf("a compressed request: %v, %v", got, err)
	}

	_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: make([]byte, 4<<20)})
	if !strings.Contains(status.Convert(err).Message(), "after decompression larger than max") {
		t.Errorf("a request that decompresses beyond the limit: %v", err)
	}
}

func TestGRPCProxy_closesRevokedConnections(t *testing.T) {
	t.Parallel()
	sample := httptest.NewTLSServer(nil) // for its certificate
	sample.Close()
	p := newTestProxy(t, serveReadOnlyMember(t), &tls.Config{Certificates: sample.TLS.Certificates, ClientAuth: tls.RequireAnyClientCert, NextProtos: []string{"http/1.1"}})
	p.Revoked = func([]*x509.Certificate) error { return errors.New("revoked") }

	ln := loopbackListener(t)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = p.run(ctx, ln, nil) })
	defer running.Wait()
	defer stop()

	roots := sample.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	conn, err := tls.Dial("tcp", ln.Addr().String(), &tls.Config{RootCAs: roots, Certificates: sample.TLS.Certificates, NextProtos: []string{"http/1.1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	fmt.Fprint(conn, "GET /none HTTP/1.1\r\nHost: proxy\r\n\r\n")
	_ = conn.SetReadDeadline(time.Now().Add(time.Minute)) // the idle timeout is two minutes
	if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection is still open")
	}
}

// A member sees only the proxy's certificate. The proxy marks anonymous clients, so that the member
// issues no certificates to them after an adoption.
func TestGRPCProxy_reportsAnonymousClients(t *testing.T) {
	t.Parallel()
	member := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		return fmt.Errorf("anonymous: %v", metadata.ValueFromIncomingContext(in.Context(), listener.AnonymousKey))
	}))
	memberListener := loopbackListener(t)
	proxyListener := loopbackListener(t)
	p := newTestProxy(t, memberListener.Addr().String(), nil)

	var servers sync.WaitGroup
	t.Cleanup(servers.Wait)
	servers.Go(func() { _ = member.Serve(memberListener) })
	defer member.Stop()
	servers.Go(func() { _ = p.run(t.Context(), proxyListener, nil) })

	conn, err := grpc.NewClient(proxyListener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	_, err = conclavepb.NewPKIClient(conn).Issue(t.Context(), new(conclavepb.IssueRequest))
	if status.Convert(err).Message() != "anonymous: [true]" {
		t.Error(err)
	}
}
