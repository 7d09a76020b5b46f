package follow

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// heartbeatCounter counts heartbeats.
type heartbeatCounter struct {
	conclavepb.Relay_ServeClient
	sent atomic.Int32
}

func (b *heartbeatCounter) Send(*conclavepb.RelayAnswer) error {
	b.sent.Add(1)
	return nil
}

// After a stall longer than the members' timeout, pending requests are not executed.
func TestRelayStream_stalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		b := &heartbeatCounter{}
		s := &relayStream{Relay_ServeClient: b, lastHeartbeat: time.Now()}
		go s.sendHeartbeats(t.Context(), ctx, cancel)

		time.Sleep(10 * heartbeatInterval)
		synctest.Wait()
		if s.stalled() || ctx.Err() != nil || b.sent.Load() < 9 {
			t.Fatalf("%d heartbeats in %v, late %t", b.sent.Load(), 10*heartbeatInterval, s.stalled())
		}

		s.mu.Lock()
		s.lastHeartbeat = time.Now().Add(-heartbeatTimeout - time.Second)
		s.mu.Unlock()
		if !s.stalled() {
			t.Error("a request is accepted after a stall")
		}

		before := b.sent.Load()
		time.Sleep(2 * heartbeatInterval)
		synctest.Wait()
		if ctx.Err() == nil || b.sent.Load() != before {
			t.Error("the stream stays open after a stall")
		}
	})
}

// No client write is relayed to a source before it is verified, or after its connection is lost.
func TestRelay_unverifiedSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &relaySource{verified: new(verifiedSource)} // without a connection
		expectRefused := func(when string) {
			_, err := source.call(t.Context(), &conclavepb.RelayRequest{Method: "/etcdserverpb.KV/Put", TimeoutMs: 1000})
			if status.Convert(err).Message() != client.NoRelay {
				t.Errorf("%s: %v", when, err)
			}
		}

		expectRefused("before verification")

		ctx, disconnect := context.WithCancel(t.Context())
		if source.verified.set(ctx); !source.verified.ok() {
			t.Error("a verified source gets no requests")
		}

		disconnect()
		expectRefused("after the connection broke")
	})
}
