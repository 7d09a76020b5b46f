package undelete

import (
	"bytes"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A proxy forwards connections. The first time that a client sends a marker, it discards the rest of that
// client's data, and closes stalled.
type proxy struct {
	addr    string
	marker  []byte
	used    atomic.Bool
	stalled chan struct{}
}

func startProxy(t *testing.T, target, marker string) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	p := &proxy{addr: listener.Addr().String(), marker: []byte(marker), stalled: make(chan struct{})}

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
		if bytes.Contains(buffer[:n], p.marker) && !p.used.Swap(true) {
			close(p.stalled)
			_, _ = io.Copy(io.Discard, client)
			return
		}
		if _, err := server.Write(buffer[:n]); err != nil {
			return
		}
	}
}
