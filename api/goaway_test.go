package api

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// renewingTLSConfig returns the TLS settings of a client that gets a new certificate every second, valid for
// at least nine. It presents the newest one on new connections.
func (f *fixture) renewingTLSConfig(t *testing.T) *tls.Config {
	var mu sync.Mutex
	var cert tls.Certificate
	var renewAt time.Time
	config := f.pki.client.Clone()
	config.Certificates = nil
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		mu.Lock()
		defer mu.Unlock()
		if now := time.Now(); !now.Before(renewAt) {
			cert = f.pki.issue(t, "alice", now.Add(10*time.Second)) // expiry times are truncated to seconds
			renewAt = now.Add(time.Second)
		}
		presented := cert
		return &presented, nil
	}
	return config
}

// If a client renews its certificate in time, none of its requests fails when a connection's
// certificate expires, whatever protocol it uses.
func TestGoAway_noRequestFails(t *testing.T) {
	testkit.SkipUnlessLong(t)
	t.Parallel()
	f := start(t, "https", nil)
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
	defer cancel()

	httpPut := func(protocol string, config *tls.Config) func() error {
		config.NextProtos = []string{protocol}
		transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: protocol == protoH2}
		t.Cleanup(transport.CloseIdleConnections)
		return func() error {
			// http.Client does not retry a POST.
			resp, err := (&http.Client{Transport: transport}).Post(f.urls[0].String()+"/v3/kv/put", "application/json", bytes.NewReader([]byte(`{"key":"aw=="}`)))
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
				return fmt.Errorf("status %d, %w", resp.StatusCode, err)
			}
			return nil
		}
	}

	client, err := clientv3.New(clientv3.Config{Endpoints: []string{f.urls[0].String()}, Logger: zap.NewNop(), TLS: f.renewingTLSConfig(t)})
	must(t, err)
	defer client.Close()
	grpcOverHTTP := pb.NewKVClient(f.dialGRPC(t, bothProtocols{f.renewingTLSConfig(t)}))

	var running sync.WaitGroup
	for name, put := range map[string]func() error{
		"etcd's client": func() error { _, err := client.Put(t.Context(), "k", ""); return err },
		"gRPC by HTTP":  func() error { _, err := grpcOverHTTP.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); return err },
		"HTTP/1.1":      httpPut(protoHTTP1, f.renewingTLSConfig(t)),
		"HTTP/2":        httpPut(protoH2, f.renewingTLSConfig(t)),
	} {
		var completed atomic.Int64
		for range 4 {
			running.Go(func() {
				for ctx.Err() == nil {
					if err := put(); err != nil {
						t.Errorf("%s, after %d requests: %v", name, completed.Load(), err)
						return
					}
					completed.Add(1)
					time.Sleep(time.Millisecond) // limits the request rate
				}
			})
		}
	}

	running.Wait()
}

// A watch lasts until the certificate expires.
func TestGoAway_streamsSurvive(t *testing.T) {
	t.Parallel()
	f := start(t, "https", nil)
	expiry := time.Now().Add(4 * time.Second)
	config := f.pki.client.Clone()
	config.Certificates = []tls.Certificate{f.pki.issue(t, "alice", expiry)}

	watch, err := pb.NewWatchClient(f.dialGRPC(t, credentials.NewTLS(config))).Watch(t.Context())
	must(t, err)
	must(t, watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
	for err == nil {
		_, err = watch.Recv()
	}
	if remaining := time.Until(expiry); remaining > time.Second { // expiry times are truncated to seconds
		t.Errorf("the watch closed %v before the certificate expired: %v", remaining, err)
	}
}
