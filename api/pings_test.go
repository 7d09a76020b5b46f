package api

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// framer starts an HTTP/2 connection with a server.
func framer(t *testing.T, f *fixture) (net.Conn, *http2.Framer) {
	t.Helper()
	conn, err := net.Dial("tcp", f.urls[0].Host)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	_, err = conn.Write([]byte(http2.ClientPreface))
	must(t, err)
	h := http2.NewFramer(conn, conn)
	must(t, h.WriteSettings())
	return conn, h
}

// Without a minimum interval, a client may ping at any rate.
func TestKeepalive_anyPing(t *testing.T) {
	t.Parallel()
	f := start(t, "http", func(o *Options) { o.KeepaliveMinTime = -1 })
	conn, h := framer(t, f)
	must(t, conn.SetDeadline(time.Now().Add(time.Minute)))

	const pings = 20
	for i := range pings {
		must(t, h.WritePing(false, [8]byte{byte(i)}))
		for acked := false; !acked; {
			frame, err := h.ReadFrame()
			must(t, err)
			switch frame := frame.(type) {
			case *http2.GoAwayFrame:
				t.Fatalf("GOAWAY after %d pings: %s", i, frame.DebugData())
			case *http2.PingFrame:
				acked = frame.IsAck()
			}
		}
	}
}

// A negative keep-alive timeout disables the server's pings.
func TestKeepalive_noPings(t *testing.T) {
	t.Parallel()
	pinged := func(timeout time.Duration) bool {
		f := start(t, "http", func(o *Options) { o.KeepaliveInterval, o.KeepaliveTimeout = time.Second, timeout })
		conn, h := framer(t, f)
		must(t, h.WritePing(false, [8]byte{})) // the server waits for the client's first frame

		wait := time.Minute
		if timeout < 0 {
			wait = 3 * time.Second // three times the interval
		}
		must(t, conn.SetDeadline(time.Now().Add(wait)))
		for {
			frame, err := h.ReadFrame()
			if err != nil {
				if !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("with a timeout of %v, the connection was closed: %v", timeout, err)
				}
				return false
			}
			if ping, ok := frame.(*http2.PingFrame); ok && !ping.IsAck() {
				return true
			}
		}
	}

	if pinged(-1) {
		t.Error("got a ping although pings are disabled")
	}
	if !pinged(time.Minute) {
		t.Error("got no ping although pings are enabled")
	}
}
