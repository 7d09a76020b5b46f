package mesh

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// hintedAddr is where member 2 of a hintCluster sees member 3.
const hintedAddr = "192.0.2.3:2380"

// A hintCluster has three members with host names. Member 1 cannot reach member 3 by its name, but member 2 can.
// All connections use loopback.
type hintCluster struct {
	ca           *testCA
	members      [4]*Mesh
	routes       sync.Map                    // from a dialed address to a URL
	nameResolves atomic.Bool                 // member 1 can reach member 3 by its name again
	stale        func(context.Context) error // the result of dialing the name
	seenAt       string
	nameDials    atomic.Int32 // failed dials of the name
	hintDials    atomic.Int32 // dials of seenAt
}

type relocatedConn struct {
	net.Conn
	remote string
}

func (c relocatedConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.remote))
}

func newHintCluster(t *testing.T) *hintCluster {
	w := &hintCluster{ca: newTestCA(t), seenAt: hintedAddr}
	w.stale = func(context.Context) error { return errors.New("no such host") }
	for id := uint64(1); id <= 3; id++ {
		var url string
		w.members[id], url = tcpMesh(t, id, func(c *Config) {
			w.ca.withTLS(t, id, time.Hour)(c)
			settings := c.ClientTLS(0)
			settings.ServerName = "127.0.0.1"
			c.ClientTLS = func(uint64) *tls.Config { return settings }
			c.Times = Times{Handshake: time.Hour, Silence: time.Hour, Backoff: time.Millisecond}
			c.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) { return w.dial(ctx, id, addr) }
		})
		w.routes.Store(fmt.Sprintf("m%d:2380", id), url)
		w.routes.Store(fmt.Sprintf("192.0.2.%d:2380", id), url)
	}
	return w
}

func (w *hintCluster) dial(ctx context.Context, from uint64, addr string) (net.Conn, error) {
	if from == 1 && addr == "m3:2380" && !w.nameResolves.Load() {
		w.nameDials.Add(1)
		return nil, w.stale(ctx)
	}
	if addr == w.seenAt {
		w.hintDials.Add(1)
	}
	url, ok := w.routes.Load(addr)
	if !ok {
		return nil, errors.New("no route")
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(url.(string), "http://"))
	if err == nil && from == 2 {
		conn = relocatedConn{conn, w.seenAt}
	}
	return conn, err
}

// start connects the members, and returns member 1.
func (w *hintCluster) start(t *testing.T) *Mesh {
	first := w.members[1]
	second := w.members[2]
	first.SetPeers(map[uint64][]string{2: {"https://m2:2380"}})
	second.SetPeers(map[uint64][]string{3: {"https://m3:2380"}})
	testkit.Until(t, "member 2 is connected", func() bool { return statusOf(first, 2).Outbound && statusOf(second, 3).Outbound })
	first.SetPeers(map[uint64][]string{2: {"https://m2:2380"}, 3: {"https://m3:2380"}})
	return first
}

func (w *hintCluster) awaitRounds(t *testing.T) {
	testkit.Until(t, "several rounds have failed", func() bool { return w.nameDials.Load() > 3 })
}

func TestHints_untilTheNameWorks(t *testing.T) {
	w := newHintCluster(t)
	m := w.start(t)
	testkit.Until(t, "the hint is used", func() bool { return statusOf(m, 3).Hint.Addr == hintedAddr })
	w.nameResolves.Store(true)
	testkit.Until(t, "the name is used again", func() bool {
		if err := call(t, m, 3, "x", testTimeout); err != nil {
			t.Fatal(err)
		}
		return statusOf(m, 3).Hint.Addr == ""
	})
}

func TestHints_followARename(t *testing.T) {
	m := newHintCluster(t).start(t)
	testkit.Until(t, "the hint is used", func() bool { return statusOf(m, 3).Hint.Named == "m3:2380" })

	m.SetPeers(map[uint64][]string{2: {"https://m2:2380"}, 3: {"https://n3:2380"}})
	testkit.Until(t, "the hint is for the new name", func() bool { return statusOf(m, 3).Hint.Named == "n3:2380" })
}

func TestHints_oldAddressDropsPackets(t *testing.T) {
	w := newHintCluster(t)
	w.stale = func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}
	m := w.start(t)
	testkit.Until(t, "member 3 responds", func() bool { return call(t, m, 3, "x", testTimeout) == nil })
}

func TestHints_proveNothing(t *testing.T) {
	for name, startImpostor := range map[string]func(*testing.T, *testCA) string{
		"another CA": func(t *testing.T, _ *testCA) string {
			_, url := tcpMesh(t, 3, newTestCA(t).withTLS(t, 3, time.Hour))
			return url
		},
		"another member's certificate": func(t *testing.T, ca *testCA) string {
			_, url := tcpMesh(t, 3, ca.withTLS(t, 4, time.Hour))
			return url
		},
		"a copy that reports a removal": func(t *testing.T, ca *testCA) string {
			m, url := tcpMesh(t, 3, ca.withTLS(t, 3, time.Hour))
			m.KnowRemoved(func(id uint64) bool { return id == 1 })
			return url
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newHintCluster(t)
			w.routes.Store(hintedAddr, startImpostor(t, w.ca))
			m := w.start(t)

			testkit.Until(t, "the hint has failed repeatedly", func() bool {
				if p := statusOf(m, 3); p.Outbound || errors.Is(p.LastError, ErrHandshake) {
					t.Fatalf("status %+v", p)
				}
				return w.hintDials.Load() > 2
			})
		})
	}
}

func TestHints_ignoreLoopback(t *testing.T) {
	w := newHintCluster(t)
	w.seenAt = "127.0.0.6:2380"
	w.start(t)
	w.awaitRounds(t)
	if n := w.hintDials.Load(); n > 0 {
		t.Errorf("dialed %s %d times", w.seenAt, n)
	}
}

// withoutDNS resolves no name, and remembers each peer at the loopback address.
func withoutDNS(c *Config) {
	settings := c.ClientTLS
	c.ClientTLS = func(id uint64) *tls.Config {
		named := settings(id).Clone()
		named.ServerName = "127.0.0.1"
		return named
	}
	c.Remembered = func(uint64) netip.Addr { return netip.MustParseAddr("127.0.0.1") }
	c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if strings.HasPrefix(addr, "127.0.0.1:") {
			return new(net.Dialer).DialContext(ctx, network, addr)
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
}

func TestHints_rememberedAddressConnectsAndRenews(t *testing.T) {
	ca := newTestCA(t)
	_, url := tcpMesh(t, 2, ca.withTLS(t, 2, time.Hour))
	m, _ := tcpMesh(t, 1, func(c *Config) {
		ca.withTLS(t, 1, time.Hour)(c)
		withoutDNS(c)
	})
	m.SetPeers(map[uint64][]string{2: {strings.Replace(url, "http://127.0.0.1", "https://m2", 1)}})
	testkit.Until(t, "the address is verified", func() bool { return statusOf(m, 2).Verified.IsLoopback() })

	p := m.Peer(2)
	p.mu.Lock()
	first := p.out
	first.renewAt = time.Now()
	p.mu.Unlock()
	testkit.Until(t, "the connection is handed over", first.isRetired)
}

func TestHintable(t *testing.T) {
	for url, want := range map[string]bool{
		"https://m1:2380": true, "http://m1:2380": false, "unixs://m1:2380": false,
		"https://192.0.2.1:2380": false, "https://[2001:db8::1]:2380": false,
	} {
		if _, got := hintable(url); got != want {
			t.Errorf("%s: %t", url, got)
		}
	}
}
