package listener

import (
	"bytes"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var must = testkit.Must

// parseURLs parses URLs that are known to be valid.
func parseURLs(t testing.TB, raw ...string) []url.URL {
	t.Helper()
	var out []url.URL
	for _, r := range raw {
		u, err := url.Parse(r)
		must(t, err)
		out = append(out, *u)
	}
	return out
}

// startHTTP serves HTTP on one socket with the given number of handshake slots.
func startHTTP(t *testing.T, slots int, changes ...func(*Mux)) *acceptor {
	t.Helper()
	ls, err := Listen(Config{ClientURLs: parseURLs(t, "http://127.0.0.1:0")})
	must(t, err)
	m, err := New(Options{Listeners: ls, Registry: prometheus.NewRegistry(), Log: zerolog.Nop(), HandshakeTimeout: time.Minute, MaxHandshakes: slots})
	must(t, err)
	for _, change := range changes {
		change(m)
	}

	server := &http.Server{Handler: http.NotFoundHandler()}
	go func() { _ = server.Serve(m.HTTP(RoleClient)) }()
	m.Start()
	t.Cleanup(func() {
		m.StopAccepting()
		_ = server.Close()
		m.Close()
	})
	return m.acceptors[0]
}

func TestAcceptor_slotsBoundPendingConnections(t *testing.T) {
	a := startHTTP(t, 2)
	began := time.Now()
	var silent []net.Conn
	for range 2 {
		c, err := net.Dial("tcp", a.socket.Addr().String())
		must(t, err)
		silent = append(silent, c)
	}
	testkit.Until(t, "both slots to be taken", func() bool { return a.slotsTaken.Load() == 2 })

	client := http.Client{Timeout: 200 * time.Millisecond}
	if _, err := client.Get("http://" + a.socket.Addr().String() + "/version"); err == nil && time.Since(began) < evictAfter {
		t.Error("a request was served although all slots are taken")
	}

	for _, c := range silent {
		_ = c.Close()
	}
	client.Timeout = time.Minute
	testkit.Until(t, "a request to be served", func() bool {
		resp, err := client.Get("http://" + a.socket.Addr().String() + "/version")
		if err == nil {
			_ = resp.Body.Close()
		}
		return err == nil
	})
	client.CloseIdleConnections()
}

// Silent connections do not lock other clients out, even if there are more of them than slots.
func TestPR22143_noHeaders(t *testing.T) {
	a := startHTTP(t, 2)
	for range 3 {
		c, err := net.Dial("tcp", a.socket.Addr().String())
		must(t, err)
		t.Cleanup(func() { _ = c.Close() })
	}
	testkit.Until(t, "the slots to be taken", func() bool { return a.slotsTaken.Load() == 2 })

	client := http.Client{Timeout: 40 * time.Second}
	resp, err := client.Get("http://" + a.socket.Addr().String() + "/version")
	must(t, err)
	_ = resp.Body.Close()
	client.CloseIdleConnections()
}

func TestCloseLog_expiredCertificate(t *testing.T) {
	var log bytes.Buffer
	m, err := New(Options{Listeners: &Listeners{}, Registry: prometheus.NewRegistry(), Log: zerolog.New(zerolog.SyncWriter(&log))})
	must(t, err)
	defer m.Close()

	client, server := net.Pipe()
	m.closeAtExpiry(newConn(server), time.Now())
	if _, err := client.Read(make([]byte, 1)); err == nil || !strings.Contains(log.String(), "certificate has expired") {
		t.Errorf("the client got %v, and the log is %q", err, &log)
	}
}
