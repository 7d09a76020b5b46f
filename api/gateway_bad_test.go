package api

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// A client that starts a request body and then stalls, or sends it byte by byte, gets a timeout
// response and is disconnected.
func TestGateway_slowBodies(t *testing.T) {
	t.Parallel()
	f := start(t, "http", func(o *Options) { o.BodyTimeout = 100 * time.Millisecond })
	for name, interval := range map[string]time.Duration{"nothing": time.Hour, "byte by byte": 20 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			c, err := net.Dial("tcp", f.addr())
			must(t, err)
			defer func() { _ = c.Close() }()
			_, err = io.WriteString(c, "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\n{\"key\":\"Zm9v")
			must(t, err)

			writerDone := make(chan struct{})
			var dripping bool
			if interval < time.Hour {
				dripping = true
				go func() {
					defer close(writerDone)
					for {
						if _, err := c.Write([]byte("A")); err != nil {
							return
						}
						time.Sleep(interval) // the fault: a byte at a time
					}
				}()
			}

			must(t, c.SetReadDeadline(time.Now().Add(30*time.Second)))
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			must(t, err)
			out, _ := io.ReadAll(resp.Body)
			if resp.StatusCode != http.StatusRequestTimeout || !strings.Contains(string(out), `{"code":4,"message":"the body of the request did not come in time"}`) {
				t.Errorf("%s %s", resp.Status, out)
			}
			if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Error("the server did not close the connection")
			}

			_ = c.Close()
			if dripping {
				<-writerDone
			}
		})
	}

	if f.backend.revision() != 1 {
		t.Error("an incomplete request changed the store")
	}
}

// A client that pipelines malformed requests, or disconnects in the middle of one, leaks no
// goroutines. The fixture checks for leaks.
func TestGateway_pipelinedGarbage(t *testing.T) {
	t.Parallel()
	f := start(t, "http https", nil)
	good := "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 14\r\n\r\n{\"key\":\"Zm9v\"}"
	garbage := []string{
		strings.Repeat(good, 50),
		strings.Repeat(good, 5) + "GARBAGE\r\n\r\n" + good,
		good[:len(good)-5],
		"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n",
		"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\nContent-Length: 3\r\n\r\nabc",
		"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: -1\r\n\r\n" + good,
		"POST /v3/kv/put HTTP/1.1\r\n\r\n",
		"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 14\r\n\r\n",
		"POST /v3/kv/put HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}",
		"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\n" + strings.Repeat("X: "+strings.Repeat("y", 8000)+"\r\n", 20) + "\r\n",
		"GET /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
		strings.Repeat("\r\n", 10000),
		strings.Repeat("\x00", 10000),
	}

	tlsConfig := f.pki.client.Clone()
	tlsConfig.ServerName = "localhost"
	for i, request := range garbage {
		for _, withTLS := range []bool{false, true} {
			raw, err := net.Dial("tcp", f.addr())
			must(t, err)
			c := raw
			if withTLS {
				c = tls.Client(raw, tlsConfig)
			}

			_, _ = io.WriteString(c, request)
			must(t, c.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
			// Disconnect after a different number of response bytes in each case.
			_, _ = io.Copy(io.Discard, io.LimitReader(c, int64(i)*100))
			_ = raw.Close()
		}
	}

	if code, out := f.post(t, f.httpClient(t, true), "/v3/kv/range", `{"key":"Zm9v"}`); code != http.StatusOK {
		t.Errorf("afterwards: %d %s", code, out)
	}
}
