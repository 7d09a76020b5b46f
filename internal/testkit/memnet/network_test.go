package memnet_test

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"

	"github.com/conclave-kv/conclave/internal/testkit/memnet"
)

// twoHosts returns a function that opens a connection over one link.
func twoHosts(t *testing.T, link memnet.Link) (connect func() (client, server net.Conn)) {
	t.Helper()
	n := memnet.New()
	t.Cleanup(n.CloseConnections)
	a := n.NewHost(memnet.Loopback)
	b := n.NewHost(memnet.Loopback)
	n.SetLink(a, b, link)

	ln, err := b.Listen(t.Context(), "tcp", "localhost:0")
	if err != nil {
		t.Fatal(err)
	}

	return func() (net.Conn, net.Conn) {
		client, err := a.Dial(t.Context(), "tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		server, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		return client, server
	}
}

// transfer sends size bytes, and returns how long it took until all of them had arrived.
func transfer(t *testing.T, from, to net.Conn, size int64) time.Duration {
	start := time.Now()
	go func() {
		from.Write(make([]byte, size))
		from.Close()
	}()

	if n, err := io.Copy(io.Discard, to); n != size || err != nil {
		t.Errorf("received %d of %d bytes: %v", n, size, err)
	}
	return time.Since(start)
}

func TestConn_conformsToNetConn(t *testing.T) {
	connect := twoHosts(t, memnet.Link{})
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		client, server := connect()
		stop := func() {
			client.Close()
			server.Close()
		}
		return client, server, stop, nil
	})
}

func TestConn_writeToClosedPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := twoHosts(t, memnet.Link{})()
		server.Close()

		if _, err := client.Write([]byte("x")); err != nil {
			t.Errorf("first write: %v", err)
		}
		if _, err := client.Write([]byte("x")); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("second write: got %v, want EPIPE", err)
		}
	})
}

func TestConn_blockedWriteFailsWhenPeerCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := twoHosts(t, memnet.Link{})()
		time.AfterFunc(time.Second, func() { server.Close() })

		if n, err := client.Write(make([]byte, 5<<20)); n != 4<<20 || !errors.Is(err, syscall.EPIPE) {
			t.Errorf("wrote %d bytes with %v, want a full buffer and EPIPE", n, err)
		}
	})
}

func TestLink_latencyAndBandwidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		client, server := twoHosts(t, memnet.Link{Latency: 40 * time.Millisecond, BytesPerSecond: 1 << 20})()
		if took := time.Since(start); took != 80*time.Millisecond {
			t.Errorf("connecting took %v, want one round trip", took)
		}

		if took := transfer(t, server, client, 10<<20); took != 10040*time.Millisecond {
			t.Errorf("10 MiB took %v, want 10.04s", took)
		}
	})
}

func TestLink_connectionsShareBandwidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		connect := twoHosts(t, memnet.Link{BytesPerSecond: 1 << 20})
		bulk, _ := connect()
		bulk.Write(make([]byte, 4<<20))

		client, server := connect()
		if took := transfer(t, client, server, 1<<20); took != 2*time.Second {
			t.Errorf("1 MiB took %v beside another transfer, want 2s", took)
		}
	})
}

func TestListen_portIsExclusiveUntilClosed(t *testing.T) {
	const addr = "127.0.0.1:2379"
	h := memnet.New().NewHost(memnet.Loopback)
	ln, err := h.Listen(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := h.Listen(t.Context(), "tcp", addr); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("second listener: got %v, want EADDRINUSE", err)
	}

	ln.Close()
	if _, err := h.Dial(t.Context(), "tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("dial after Close: got %v, want ECONNREFUSED", err)
	}
	if _, err := h.Listen(t.Context(), "tcp", addr); err != nil {
		t.Errorf("listener after Close: %v", err)
	}
}
