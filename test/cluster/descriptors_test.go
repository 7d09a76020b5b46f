package cluster_test

import (
	"context"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Each port gets more connections than the member has descriptors.
func TestDescriptors_leakedOnEveryPort(t *testing.T) {
	testkit.SkipUnlessLong(t)
	t.Parallel()
	c := testproc.NewCluster(t, 2)
	binary := testproc.Binary(t)
	m := c.Members[0]
	peer := c.Members[1]
	clientAddr := net.JoinHostPort(m.IP, m.ClientPort)
	peerAddr := net.JoinHostPort(m.IP, m.PeerPort)
	metricsAddr := testkit.Addr(t)

	m.Proc = testproc.Launch(t, m.Name, m.Home, slices.Concat(
		[]string{"sh", "-c", `ulimit -n 256 && exec "$@"`, "sh", binary, "--listen-metrics-urls", "http://" + metricsAddr},
		m.Flags())...)
	peer.Launch()
	c.AwaitReady()

	writer := m.Client()
	write := func(ctx context.Context) error { return errorOf(writer.Put(ctx, "k", "v")) }
	retryChange(t, "a write", write)

	for _, addr := range []string{clientAddr, metricsAddr, peerAddr} {
		leakConnections(t, addr, "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
	}
	leakConnections(t, peerAddr, "")
	m.Proc.AwaitOutput(time.Minute, "refused a client")

	peer.Proc.Kill()
	peer.Launch()
	retryChange(t, "a write after the peer has reconnected", write)
	for _, addr := range []string{clientAddr, metricsAddr} {
		if _, _, err := (testproc.URLs{MetricsURL: "http://" + addr}).Get("/livez", time.Minute); err != nil {
			t.Errorf("health check at %s: %v", addr, err)
		}
	}

	m.Retry("", binary, "endpoint", "status")
	m.Retry("", binary, "defrag")
	m.Retry("", binary, "snapshot", "save", filepath.Join(c.Dir, "backup.db"))
	if strings.Contains(m.Proc.Output(), "too many open files") {
		t.Error("the member ran out of descriptors")
	}
}

// leakConnections opens 300 connections, sends request on each, and keeps them until the test ends.
func leakConnections(t *testing.T, addr, request string) {
	t.Helper()
	for range 300 {
		conn, err := net.DialTimeout("tcp", addr, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		_, _ = io.WriteString(conn, request) // the member may have refused it
	}
}
