package testkit

import (
	"net"
	"os"
	"testing"
)

// SkipUnlessLoopbackRange skips a test that uses loopback addresses besides 127.0.0.1, if this host lacks them.
// Linux has all of 127.0.0.0/8, but macOS does not.
func SkipUnlessLoopbackRange(t testing.TB) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.254:0") // 127.0.0.2 could be a single alias
	if err != nil {
		SkipHost(t, "needs all of 127.0.0.0/8 as loopback addresses: %v", err)
		return
	}
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
}

// SocketDir returns a temporary directory for Unix sockets. Their paths are limited to about 100 bytes,
// which t.TempDir can exceed on macOS, because it adds the test's name to a long TMPDIR.
func SocketDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "sock") //nolint:usetesting // the path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
