package grpcserver

import (
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// The ACK of a ping after a small message is delayed, which saves small calls a write and a read. It
// is still sent eventually, and immediately after a large message.
func TestPings_acknowledged(t *testing.T) {
	f := start(t, &service{call: echo}, nil)
	w := dial(t, f)
	awaitAck := func(data [8]byte) {
		t.Helper()
		_ = w.SetReadDeadline(time.Now().Add(30 * time.Second))
		for {
			frame, err := w.ReadFrame()
			if err != nil {
				t.Fatal(err)
			}
			if p, ok := frame.(*http2.PingFrame); ok {
				if !p.IsAck() || p.Data != data {
					t.Fatalf("unexpected ping frame %v", p)
				}
				return
			}
		}
	}

	if err := w.WritePing(false, [8]byte{1}); err != nil {
		t.Fatal(err)
	}
	awaitAck([8]byte{1}) // nothing else makes the server write

	c := f.onlyConn(t)
	c.mu.Lock()
	defer c.mu.Unlock()
	before := len(c.out)
	c.acknowledge([8]byte{2})
	if len(c.out) != before {
		t.Error("the ACK after a small message was not delayed")
	}

	c.bytesSinceAck = delayedAckBytes + 1
	c.acknowledge([8]byte{3})
	if got := len(c.out) - before; got != 2*ackSize {
		t.Errorf("%d bytes of ACKs after a large message", got)
	}

	for range maxAcks + 1 {
		c.acknowledge([8]byte{4})
	}
	if got := len(c.out) - before; got != (2+maxAcks+1)*ackSize {
		t.Errorf("%d bytes after many pings", got)
	}
}

// onlyConn returns the server's one connection.
func (f *fixture) onlyConn(t *testing.T) *conn {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	for c := range f.conns {
		return c
	}
	t.Fatal("no connection")
	return nil
}
