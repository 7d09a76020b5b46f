package cluster_test

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// forwarder passes TCP connections on to another address. Its settings apply to new connections.
type forwarder struct {
	net.Listener
	down  atomic.Bool               // close them at once
	quota atomic.Pointer[byteQuota] // nil for no limit
}

// forward starts a forwarder that runs until the test ends.
func forward(t *testing.T, listen, target string) *forwarder {
	t.Helper()
	ln := testcluster.Listen(t, listen)
	dial := testcluster.Dialer(t)
	f := &forwarder{Listener: ln}

	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() {
		for {
			from, err := ln.Accept()
			if err != nil {
				return
			}
			if f.down.Load() {
				_ = from.Close()
				continue
			}

			to, err := dial(ctx, "tcp", target)
			if err != nil {
				_ = from.Close()
				continue
			}

			closeBoth := func() { _, _ = from.Close(), to.Close() }
			context.AfterFunc(ctx, closeBoth)
			quota := f.quota.Load()
			pass := func(dst, src net.Conn) {
				defer closeBoth()
				_, _ = io.Copy(quotaWriter{dst, quota}, src)
			}
			work.Go(func() { pass(from, to) })
			work.Go(func() { pass(to, from) })
		}
	})

	t.Cleanup(func() {
		cancel()
		_ = ln.Close()
		work.Wait()
	})
	return f
}

// byteQuota limits the bytes that a set of connections carries, in both directions together.
type byteQuota struct {
	limit int64
	used  atomic.Int64
}

// quotaWriter silently drops everything beyond its quota, as a failed network does.
type quotaWriter struct {
	to    io.Writer
	quota *byteQuota
}

func (w quotaWriter) Write(p []byte) (int, error) {
	if w.quota != nil && w.quota.used.Add(int64(len(p))) > w.quota.limit {
		return len(p), nil
	}
	return w.to.Write(p)
}
