package mesh

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// withOldTransport gives a mesh the certificate of member id, and an old transport that old configures.
func (ca *testCA) withOldTransport(t *testing.T, id uint64, old func(*Config)) func(*Config) {
	return func(c *Config) {
		var oldConfig Config
		old(&oldConfig)
		c.Old = &OldTransport{ServerTLS: oldConfig.ServerTLS, ClientTLS: oldConfig.ClientTLS, Revoked: oldConfig.Revoked, Marker: "new", Retry: time.Hour}
		ca.withTLS(t, id, time.Hour)(c)
		client := c.ClientTLS(0)
		client.NextProtos = []string{c.Old.Marker}
		c.ClientTLS = func(uint64) *tls.Config { return client }
	}
}

func plaintext(*Config) {}

// sharedCertificate is an old transport whose certificate names no member of the test.
func sharedCertificate(t *testing.T) func(*Config) {
	secure := newTestCA(t).withTLS(t, 99, time.Hour)
	return func(c *Config) {
		secure(c)
		c.PeerID = nil
	}
}

// connect returns members 1 and 2, connected both ways.
func connect(t *testing.T, scheme string, one, two func(*Config)) (a, b *Mesh) {
	t.Helper()
	a, urlA := tcpMesh(t, 1, one)
	b, urlB := tcpMesh(t, 2, two)
	a.SetPeers(map[uint64][]string{2: {strings.Replace(urlB, "http", scheme, 1)}})
	b.SetPeers(map[uint64][]string{1: {strings.Replace(urlA, "http", scheme, 1)}})
	awaitConnected(t, a, 2)
	awaitConnected(t, b, 1)
	return a, b
}

func TestOldTransport_onlyProvedPeersOutlastIt(t *testing.T) {
	ca := newTestCA(t)
	for scheme, old := range map[string]func(*Config){"http": plaintext, "https": sharedCertificate(t)} {
		for name, peer := range map[string]struct {
			settings func(*Config)
			proved   bool
		}{
			"old flags":      {old, false},
			"another secret": {newTestCA(t).withOldTransport(t, 2, old), false},
			"same secret":    {ca.withOldTransport(t, 2, old), true},
		} {
			t.Run(scheme+"/"+name, func(t *testing.T) {
				a, b := connect(t, scheme, ca.withOldTransport(t, 1, old), peer.settings)
				if err := call(t, a, 2, "before", testTimeout); err != nil || a.Proved(2) != peer.proved {
					t.Fatalf("proved %t, call: %v", a.Proved(2), err)
				}

				a.CloseOld()
				if err := call(t, a, 2, "after", testTimeout); (err == nil) != peer.proved {
					t.Errorf("call after the close: %v", err)
				}
				for from, to := range map[*Mesh]uint64{a: 2, b: 1} {
					if _, err := from.dial(t.Context(), from.Peer(to), statusOf(from, to).URLs[0]); (err == nil) != peer.proved {
						t.Errorf("dial of member %d after the close: %v", to, err)
					}
				}
			})
		}
	}
}

func TestOldTransport_replacedAfterAnAccidentalFallback(t *testing.T) {
	ca := newTestCA(t)
	var works atomic.Bool
	a, _ := connect(t, "http", func(c *Config) {
		ca.withOldTransport(t, 1, plaintext)(c)
		c.Old.Retry = 10 * time.Millisecond
		c.Refusal = func(tls.ConnectionState) error {
			if works.Load() {
				return nil
			}
			return ErrNotMember
		}
	}, ca.withOldTransport(t, 2, plaintext))
	if a.Proved(2) {
		t.Fatal("a rejected certificate counts as proof")
	}
	works.Store(true)
	testkit.Until(t, "the peer is proved", func() bool { return a.Proved(2) })
}

func TestOldTransport_keepsItsRevocations(t *testing.T) {
	old := sharedCertificate(t)
	a, b := connect(t, "https", func(c *Config) {
		newTestCA(t).withOldTransport(t, 1, old)(c)
		c.Times.Ping = time.Hour
		c.Old.Revoked = func([]*x509.Certificate) error { return ErrRevoked }
	}, old)
	s := a.Peer(2).route()
	s.keepalive(time.Now())
	if err := s.closeCause(); !errors.Is(err, ErrRevoked) {
		t.Errorf("the session has ended with %v", err)
	}
	b.Close()
	testkit.Until(t, "closed sockets are forgotten", func() bool {
		a.old.mu.Lock()
		defer a.old.mu.Unlock()
		return len(a.old.open) == 0
	})
}

func TestCloseOld_closesHTTPConnections(t *testing.T) {
	a, url := tcpMesh(t, 1, newTestCA(t).withOldTransport(t, 1, plaintext))
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(testTimeout))

	responses := bufio.NewReader(conn)
	get := func() error {
		fmt.Fprint(conn, "GET /version HTTP/1.1\r\nHost: a\r\n\r\n")
		resp, err := http.ReadResponse(responses, nil)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		_, err = io.ReadAll(resp.Body)
		return err
	}

	if err := get(); err != nil {
		t.Fatal(err)
	}

	a.CloseOld()
	if err := get(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("request after the close: %v", err)
	}
}
