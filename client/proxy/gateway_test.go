package proxy

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// serveEcho starts a server that responds once its client has half-closed the connection.
func serveEcho(t *testing.T, address string) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })

	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				request, _ := io.ReadAll(conn)
				_, _ = conn.Write(append([]byte(ln.Addr().String()+" heard "), request...))
			}()
		}
	}()

	return ln
}

// startGateway runs a gateway until the test ends, and returns a function that sends through it.
func startGateway(t *testing.T, retry time.Duration, addresses ...string) (send func(string) string) {
	t.Helper()
	ln := loopbackListener(t)
	serveGateway(t, newGateway(addresses, retry, new(net.Dialer).DialContext, zerolog.Nop()), ln)
	return func(text string) string { return exchange(t, ln.Addr().String(), text) }
}

// Connections are distributed round-robin, and skip failed endpoints until they recover.
func TestGateway_endpoints(t *testing.T) {
	t.Parallel()
	a := serveEcho(t, testkit.Addr(t))
	b := serveEcho(t, testkit.Addr(t))
	send := startGateway(t, 20*time.Millisecond, a.Addr().String(), b.Addr().String())

	usesBothEndpoints := func() bool {
		first := send("x")
		second := send("x")
		return first != second && first != "" && second != ""
	}
	if !usesBothEndpoints() {
		t.Fatal("two connections went to one endpoint")
	}

	_ = b.Close()
	for range 5 {
		if got := send("y"); got != a.Addr().String()+" heard y" {
			t.Fatalf("got the response %q", got)
		}
	}

	serveEcho(t, b.Addr().String())
	testkit.Until(t, "the recovered endpoint to get connections", usesBothEndpoints)
}

// Failed endpoints are still tried if there is no other.
func TestGateway_allEndpointsFailed(t *testing.T) {
	t.Parallel()
	a := serveEcho(t, testkit.Addr(t))
	send := startGateway(t, time.Hour, a.Addr().String())
	_ = a.Close()
	if got := send("x"); got != "" {
		t.Fatalf("got %q without an endpoint", got)
	}
	serveEcho(t, a.Addr().String())
	if got := send("x"); got == "" {
		t.Fatal("the only endpoint is not retried")
	}
}

func TestRejectLoop_ownAddress(t *testing.T) {
	t.Parallel()
	listenAddr := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 23790}
	if err := rejectLoop(t.Context(), listenAddr, []string{"127.0.0.1:2379", "127.0.0.2:23790"}); err != nil {
		t.Errorf("other addresses: %v", err)
	}
	if err := rejectLoop(t.Context(), listenAddr, []string{"localhost:23790"}); err == nil {
		t.Error("a gateway that forwards to itself was accepted")
	}
	if err := rejectLoop(t.Context(), &net.TCPAddr{IP: net.IPv6zero, Port: 23790}, []string{"127.0.0.1:23790"}); err == nil {
		t.Error("a gateway on all addresses that forwards to itself was accepted")
	}
}
