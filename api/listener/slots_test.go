package listener

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlots_evictByLackOfProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &acceptor{pending: make(map[*conn]*handshakeProgress)}
		accept := func(serve func(*conn)) (*conn, net.Conn) {
			client, server := net.Pipe()
			t.Cleanup(func() { _ = client.Close() })
			c := newConn(server)
			c.progress = new(handshakeProgress)
			c.mux = &Mux{opts: Options{HandshakeTimeout: time.Minute}}
			a.pending[c] = c.progress
			go serve(c)
			go func() { _, _ = io.Copy(io.Discard, client) }()
			return c, client
		}

		send := func(client net.Conn) {
			_, err := client.Write([]byte{1})
			must(t, err)
		}
		expect := func(after time.Duration, want *conn, description string) {
			time.Sleep(after)
			if a.takeStalled(time.Now()) != want {
				t.Fatalf("expected to evict %s", description)
			}
		}

		_, waitsForServer := accept(func(c *conn) { _, _ = c.Read(make([]byte, 1)) })
		trickling, tricklingClient := accept(func(c *conn) { _, _ = io.Copy(io.Discard, c) })
		send(waitsForServer)
		expect(evictAfter, nil, "no client at first")
		send(tricklingClient)
		expect(time.Millisecond, trickling, "the client without a complete hello")

		slow, slowClient := accept(func(c *conn) { _, _ = io.Copy(c, c) })
		silent, _ := accept(func(c *conn) { _, _ = io.Copy(io.Discard, c) })
		send(slowClient)
		expect(stalledAfter, nil, "no client while a handshake progresses")
		send(slowClient)
		expect(stalledAfter, nil, "no client after more progress")
		expect(time.Millisecond, silent, "the silent client")
		expect(0, slow, "the client that has stalled")
		expect(time.Hour, nil, "no client that is waiting for the server")
	})
}

func TestSlots_onlyTheFirstResponseRestartsTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		t.Cleanup(func() { _ = client.Close() })
		go func() { _, _ = io.Copy(io.Discard, client) }()
		c := newConn(server)
		c.progress = new(handshakeProgress)
		c.mux = &Mux{opts: Options{HandshakeTimeout: 10 * time.Second}}
		must(t, c.SetDeadline(time.Now().Add(10*time.Second)))

		for i, inTime := range []bool{true, true, false} {
			time.Sleep(9 * time.Second)
			if _, err := c.Write([]byte{1}); (err == nil) != inTime {
				t.Errorf("write %d: %v", i, err)
			}
		}
	})
}
