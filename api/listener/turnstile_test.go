package listener

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
)

func TestTurnstile_onlyExpensiveReadsWait(t *testing.T) {
	counter := prometheus.NewCounter(prometheus.CounterOpts{Name: "received"})
	for name, read := range map[string]struct {
		conn  *conn
		bytes int
		waits bool
	}{
		"TLS handshake":      {&conn{handshaking: true}, 300, true},
		"short HTTP request": {&conn{}, 300, false},
		"long HTTP request":  {&conn{}, turnBytes, true},
		"long gRPC message":  {&conn{received: counter}, turnBytes, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			full := make(turnstile, 1)
			full <- struct{}{}
			c := read.conn
			c.Conn = server
			c.mux = &Mux{turnstile: full, pool: poolOf(1)}

			var done atomic.Bool
			go func() {
				_, err := io.ReadFull(c, make([]byte, read.bytes))
				done.Store(err == nil)
			}()
			_, err := client.Write(make([]byte, read.bytes))
			must(t, err)
			synctest.Wait()
			if waits := !done.Load(); waits != read.waits {
				t.Errorf("%s: waits is %t", name, waits)
			}
			<-full
			synctest.Wait()
			if !done.Load() {
				t.Errorf("%s: did not pass the free turnstile", name)
			}
		})
	}
}
