package api

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/audit"
)

// A snapshot is sent by a goroutine that briefly outlives its call. It must not write to a finished
// record, whose memory another request may already use: a denied request would then be recorded as
// allowed. This test relies on the race detector.
func TestAudit_snapshotSentLate(t *testing.T) {
	l := auditLog(t, audit.All)
	f := start(t, "http", func(o *Options) { o.Audit = l })
	c := pb.NewMaintenanceClient(f.dialPlain(t))

	for range 50 {
		f.backend.mu.Lock()
		snap := newFakeSnapshot(1 << 30)
		f.backend.snapshot = snap
		f.backend.mu.Unlock()

		ctx, cancel := context.WithCancel(testContext(t))
		stream, err := c.Snapshot(ctx, &pb.SnapshotRequest{})
		must(t, err)
		for range 20 {
			_, err = stream.Recv()
			must(t, err)
		}

		cancel()
		<-snap.closed
	}
}
