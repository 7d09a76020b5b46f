package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// forEachServer runs a test with each value of --client-server.
func forEachServer(t *testing.T, test func(t *testing.T, choose func(*Options))) {
	t.Helper()
	for name, useGRPCGo := range map[string]bool{"own": false, "grpc": true} {
		t.Run(name, func(t *testing.T) { test(t, func(o *Options) { o.GRPCServer = useGRPCGo }) })
	}
}

// rangeOverHTTP makes a gRPC call with an HTTP client, as a reverse proxy does.
func rangeOverHTTP(t *testing.T, c *http.Client, base string) {
	t.Helper()
	// The body is one gRPC message: a RangeRequest for the key "k".
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, base+pb.KV_Range_FullMethodName, strings.NewReader("\x00\x00\x00\x00\x03\n\x01k"))
	must(t, err)
	req.Header.Set("Content-Type", "application/grpc")
	resp, err := c.Do(req)
	must(t, err)
	defer func() { _ = resp.Body.Close() }()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.Trailer.Get("Grpc-Status") != "0" {
		t.Fatalf("gRPC call: %v, %v, %v", err, resp.Header, resp.Trailer)
	}
}

// After a gRPC call, HTTP requests on the same connection get the responses of net/http's server.
func TestSharedConnection(t *testing.T) {
	t.Parallel()
	large := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte("x"), 1400<<10))
	for _, scheme := range []string{"http", "https"} {
		f := start(t, scheme, func(o *Options) { o.GRPCServer, o.HandshakeTimeout = false, 10*time.Minute })
		base, shared, plain := scheme+"://"+f.addr(), f.http2OnlyClient(t), f.http2OnlyClient(t)
		rangeOverHTTP(t, shared, base)

		for _, r := range []struct{ method, path, body, header string }{
			{"GET", "/health?serializable=true", "", ""}, {"GET", "/version", "", ""}, {"HEAD", "/livez", "", ""}, {"GET", "/nothing", "", ""},
			{"OPTIONS", "/v3/kv/range", "", ""}, {"POST", "/v3/kv/range", "{", ""}, {"POST", "/v3/kv/range", `{"key":"aw=="}`, "Origin: https://other.example"},
			{"POST", "/v3/kv/range", `{"key":"aw=="}`, "Expect: 100-continue"}, {"POST", "/v3/kv/range", `{"key":"aw=="}`, "Te: trailers"},
			{"POST", "/v3/kv/range", `{"key":"aw=="}`, "Grpc-Timeout: bad"}, {"POST", "/v3/kv/range", `{"key":"` + large + `"}` + strings.Repeat(" ", 1<<20), ""},
		} {
			var got [2]string
			for i, c := range []*http.Client{shared, plain} {
				req, err := http.NewRequestWithContext(t.Context(), r.method, base+r.path, strings.NewReader(r.body))
				must(t, err)
				if name, value, ok := strings.Cut(r.header, ": "); ok {
					req.Header.Set(name, value)
				}

				resp, err := c.Do(req)
				must(t, err)
				body, err := io.ReadAll(resp.Body)
				must(t, err)
				must(t, resp.Body.Close())

				resp.Header.Del("Date")
				resp.Header.Del("Content-Length") // HTTP/2 does not need it
				got[i] = fmt.Sprintf("%d %v %.200s %v", resp.StatusCode, resp.Header, body, resp.Trailer)
			}
			if got[0] != got[1] {
				t.Errorf("%s %s %s %s:\n got %s\nwant %s", scheme, r.method, r.path, r.header, got[0], got[1])
			}
		}

		f.request(t, shared, "/v3/kv/put", `{"key":"bA==","value":"`+large+`"}`)
		if _, _, answer := f.request(t, shared, "/v3/kv/range", `{"key":"bA=="}`); !strings.Contains(answer, large) {
			t.Errorf("%s: a large value was read back as %.100s", scheme, answer)
		}

		ctx, cancel := context.WithCancel(t.Context())
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, base+"/v3/watch", strings.NewReader(`{"create_request":{"key":"aw=="}}`))
		must(t, err)
		resp, err := shared.Do(req)
		must(t, err)
		if line, err := bufio.NewReader(resp.Body).ReadString('\n'); !strings.Contains(line, `"created":true`) {
			t.Errorf("%s: a watch began with %q, %v", scheme, line, err)
		}

		rangeOverHTTP(t, shared, base)
		cancel()
		_ = resp.Body.Close()
	}
}

// The body timeout also applies on a shared connection.
func TestSharedConnection_bodyTimeout(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.GRPCServer, o.BodyTimeout = false, 50*time.Millisecond })
	c := f.http2OnlyClient(t)
	rangeOverHTTP(t, c, "http://"+f.addr())
	body, idleWriter := io.Pipe()
	defer func() { _ = idleWriter.Close() }()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+f.addr()+"/v3/kv/range", body)
	must(t, err)
	resp, err := c.Do(req)
	must(t, err)
	if _ = resp.Body.Close(); resp.StatusCode/100 != 4 {
		t.Errorf("got %s", resp.Status)
	}
}

func TestGzip(t *testing.T) {
	forEachServer(t, func(t *testing.T, choose func(*Options)) {
		f := start(t, "https", choose)
		for _, creds := range []credentials.TransportCredentials{credentials.NewTLS(f.pki.client), bothProtocols{f.pki.client}} {
			kv := pb.NewKVClient(f.dialGRPC(t, creds))
			gzip := grpc.UseCompressor("gzip")
			value := bytes.Repeat([]byte("value"), 100_000)
			_, err := kv.Put(testContext(t), &pb.PutRequest{Key: []byte("k"), Value: value}, gzip)
			must(t, err)
			if got, err := kv.Range(testContext(t), &pb.RangeRequest{Key: []byte("k")}, gzip); err != nil || !bytes.Equal(got.Kvs[0].Value, value) {
				t.Errorf("the value was not read back: %v", err)
			}
			_, err = kv.Put(testContext(t), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 4<<20)}, gzip)
			wantStatus(t, "a small request that decompresses beyond the limit", err, codes.ResourceExhausted, "after decompression larger than max")
		}
	})
}

// Clients start their waiting calls on the first SETTINGS frame.
func TestFirstSettings_haveTheStreamLimit(t *testing.T) {
	forEachServer(t, func(t *testing.T, choose func(*Options)) {
		_, h := framer(t, start(t, "http", func(o *Options) { choose(o); o.MaxStreams = 16 }))
		frame, err := h.ReadFrame()
		must(t, err)
		if n, _ := frame.(*http2.SettingsFrame).Value(http2.SettingMaxConcurrentStreams); n != 16 {
			t.Errorf("the limit is %d", n)
		}
	})
}

func TestCloseLog_namesTheReason(t *testing.T) {
	t.Parallel()
	const message = "closed a client connection"
	forEachServer(t, func(t *testing.T, choose func(*Options)) {
		f := start(t, "http", choose)
		wellBehaved, h := framer(t, f)
		must(t, h.WritePing(false, [8]byte{}))
		for acked := false; !acked; {
			frame, err := h.ReadFrame()
			must(t, err)
			_, acked = frame.(*http2.PingFrame)
		}
		must(t, wellBehaved.Close())

		pinging, h := framer(t, f)
		for range 4 {
			must(t, h.WritePing(false, [8]byte{}))
		}
		testkit.Until(t, "a line about pings", func() bool { return f.log.Has(message, pinging.LocalAddr().String(), "pings", "ENHANCE_YOUR_CALM") })

		broken, h := framer(t, f)
		must(t, h.WritePing(false, [8]byte{}))
		must(t, h.WriteRawFrame(http2.FrameData, 0, 0, nil)) // DATA on stream 0 is a protocol error
		testkit.Until(t, "a line about a frame", func() bool { return f.log.Has(message, broken.LocalAddr().String(), `"warn"`) })

		if f.log.Has(message, wellBehaved.LocalAddr().String()) {
			t.Error("a connection that its client closed was logged")
		}
	})
}
