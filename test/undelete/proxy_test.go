package undelete

import (
	"bytes"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A proxy forwards connections, and delays what clients send. If it has a marker, then the first time that a client
// sends it, the proxy discards the rest of that client's data, and closes stalled.
type proxy struct {
	addr    string
	delay   time.Duration
	marker  []byte
	used    atomic.Bool
	stalled chan struct{}
}

func startProxy(t *testing.T, target string, delay time.Duration, marker string) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	p := &proxy{addr: listener.Addr().String(), delay: delay, marker: []byte(marker), stalled: make(chan struct{})}

	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { p.serve(client, target) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return p
}

func (p *proxy) serve(client net.Conn, target string) {
	defer client.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}

	var responses sync.WaitGroup
	defer responses.Wait()
	defer server.Close()
	responses.Go(func() { _, _ = io.Copy(client, server) })

	buffer := make([]byte, 1<<20)
	for {
		n, err := client.Read(buffer)
		if err != nil {
			return
		}
		if len(p.marker) > 0 && bytes.Contains(buffer[:n], p.marker) && !p.used.Swap(true) {
			close(p.stalled)
			_, _ = io.Copy(io.Discard, client)
			return
		}

		time.Sleep(p.delay)
		if _, err := server.Write(buffer[:n]); err != nil {
			return
		}
	}
}
