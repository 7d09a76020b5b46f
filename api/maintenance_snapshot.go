package api

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
)

// snapshotChunkBytes is the size of the data in one message of a snapshot, in bytes. etcd sends 32 KiB. But
// a Go client clears a buffer of 1 MiB for each message that is longer than that with its other fields.
const snapshotChunkBytes = 31 << 10

// snapshotPace limits how slowly a client may read a snapshot, because every open snapshot
// occupies disk space of the member.
type snapshotPace struct {
	// In every period `within`, the client must read at least `least` bytes.
	minBytes int64
	window   time.Duration
	// A stream may last `base`, and one more second for every `rate` bytes.
	baseTimeout time.Duration
	rate        int64
}

// defaultPace allows more than three hours for 8 GiB.
var defaultPace = snapshotPace{minBytes: 1 << 20, window: 30 * time.Second, baseTimeout: time.Hour, rate: 1 << 20}

// maxDuration returns how long a stream of size bytes may last.
func (p snapshotPace) maxDuration(size int64) time.Duration {
	return p.baseTimeout + time.Duration(size/p.rate)*time.Second
}

// Snapshot streams the state file and, in the last message, its SHA-256. As in etcd there is no
// header. Send blocks while the client does not read. So a separate goroutine sends. It ends
// soon after this call does, since Send then fails.
func (s *maintenanceService) Snapshot(_ *pb.SnapshotRequest, srv pb.Maintenance_SnapshotServer) error {
	ctx := srv.Context()
	open := s.backend.Snapshot
	if form := metadata.ValueFromIncomingContext(ctx, conclavepb.SnapshotFormKey); len(form) > 0 && form[0] == conclavepb.SnapshotNative {
		open = s.backend.NativeSnapshot
	} else if s.relay.Active() {
		if err := s.relay.Sync(ctx); err != nil {
			return err
		}
	}

	snap, err := open(ctx)
	if err != nil {
		return err
	}
	defer snap.Close() //nolint:errcheck // it was only read
	if snap.Unconfirmed() {
		srv.SetTrailer(metadata.Pairs(conclavepb.SnapshotUnconfirmedKey, "true"))
	}

	var sent atomic.Int64
	done := make(chan error, 1)
	s.sending.Go(func() { done <- sendSnapshot(snap, srv, &sent) })

	pace := s.pace
	tick := time.Tick(pace.window)
	deadline := time.After(pace.maxDuration(snap.Size()))
	for sentAtLastTick := int64(0); ; {
		changed := s.authorizer.Changed()
		// End the stream when its user loses the permission.
		if err := auth.Reauthorize(s.authorizer.AuthView(), auth.FromContext(ctx), pb.Maintenance_Snapshot_FullMethodName, nil, nil); err != nil {
			return err
		}

		select {
		case <-changed:
			continue
		case err := <-done:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-deadline:
			return status.Errorf(codes.DeadlineExceeded, "etcdserver: snapshot of %d bytes was not read within %v", snap.Size(), pace.maxDuration(snap.Size()))
		case <-tick:
		}

		// A period has passed: abort if the client read too little in it.
		sentNow := sent.Load()
		if sentNow-sentAtLastTick < pace.minBytes {
			return status.Errorf(codes.DeadlineExceeded, "etcdserver: snapshot was ended at byte %d of %d: the client took less than %d bytes in %v", sentNow, snap.Size(), pace.minBytes, pace.window)
		}
		sentAtLastTick = sentNow
	}
}

// sendSnapshot sends a whole snapshot, and counts the bytes that the transport has taken.
func sendSnapshot(snap member.Snapshot, srv pb.Maintenance_SnapshotServer, sent *atomic.Int64) error {
	sum := sha256.New()
	buf := make([]byte, snapshotChunkBytes) // both servers have encoded a message when Send returns
	for remaining := snap.Size(); remaining > 0; {
		blob := buf[:min(remaining, snapshotChunkBytes)]
		if _, err := io.ReadFull(snap, blob); err != nil {
			return snapshotError(err)
		}
		remaining -= int64(len(blob))
		sum.Write(blob)
		if err := srv.Send(&pb.SnapshotResponse{RemainingBytes: uint64(remaining), Blob: blob, Version: snap.Version()}); err != nil {
			return err
		}
		sent.Add(int64(len(blob)))
	}
	return srv.Send(&pb.SnapshotResponse{Blob: sum.Sum(nil), Version: snap.Version()})
}

// snapshotError returns the client's error for a snapshot that the member aborted.
func snapshotError(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		err = fmt.Errorf("the state file is shorter than it was: %w", err)
	}
	return status.Error(codes.Aborted, "etcdserver: "+err.Error())
}
