package testcluster

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/testkit/memnet"
)

// The functions in this file use the network in memory if t is from Run, and real sockets otherwise.

// DialFunc opens a connection, like net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// Dialer returns the function with which a test's clients connect. Cuts and slow links do not affect it.
func Dialer(t testing.TB) DialFunc {
	if networkOf(t) == nil {
		return new(net.Dialer).DialContext
	}
	return DialerFrom(t, memnet.Loopback)
}

// DialerFrom is Dialer for connections that come from another loopback address.
func DialerFrom(t testing.TB, source netip.Addr) DialFunc {
	if network := networkOf(t); network != nil {
		return network.NewHost(source).Dial
	}
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: source.AsSlice()}}
	return dialer.DialContext
}

// Dial is like net.Dial for TCP.
func Dial(t testing.TB, addr string) (net.Conn, error) {
	return Dialer(t)(t.Context(), "tcp", addr)
}

// DialTLS is like tls.Dial for TCP.
func DialTLS(t testing.TB, addr string, config *tls.Config) (*tls.Conn, error) {
	raw, err := Dial(t, addr)
	if err != nil {
		return nil, err
	}

	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(addr) // Dial has accepted the address
	}

	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

// Listen opens a TCP port until the end of the test.
func Listen(t testing.TB, addr string) net.Listener {
	t.Helper()
	listen := new(net.ListenConfig).Listen
	if network := networkOf(t); network != nil {
		listen = network.NewHost(memnet.Loopback).Listen
	}

	ln, err := listen(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

// HTTPClient returns a client that opens a connection for each request. config may be nil.
func HTTPClient(t testing.TB, config *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: Dialer(t), TLSClientConfig: config, DisableKeepAlives: true}}
}

// DialOption is Dialer for gRPC.
func DialOption(t testing.TB) grpc.DialOption {
	dial := Dialer(t)
	return grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		return dial(ctx, "tcp", addr)
	})
}

// NewClient is like clientv3.New. The client logs nothing, and is closed at the end of the test.
func NewClient(t testing.TB, cfg clientv3.Config) (*clientv3.Client, error) {
	cfg.Logger = zap.NewNop()
	cfg.DialOptions = append([]grpc.DialOption{DialOption(t)}, cfg.DialOptions...)

	client, err := clientv3.New(cfg)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { client.Close() })
	return client, nil
}
