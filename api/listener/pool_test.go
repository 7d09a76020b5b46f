package listener

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func poolOf(size int) *pool { return &pool{capacity: func(int) int { return size }} }

func dial(t *testing.T, a *acceptor) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", a.socket.Addr().String())
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	must(t, c.SetDeadline(time.Now().Add(time.Minute)))
	return c
}

// get makes a request, and leaves the connection open.
func get(c net.Conn, path string) error {
	if _, err := fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", path); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

func TestPool_leakedConnections(t *testing.T) {
	for exhausted, limits := range map[refusal.Resource]struct{ descriptors, memory int }{
		refusal.Connections: {32, 1 << 30},
		refusal.Memory:      {1000, 2 << 20},
	} {
		t.Run(string(exhausted), func(t *testing.T) {
			memory := budget.New(int64(limits.memory))
			var reported atomic.Value
			a := startHTTP(t, 8, func(m *Mux) {
				m.pool = poolOf(limits.descriptors)
				m.opts.Budget = memory
				m.opts.Refused = func(_ context.Context, r refusal.Resource) { reported.Store(r) }
			})

			var conns []net.Conn
			// Leak connections until one is refused.
			for c := dial(t, a); get(c, "/version") == nil; c = dial(t, a) {
				conns = append(conns, c)
				if len(conns) > 64 {
					t.Fatal("no connection was refused")
				}
			}
			if got := reported.Load(); got != exhausted {
				t.Errorf("the refusal was reported as %v", got)
			}

			var probes []net.Conn
			for i := range maxProbes + 1 { // these leak too
				probes = append(probes, dial(t, a))
				must(t, get(probes[i], []string{"/health", "/livez", "/readyz"}[i%3]))
			}
			if get(probes[0], "/health") == nil {
				t.Error("health checks are not bounded")
			}

			for _, c := range conns {
				must(t, get(c, "/version"))
			}

			for _, c := range append(conns, probes...) {
				_ = c.Close()
			}
			testkit.Until(t, "all memory to be released", func() bool { return memory.Usage().Held[budget.Connections] == 0 })
			must(t, get(dial(t, a), "/version"))
		})
	}
}

func TestPool_heaviestClientLosesItsNewest(t *testing.T) {
	p := poolOf(33)
	connect := func(name string) (c, evicted *conn) {
		c = &conn{mux: &Mux{}}
		if !p.add(c, false) {
			t.Fatal("the pool refused a handshake")
		}
		owner := client{Client: budget.Client{Name: name}}
		if p.establish(c, owner) == "" {
			return c, nil
		}
		if evicted = p.displace(c, owner); evicted == nil {
			p.remove(c)
			return nil, nil
		}
		return c, evicted
	}

	var leaked []*conn
	for range 40 {
		if c, _ := connect("leaks"); c != nil {
			leaked = append(leaked, c)
		}
	}
	if len(leaked) != p.establishedLimit() {
		t.Fatalf("a single client got %d of %d connections", len(leaked), p.establishedLimit())
	}

	for i := range len(leaked) / 2 {
		if _, evicted := connect("other"); evicted != leaked[len(leaked)-1-i] {
			t.Fatalf("connection %d did not replace the newest leaked one", i)
		}
	}

	for _, name := range []string{"leaks", "other"} {
		if c, _ := connect(name); c != nil {
			t.Errorf("%q evicted a client with an equal share", name)
		}
	}
}

func TestPool_fullOfAnotherPortsHandshakes(t *testing.T) {
	p := poolOf(32)
	for range 32 {
		p.add(&conn{mux: &Mux{}}, false)
	}
	if p.add(&conn{mux: &Mux{}}, false) {
		t.Error("handshakes are not bounded by the pool")
	}
	must(t, get(dial(t, startHTTP(t, 8, func(m *Mux) { m.pool = p })), "/health"))
}

func TestPool_countsEnlargedBuffersOnce(t *testing.T) {
	memory := budget.New(1 << 30)
	c := &conn{mux: &Mux{pool: poolOf(32), opts: Options{Budget: memory}}}
	c.mux.pool.add(c, false)
	c.mux.pool.establish(c, client{})

	for _, step := range []struct{ read, wantKiB int }{{2 << 10, 0}, {8 << 10, 12}, {4 << 10, 12}, {1 << 20, 60}} {
		c.transferred(step.read)
		if got := memory.Usage().Held[budget.Connections] - connectionMemory; got != int64(step.wantKiB)<<10 {
			t.Errorf("after a read of %d bytes: %d bytes for buffers, want %d KiB", step.read, got, step.wantKiB)
		}
	}
}

func TestPool_closesAnIdleConnectionForTheBuffersOfAnother(t *testing.T) {
	memory := budget.New(512 << 20)
	var mux *Mux
	a := startHTTP(t, 8, func(m *Mux) {
		mux = m
		m.pool = poolOf(32)
		m.opts.Budget = memory
	})

	connect := func() *conn {
		c := newConn(dial(t, a))
		must(t, get(c.Conn, "/version"))
		c.mux = mux
		mux.pool.establish(c, client{})
		return c
	}

	small := connect()
	idle := connect()
	second := connect()
	third := connect()

	idle.transferred(largeTransfer)
	idle.entry.buffers.used = time.Now().Add(-buffersIdleTime)
	otherConns := memory.Hold(budget.Connections, budget.Client{})
	otherConns.Force(400 << 20)

	if !second.transferred(largeTransfer) || get(idle.Conn, "/version") == nil {
		t.Error("the idle connection was not closed to free memory for the second one")
	}
	second.entry.buffers.used = time.Now().Add(time.Hour) // in use, however slow the test is
	if third.transferred(largeTransfer) || get(third.Conn, "/version") == nil {
		t.Error("the third connection is open, although all buffers are in use")
	}
	must(t, get(second.Conn, "/version"))
	must(t, get(small.Conn, "/version"))
}
