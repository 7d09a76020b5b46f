package cluster_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// With the keepalive flags at 0, clients may ping as often as they like, and the server does
// not ping.
func TestKeepalive_flagsAtZero(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
			cfg.KeepAliveMinTime = 0
			cfg.KeepAliveInterval = time.Second
			cfg.KeepAliveTimeout = 0
		}})

		raw := dialRaw(t, c.Members[0].ClientURL)
		for i := range 20 {
			time.Sleep(time.Microsecond) // no two real pings arrive in the same nanosecond
			if err := raw.fr.WritePing(false, [8]byte{byte(i)}); err != nil {
				t.Fatal(err)
			}
		}

		readFor := func(d time.Duration) {
			if err := raw.conn.SetReadDeadline(time.Now().Add(d)); err != nil {
				t.Fatal(err)
			}
		}

		readFor(time.Minute)
		for acked := 0; ; {
			frame, err := raw.fr.ReadFrame()
			if err != nil {
				if !errors.Is(err, os.ErrDeadlineExceeded) || acked != 20 {
					t.Errorf("%d pings were answered, then: %v", acked, err)
				}
				return
			}

			switch frame := frame.(type) {
			case *http2.GoAwayFrame:
				t.Fatalf("received GOAWAY: %s", frame.DebugData())
			case *http2.PingFrame:
				if !frame.IsAck() {
					t.Fatal("the server sent a ping")
				}
				if acked++; acked == 20 {
					readFor(3 * time.Second) // three times the interval
				}
			}
		}
	})
}
