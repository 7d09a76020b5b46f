package mesh

import (
	"bufio"
	"context"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
)

var megabyte = strings.Repeat("x", 1<<20)

// A slowLinkPair is members 1 and 2 in fake time, 150 ms apart. A megabyte takes half a minute.
// Only member 1 dials.
type slowLinkPair struct {
	a, b     *Mesh
	log      testkit.Buffer
	refusing atomic.Bool // dials fail
	open     atomic.Int32
}

// lossyConn discards what is written once it is dead.
type lossyConn struct {
	net.Conn
	pair         *slowLinkPair
	dead, closed atomic.Bool
}

func (c *lossyConn) Write(p []byte) (int, error) {
	if c.dead.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *lossyConn) Close() error {
	if !c.closed.Swap(true) {
		c.pair.open.Add(-1)
	}
	return c.Conn.Close()
}

// withSlowLinkPair runs test as soon as the control connection is open.
func withSlowLinkPair(t *testing.T, test func(*testing.T, *slowLinkPair)) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		one := network.NewHost(netip.MustParseAddr("127.0.0.1"))
		two := network.NewHost(netip.MustParseAddr("127.0.0.2"))
		network.SetLink(one, two, memnet.Link{Latency: 75 * time.Millisecond, BytesPerSecond: 35_000})

		d := &slowLinkPair{}
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			if d.refusing.Load() {
				return nil, errors.New("too many connections")
			}
			conn, err := one.Dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			d.open.Add(1)
			return &lossyConn{Conn: conn, pair: d}, nil
		}

		d.a = New(Config{Self: 1, ElectionTimeout: time.Second, Log: zerolog.New(&d.log), Dial: dial})
		defer d.a.Close()
		d.b = New(Config{Self: 2, ElectionTimeout: time.Second, Log: zerolog.Nop()})
		defer d.b.Close()
		d.b.Handle(kindEcho, echo)
		for _, addr := range []string{"127.0.0.2:1", "127.0.0.2:2"} {
			ln, err := two.Listen(t.Context(), "tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			d.b.Serve(ln)
		}

		d.a.SetPeers(map[uint64][]string{2: {"http://127.0.0.2:1"}})
		testkit.Until(t, "connected", d.a.Peer(2).Connected)
		test(t, d)
	})
}

func (d *slowLinkPair) startLargeCall(t *testing.T) <-chan error {
	done := make(chan error, 1)
	go func() { done <- call(t, d.a, 2, megabyte, 2*time.Minute) }()
	return done
}

// awaitBulk returns the open bulk connection of a control connection.
func awaitBulk(t *testing.T, control *session) (bulk *session) {
	t.Helper()
	testkit.Until(t, "the bulk connection is open", func() bool {
		control.peer.mu.Lock()
		defer control.peer.mu.Unlock()
		bulk = control.bulk.session
		return bulk != nil && bulk.closeCause() == nil
	})
	return bulk
}

// The large call begins before the bulk connection is open. Its response is large too.
func TestBulk_delaysNoSmallCall(t *testing.T) {
	withSlowLinkPair(t, func(t *testing.T, d *slowLinkPair) {
		done := d.startLargeCall(t)
		for len(done) == 0 {
			if err := call(t, d.a, 2, "small", 2*time.Second); err != nil {
				t.Fatal(err)
			}
			if rtt := statusOf(d.a, 2).RTT; rtt > 2*time.Second {
				t.Fatalf("the round trip includes the bulk queue: %v", rtt)
			}
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestBulkProgress_withinAFrame(t *testing.T) {
	withSlowLinkPair(t, func(t *testing.T, d *slowLinkPair) {
		time.Sleep(10 * time.Second)
		if at, known := d.a.Peer(2).BulkProgress(); !known || !at.IsZero() {
			t.Fatalf("after only pings: %v, known %t", at, known)
		}

		d.startLargeCall(t)
		for range 10 {
			time.Sleep(2 * time.Second)
			if at, known := d.a.Peer(2).BulkProgress(); !known || time.Since(at) > time.Second {
				t.Fatalf("last progress %v ago, known %t", time.Since(at), known)
			}
		}
	})
}

func TestBulk_deadConnectionIsReplacedAlone(t *testing.T) {
	withSlowLinkPair(t, func(t *testing.T, d *slowLinkPair) {
		awaitBulk(t, outboundTo(d.a, 2)).raw.(*lossyConn).dead.Store(true)
		changedA := d.a.Changed()
		changedB := d.b.Changed()
		if err := call(t, d.a, 2, megabyte, 7*time.Second); !errors.Is(err, ErrConnectionLost) {
			t.Errorf("call on the dead connection: %v", err)
		}
		if at, _ := d.a.Peer(2).BulkProgress(); !at.IsZero() {
			t.Errorf("progress at %v, although nothing arrived", at)
		}

		time.Sleep(time.Second)
		if err := <-d.startLargeCall(t); err != nil || d.open.Load() != 2 {
			t.Errorf("%d connections, call: %v", d.open.Load(), err)
		}
		select {
		case <-changedA:
			t.Error("the status of member 2 has changed")
		case <-changedB:
			t.Error("the status of member 1 has changed")
		default:
		}
	})
}

func TestBulk_controlConnectionIsTheFallback(t *testing.T) {
	withSlowLinkPair(t, func(t *testing.T, d *slowLinkPair) {
		control := outboundTo(d.a, 2)
		bulk := awaitBulk(t, control)
		d.refusing.Store(true)
		bulk.close(errSilent)
		<-bulk.detached

		if err := call(t, d.a, 2, megabyte[:20_000], 5*time.Second); err != nil {
			t.Error(err)
		}
		if _, known := d.a.Peer(2).BulkProgress(); known {
			t.Error("progress is known without a bulk connection")
		}
		time.Sleep(10 * time.Second)
		if n := strings.Count(d.log.String(), "too many connections"); n != 1 {
			t.Errorf("logged %d times", n)
		}

		d.refusing.Store(false)
		awaitBulk(t, control)
	})
}

// A renewed certificate causes the same handover as a new URL.
func TestBulk_slowHandoverLosesNothing(t *testing.T) {
	withSlowLinkPair(t, func(t *testing.T, d *slowLinkPair) {
		first := awaitBulk(t, outboundTo(d.a, 2))
		done := d.startLargeCall(t)
		d.a.SetPeers(map[uint64][]string{2: {"http://127.0.0.2:2"}})

		if err := <-done; err != nil {
			t.Error(err)
		}
		if cause := first.closeCause(); !errors.Is(cause, errRetired) || d.open.Load() != 2 {
			t.Errorf("%d connections; the first bulk connection ended with %v", d.open.Load(), cause)
		}
	})
}

// Member 1 must close the connections itself, because the peer need not cooperate.
func TestBulk_closesWhenTrustEnds(t *testing.T) {
	for _, reason := range []string{"revoked", "copy", "removed", "adopted"} {
		t.Run(reason, func(t *testing.T) {
			var ended atomic.Bool
			refuseIf := func(when string) error {
				if reason == when && ended.Load() {
					return errors.New(reason)
				}
				return nil
			}

			ca := newTestCA(t)
			one := ca.withTLS(t, 1, time.Hour)
			two := ca.withTLS(t, 2, time.Hour)
			if reason == "adopted" {
				two = sharedCertificate(t)
				one = ca.withOldTransport(t, 1, two)
			}
			a, _ := connect(t, "https", func(c *Config) {
				one(c)
				c.Times = Times{Ping: 10 * time.Millisecond, Silence: time.Hour, Grace: time.Millisecond}
				c.Revoked = func([]*x509.Certificate) error { return refuseIf("revoked") }
				c.Rejected = func(Hello) error { return refuseIf("copy") }
			}, func(c *Config) {
				two(c)
				c.Times.Ping = time.Hour
			})

			in, out := sessionsWith(a, 2)
			bulks := []*session{awaitBulk(t, in), awaitBulk(t, out)}

			ended.Store(true)
			a.CloseOld()
			a.KnowRemoved(func(uint64) bool { return reason == "removed" })
			a.SetPeers(nil)
			for _, s := range bulks {
				testkit.Until(t, "the bulk connection is closed", func() bool { return s.closeCause() != nil })
			}
		})
	}
}

// sendPlainHello sends the hello of member 2 in plaintext, and reports whether it was accepted.
func sendPlainHello(t *testing.T, url string, nonce, pair uint64, bulk bool) (net.Conn, bool) {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })

	hello := &conclavepb.PeerHello{Protocol: peerProtocol, ClusterId: 0xc1, From: 2, To: 1, Nonce: nonce, Pair: pair, Bulk: bulk}
	if err := writeHello(conn, hello); err != nil {
		t.Fatal(err)
	}
	var reply conclavepb.PeerHelloReply
	if err := readHello(bufio.NewReader(conn), &reply); err != nil {
		t.Fatal(err)
	}
	return conn, reply.Refusal == nil
}

func TestBulk_needsItsControlConnection(t *testing.T) {
	const nonce, pair = 5, 7
	a, url := tcpMesh(t, 1, func(c *Config) { c.Times = Times{Ping: 10 * time.Millisecond, Silence: time.Hour} })
	if _, ok := sendPlainHello(t, url, nonce, pair, true); ok {
		t.Error("accepted without a control connection")
	}

	control, _ := sendPlainHello(t, url, nonce, pair, false)
	if _, ok := sendPlainHello(t, url, nonce+1, pair, true); ok {
		t.Error("accepted from another process")
	}
	if _, ok := sendPlainHello(t, url, nonce, pair+1, true); ok {
		t.Error("accepted for another control connection")
	}

	sendPlainHello(t, url, nonce, pair, true)
	bulk := awaitBulk(t, a.Peer(2).route())
	control.Close()
	testkit.Until(t, "it closes with its control connection", func() bool { return bulk.closeCause() != nil })
}

func TestBulk_oldTransportJoinsNoProvedPeer(t *testing.T) {
	ca := newTestCA(t)
	a, b := connect(t, "http", ca.withOldTransport(t, 1, plaintext), ca.withOldTransport(t, 2, plaintext))
	in, _ := sessionsWith(a, 2)
	if _, ok := sendPlainHello(t, statusOf(b, 1).URLs[0], in.nonce, in.pair, true); ok {
		t.Error("accepted in plaintext")
	}
	awaitBulk(t, in)
}

func TestBulk_followsTheHint(t *testing.T) {
	first := newHintCluster(t).start(t)
	testkit.Until(t, "connected", func() bool { return statusOf(first, 3).Outbound })
	awaitBulk(t, outboundTo(first, 3))
}
