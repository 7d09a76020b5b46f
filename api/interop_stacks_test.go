//go:build interop

package api

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// cCoreClient uses gRPC's C core, as the libraries for Python, C++, Ruby and PHP do. It encodes its
// messages by hand, and so needs no generated code.
const cCoreClient = `
import grpc, queue, sys
address, certificates = sys.argv[1:]
def connect():
    if not certificates:
        return grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)])
    ca, key, cert = (open(certificates + "/" + name, "rb").read() for name in ("ca.pem", "key.pem", "cert.pem"))
    return grpc.secure_channel(address, grpc.ssl_channel_credentials(ca, key, cert), [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)])
def field(number, value):
    size, head = len(value), bytes([number << 3 | 2])
    while size > 127:
        size, head = size >> 7, head + bytes([size & 127 | 128])
    return head + bytes([size]) + value
def code(call):
    try:
        call()
    except grpc.RpcError as e:
        return e.code().name
    return "OK"
channel = connect()
put, get = (channel.unary_unary("/etcdserverpb.KV/" + name) for name in ("Put", "Range"))
calls = [get.future(field(1, b"k"), timeout=60, wait_for_ready=True) for _ in range(200)]
print("burst", {code(call.result) for call in calls})
value = b"value" * 200000
for compression in grpc.Compression.NoCompression, grpc.Compression.Gzip:
    key = field(1, compression.name.encode())
    put(key + field(2, value), timeout=60, compression=compression)
    print(compression.name, value in get(key, timeout=60, compression=compression))
print("bomb", code(lambda: put(field(1, b"k") + field(2, bytes(8 << 20)), timeout=60, compression=grpc.Compression.Gzip)))
print("unknown", code(lambda: channel.unary_unary("/etcdserverpb.KV/None")(b"", timeout=60)))
for timeout in 60, 0.2:
    requests = queue.Queue()
    requests.put(field(1, field(1, b"k")))
    watch = channel.stream_stream("/etcdserverpb.Watch/Watch")(iter(requests.get, None), timeout=timeout)
    if timeout == 60:
        print("created", next(watch).endswith(b"\x18\x01"))
        watch.cancel()
    print("watch", code(lambda: list(watch)))
    requests.put(None)
print("afterwards", code(lambda: get(field(1, b"k"), timeout=60)))
`

func TestCCore_calls(t *testing.T) {
	const want = "burst {'OK'}\nNoCompression True\nGzip True\nbomb RESOURCE_EXHAUSTED\nunknown UNIMPLEMENTED\n" +
		"created True\nwatch CANCELLED\nwatch DEADLINE_EXCEEDED\nafterwards OK\n" //nolint:misspell // gRPC's name
	forEachServer(t, func(t *testing.T, choose func(*Options)) {
		f := start(t, "http https", func(o *Options) { choose(o); o.MaxStreams = 4 })
		for _, certificates := range []string{"", f.pki.dir} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			var stderr bytes.Buffer
			python := exec.CommandContext(ctx, "/usr/bin/python3", "-c", cCoreClient, f.addr(), certificates)
			python.Stderr = &stderr
			if out, err := python.Output(); err != nil || string(out) != want {
				t.Errorf("TLS %t (Debian: python3-grpcio): %v\n%s%s", certificates != "", err, out, &stderr)
			}
			cancel()
		}
	})
}

const haproxyConfig = `
global
  nbthread 1
  maxconn 100
defaults
  mode http
  timeout connect 1m
  timeout client 1m
  timeout server 1m
  http-reuse always
listen members
  bind %s proto h2
  bind %s
  server member %s ssl alpn h2 verify required ca-file %[4]s/ca.pem crt %[4]s/client.pem
`

// HAProxy sends the requests of all its clients on the same connections.
func TestHAProxy_sharesConnections(t *testing.T) {
	f := start(t, "https", func(o *Options) { o.GRPCServer = false })
	grpcAddr := testkit.Addr(t)
	httpAddr := testkit.Addr(t)
	dir := f.pki.dir

	var pair []byte
	for _, name := range []string{"cert.pem", "key.pem"} {
		b, err := os.ReadFile(filepath.Join(dir, name))
		must(t, err)
		pair = append(pair, b...)
	}
	config := filepath.Join(dir, "haproxy.cfg")
	must(t, os.WriteFile(filepath.Join(dir, "client.pem"), pair, 0o600))
	must(t, os.WriteFile(config, fmt.Appendf(nil, haproxyConfig, grpcAddr, httpAddr, f.addr(), dir), 0o600))

	proxy := exec.CommandContext(t.Context(), "/usr/sbin/haproxy", "-db", "-f", config)
	proxy.Stderr = t.Output()
	if err := proxy.Start(); err != nil {
		t.Fatalf("%v (Debian: haproxy)", err)
	}
	t.Cleanup(func() { _ = proxy.Wait() })
	testkit.Until(t, "HAProxy", func() bool {
		c, err := net.Dial("tcp", httpAddr)
		return err == nil && c.Close() == nil
	})

	conn, err := grpc.NewClient(grpcAddr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	must(t, err)
	defer func() { _ = conn.Close() }()
	watch, err := pb.NewWatchClient(conn).Watch(testContext(t), grpc.WaitForReady(true))
	must(t, err)

	web := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, httpAddr)
	}}}
	defer web.CloseIdleConnections()
	f.urls[0].Scheme = "http"

	for range 3 {
		_, err := pb.NewKVClient(conn).Put(testContext(t), &pb.PutRequest{Key: []byte("k"), Value: []byte("v")})
		must(t, err)
		// Each row has a path, a request body and a substring of the expected response.
		for _, r := range [][3]string{{"/health", "", `"true"`}, {"/v3/kv/range", `{"key":"aw=="}`, `"dg=="`}} {
			if code, _, answer := f.request(t, web, r[0], r[1]); code != http.StatusOK || !strings.Contains(answer, r[2]) {
				t.Errorf("%s: %d %s", r[0], code, answer)
			}
		}

		must(t, watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("w")}}}))
		if got, err := watch.Recv(); !got.GetCreated() {
			t.Errorf("watch: %v, %v", got, err)
		}
	}
}
