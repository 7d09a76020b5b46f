package mesh

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// startTraffic makes calls in both directions, some with delayed responses, until stop is called. stop returns the
// number of successful calls, and the failures.
func startTraffic(t *testing.T, a, b *Mesh) (stop func() (answered int, failures []error)) {
	t.Helper()
	for _, m := range []*Mesh{a, b} {
		m.Handle(kindLate, func(ctx context.Context, _ uint64, payload []byte) ([]byte, error) {
			wait.For(ctx, time.Duration(payload[0])*time.Millisecond)
			return payload, nil
		})
	}

	done := make(chan struct{})
	var calls sync.WaitGroup
	var mu sync.Mutex
	var answered int
	var failures []error
	for worker := range 8 {
		from, to := a, b.cfg.Self
		if worker%2 == 1 {
			from, to = b, a.cfg.Self
		}
		calls.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-done:
					return
				default:
				}

				// Vary the size up to 60 KiB. The first byte is the handler's delay in milliseconds.
				payload := make([]byte, 1+(i%4)*20<<10)
				payload[0] = byte(i % 60)
				ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
				_, err := from.Call(ctx, to, kindLate, payload)
				cancel()

				mu.Lock()
				if err != nil {
					failures = append(failures, fmt.Errorf("worker %d, call %d: %w", worker, i, err))
					mu.Unlock()
					return
				}
				answered++
				mu.Unlock()
			}
		})
	}

	return func() (int, []error) {
		close(done)
		calls.Wait()
		return answered, failures
	}
}

const kindLate Kind = 78

// withRotatingCerts issues a mesh certificates of the given lifetime, and renews each one halfway through it.
func (ca *testCA) withRotatingCerts(t *testing.T, id uint64, lifetime time.Duration) func(*Config) {
	var mu sync.Mutex
	var cert tls.Certificate
	var issuedAt time.Time
	current := func() tls.Certificate {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(issuedAt) > lifetime/2 {
			cert = ca.issue(t, id, lifetime)
			issuedAt = time.Now()
		}
		return cert
	}

	return func(c *Config) {
		c.ServerTLS = func() *tls.Config {
			return &tls.Config{Certificates: []tls.Certificate{current()}, ClientCAs: ca.pool, ClientAuth: tls.RequireAndVerifyClientCert}
		}
		c.ClientTLS = func(uint64) *tls.Config {
			return &tls.Config{Certificates: []tls.Certificate{current()}, RootCAs: ca.pool}
		}
		c.PeerID = memberOf
		c.Times = Times{Ping: 20 * time.Millisecond}
	}
}

// Connections are replaced before their certificates expire, so no call fails. That includes the dialer's
// certificate, because member 2 closes the connection when it expires.
func TestMesh_renewsBeforeCertificatesExpire(t *testing.T) {
	testkit.SkipUnlessLong(t)
	t.Parallel()
	testkit.SkipIfShort(t, "the race detector is too slow for certificates that expire within seconds")

	for name, lifetimes := range map[string][2]time.Duration{
		"the answering side's": {time.Hour, 6 * time.Second},
		"the dialling side's":  {6 * time.Second, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			stalls := testkit.MeasureStalls(t)
			ca := newTestCA(t)
			a, _ := tcpMesh(t, 1, ca.withRotatingCerts(t, 1, lifetimes[0]))
			b, urlB := tcpMesh(t, 2, ca.withRotatingCerts(t, 2, lifetimes[1]))
			a.SetPeers(map[uint64][]string{2: {https(urlB)}})
			testkit.Until(t, "connected", func() bool { return statusOf(a, 2).Outbound && statusOf(b, 1).Inbound })

			since := statusOf(a, 2).Since
			stop := startTraffic(t, a, b)
			previous := outboundTo(a, 2)
			var failures []error
			// Observe three handovers. Each connection must be retired before its certificate expires.
			for i := range 3 {
				testkit.Until(t, "the next connection", func() bool {
					current := outboundTo(a, 2)
					return current != nil && current != previous
				})
				testkit.Until(t, "the former one was handed over", func() bool { return previous.closeCause() != nil })
				if cause := previous.closeCause(); !errors.Is(cause, errRetired) {
					failures = append(failures, fmt.Errorf("connection %d ended: %w", i, cause))
				}
				testkit.Until(t, "it is connected", func() bool {
					previous = outboundTo(a, 2)
					return previous != nil
				})
			}

			n, unanswered := stop()
			if n < 100 {
				failures = append(failures, fmt.Errorf("only %d calls", n))
			}
			if p := statusOf(a, 2); !p.Since.Equal(since) {
				failures = append(failures, fmt.Errorf("connected since %v, first %v", p.Since, since))
			}
			if failures = append(failures, unanswered...); len(failures) > 0 {
				stalls.SkipAfter(t, 500*time.Millisecond)
				t.Error(errors.Join(failures...))
			}
		})
	}
}

// Without a new certificate, the connection closes when the old one expires.
func TestMesh_connectionEndsWithItsCertificate(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t)
	quick := func(c *Config) { c.Times = Times{Ping: 20 * time.Millisecond} }
	a, _ := tcpMesh(t, 1, func(c *Config) { ca.withTLS(t, 1, time.Hour)(c); quick(c) })
	_, url := tcpMesh(t, 2, ca.withTLS(t, 2, 3*time.Second))
	a.SetPeers(map[uint64][]string{2: {https(url)}})
	testkit.Until(t, "connected", func() bool { return statusOf(a, 2).Outbound })

	last := outboundTo(a, 2)
	testkit.Until(t, "closed at the certificate's expiry", func() bool {
		if s := outboundTo(a, 2); s != nil {
			last = s
		}
		return !statusOf(a, 2).Outbound
	})
	if cause := last.closeCause(); !errors.Is(cause, errExpired) {
		t.Errorf("ended for %v", cause)
	}
}

func TestRenewal_times(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		expires, ends, want time.Duration // from now; 0 for never
	}{
		{0, 0, 0},
		{time.Hour, 0, 59 * time.Minute},
		{0, time.Hour, 59 * time.Minute},
		{time.Hour, 2 * time.Hour, 59 * time.Minute},
		{2 * time.Hour, time.Hour, 59 * time.Minute},
		{4 * time.Second, 0, 3 * time.Second},
		{900 * time.Millisecond, 0, 0},
		{-time.Second, 0, 0},
	} {
		var h handshake
		if c.expires != 0 {
			h.peerExpiry = now.Add(c.expires)
		}
		if c.ends != 0 {
			h.localExpiry = now.Add(c.ends)
		}

		var want time.Time
		if c.want != 0 {
			want = now.Add(c.want)
		}
		if got := renewalTime(now, h, time.Minute); !got.Equal(want) {
			t.Errorf("%+v: in %v", c, got.Sub(now))
		}
	}
}

// Requests on a connection that breaks during the handover fail at once.
func TestSession_brokenHandoverFailsWhatWaits(t *testing.T) {
	var dials atomic.Int32
	a, urlA := tcpMesh(t, 1, func(c *Config) {
		c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if dials.Add(1) > 1 {
				return nil, errors.New("no other connection may end the wait")
			}
			return (&net.Dialer{}).DialContext(ctx, network, addr)
		}
	})

	b, urlB := tcpMesh(t, 2, nil)
	a.SetPeers(map[uint64][]string{2: {urlB}})
	b.SetPeers(map[uint64][]string{1: {urlA}})
	awaitConnected(t, a, 2)

	release := make(chan struct{})
	defer close(release)
	b.Handle(1, func(context.Context, uint64, []byte) ([]byte, error) {
		<-release
		return nil, nil
	})
	failed := make(chan error, 1)
	go func() {
		_, err := a.Call(context.Background(), 2, 1, nil)
		failed <- err
	}()
	testkit.Until(t, "the call is handled", func() bool { return b.Peer(1).activeHandlers.Load() == 1 })

	p := a.Peer(2)
	p.mu.Lock()
	old := p.out
	p.out = nil // replaced; its place does not matter here
	p.mu.Unlock()
	if !old.retire() {
		t.Fatal("closed already")
	}

	old.raw.Close()
	select {
	case err := <-failed:
		if !errors.Is(err, ErrConnectionLost) {
			t.Error(err)
		}
	case <-time.After(testTimeout):
		t.Fatal("the call is still waiting")
	}
}

// A peer's new URLs are dialled while the connection to the old ones works, and
// take over without a failed call.
func TestMesh_peersChange(t *testing.T) {
	a, b := tcpPair(t)
	changed := a.Changed()
	first := outboundTo(a, 2)
	stop := startTraffic(t, a, b)

	_, elsewhere := tcpMesh(t, 3, nil)
	a.SetPeers(map[uint64][]string{2: {elsewhere}})
	testkit.Until(t, "the new address is dialled, and is another member", func() bool {
		err := statusOf(a, 2).LastError
		return err != nil && errors.Is(err, errRefused)
	})
	testkit.Until(t, "the change is announced", func() bool {
		select {
		case <-changed:
			return true
		default:
			return false
		}
	})
	if p := statusOf(a, 2); !p.Outbound || outboundTo(a, 2) != first {
		t.Errorf("the connection that works was given up: %+v", p)
	}

	moved, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b.Serve(moved)
	url := "http://" + moved.Addr().String()
	a.SetPeers(map[uint64][]string{2: {url}})
	testkit.Until(t, "connected to the new address", func() bool {
		s := outboundTo(a, 2)
		return s != nil && s.target == url
	})

	testkit.Until(t, "the former connection ended", func() bool { return first.closeCause() != nil })
	if cause := first.closeCause(); !errors.Is(cause, errRetired) {
		t.Errorf("the connection closed with %v", cause)
	}
	if n, failures := stop(); n == 0 || len(failures) > 0 {
		t.Errorf("%d calls, %v", n, failures)
	}
	if p := statusOf(a, 2); p.LastError != nil {
		t.Errorf("connected both ways, and %v", p.LastError)
	}
}

// A member that comes back under an address nobody knows yet is reached through
// the connections that it dials itself.
func TestMesh_reconnectsAtNewAddress(t *testing.T) {
	a, b := tcpPair(t)
	urlA := statusOf(b, 1).URLs[0]
	b.Close()
	testkit.Until(t, "gone", func() bool { p := statusOf(a, 2); return !p.Inbound && !p.Outbound })

	restarted, _ := tcpMesh(t, 2, nil) // another port
	restarted.SetPeers(map[uint64][]string{1: {urlA}})
	testkit.Until(t, "it is back", func() bool { return statusOf(restarted, 1).Outbound })
	if err := call(t, a, 2, "over its own connection", testTimeout); err != nil {
		t.Error(err)
	}
	if err := call(t, restarted, 1, "and the answer too", testTimeout); err != nil {
		t.Error(err)
	}
}

// Each dial resolves the host name again. No earlier address takes the name's
// place.
func TestMesh_resolvesAtEachTry(t *testing.T) {
	b, urlB := tcpMesh(t, 2, nil)
	_, port, err := net.SplitHostPort(urlB[len("http://"):])
	if err != nil {
		t.Fatal(err)
	}

	var tries atomic.Int32
	a, _ := tcpMesh(t, 1, func(c *Config) {
		c.Times = Times{Backoff: time.Millisecond}
		c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr != "b.example.com:"+port {
				return nil, fmt.Errorf("dialled %s", addr)
			}
			ip := "127.0.0.1:1" // stale until the third look-up
			if tries.Add(1) >= 3 {
				ip = net.JoinHostPort("127.0.0.1", port)
			}
			return (&net.Dialer{}).DialContext(ctx, network, ip)
		}
	})

	a.SetPeers(map[uint64][]string{2: {"http://b.example.com:" + port}})
	testkit.Until(t, "connected", func() bool { return statusOf(a, 2).Outbound })

	in, _ := sessionsWith(b, 1)
	in.close(errors.New("test"))
	testkit.Until(t, "connected again", func() bool { return statusOf(a, 2).Outbound && tries.Load() >= 4 })
}
