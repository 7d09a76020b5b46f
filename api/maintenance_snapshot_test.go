package api

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// fakeSnapshot is a snapshot of zeros.
type fakeSnapshot struct {
	size   int64
	failAt int64 // 0: never
	mu     sync.Mutex
	next   int64
	closed chan struct{}
	once   sync.Once
}

func newFakeSnapshot(size int64) *fakeSnapshot {
	return &fakeSnapshot{size: size, closed: make(chan struct{})}
}

func (s *fakeSnapshot) Size() int64       { return s.size }
func (s *fakeSnapshot) Version() string   { return version.Storage }
func (s *fakeSnapshot) Unconfirmed() bool { return false }
func (s *fakeSnapshot) Close() error      { s.once.Do(func() { close(s.closed) }); return nil }

func (s *fakeSnapshot) Read(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failAt > 0 && s.next >= s.failAt {
		return 0, errors.New("it was given up")
	}
	n := int(min(int64(len(p)), s.size-s.next))
	if n == 0 {
		return 0, io.EOF
	}
	clear(p[:n])
	s.next += int64(n)
	return n, nil
}

// A snapshot is sent in fixed-size blobs and a shorter last one, followed by the checksum. No
// message has a header.
func TestSnapshot_streamsWithTrailer(t *testing.T) {
	f := start(t, "http", nil)
	snap := newFakeSnapshot(3*snapshotChunkBytes + 4096)
	f.backend.snapshot = snap
	f.backend.learner = true // learners serve it too
	stream, err := pb.NewMaintenanceClient(f.dialPlain(t)).Snapshot(testContext(t), &pb.SnapshotRequest{})
	must(t, err)

	var sizes []int
	var data bytes.Buffer
	for remaining := snap.size; ; {
		m, err := stream.Recv()
		must(t, err)
		if m.Header != nil || m.Version != version.Storage {
			t.Errorf("message with header %v and version %q", m.Header, m.Version)
		}

		if remaining == 0 {
			if sum := sha256.Sum256(data.Bytes()); !bytes.Equal(m.Blob, sum[:]) || m.RemainingBytes != 0 {
				t.Errorf("trailer %x, want %x", m.Blob, sum)
			}
			break
		}

		remaining -= int64(len(m.Blob))
		if m.RemainingBytes != uint64(remaining) {
			t.Errorf("remaining %d, want %d", m.RemainingBytes, remaining)
		}
		sizes = append(sizes, len(m.Blob))
		data.Write(m.Blob)
	}

	if len(sizes) != 4 || sizes[0] != 31<<10 || sizes[3] != 4096 {
		t.Errorf("blobs of %v bytes", sizes)
	}
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("after the trailer: %v", err)
	}
	<-snap.closed
}

// A client that stalls or reads too slowly is disconnected, and the snapshot is closed. There is
// also a deadline for the whole transfer.
func TestSnapshot_endsSlowReaders(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name string
		pace snapshotPace
		text string
	}{
		{"stalled", snapshotPace{minBytes: 1, window: 100 * time.Millisecond, baseTimeout: time.Hour, rate: 1 << 40}, "the client took less than 1 bytes"},
		{"endless", snapshotPace{minBytes: 0, window: time.Hour, baseTimeout: 200 * time.Millisecond, rate: 1 << 40}, "was not read within"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := start(t, "http", func(o *Options) { o.snapshotPace = tt.pace })
			snap := newFakeSnapshot(1 << 30)
			f.backend.snapshot = snap
			stream, err := pb.NewMaintenanceClient(f.dialPlain(t)).Snapshot(testContext(t), &pb.SnapshotRequest{})
			must(t, err)

			select {
			case <-snap.closed: // the client is not reading
			case <-time.After(time.Minute):
				t.Fatal("the snapshot is still open")
			}

			for err == nil {
				_, err = stream.Recv()
			}
			wantStatus(t, "stream", err, codes.DeadlineExceeded, tt.text)
		})
	}
}

// If the member aborts a snapshot, the client gets the reason and no checksum.
func TestSnapshot_reportsAbortReason(t *testing.T) {
	f := start(t, "http", nil)
	c := pb.NewMaintenanceClient(f.dialPlain(t))
	stream, err := c.Snapshot(testContext(t), &pb.SnapshotRequest{})
	must(t, err)
	_, err = stream.Recv()
	wantStatus(t, "refused", err, codes.ResourceExhausted, "too many snapshots")

	snap := newFakeSnapshot(10 * snapshotChunkBytes)
	snap.failAt = 2 * snapshotChunkBytes
	f.backend.snapshot = snap
	stream, err = c.Snapshot(testContext(t), &pb.SnapshotRequest{})
	must(t, err)

	var got int
	for {
		m, err := stream.Recv()
		if err != nil {
			wantStatus(t, "aborted", err, codes.Aborted, "etcdserver: it was given up")
			break
		}
		got += len(m.Blob)
	}
	if got != 2*snapshotChunkBytes {
		t.Errorf("got %d bytes before the error", got)
	}
}

// A client gets the native format only if it requests it.
func TestSnapshot_nativeForm(t *testing.T) {
	f := start(t, "http", nil)
	c := pb.NewMaintenanceClient(f.dialPlain(t))
	for i, ctx := range []context.Context{
		testContext(t),
		metadata.AppendToOutgoingContext(testContext(t), conclavepb.SnapshotFormKey, "other"),
		metadata.AppendToOutgoingContext(testContext(t), conclavepb.SnapshotFormKey, conclavepb.SnapshotNative),
	} {
		f.backend.snapshot = newFakeSnapshot(4096)
		stream, err := c.Snapshot(ctx, &pb.SnapshotRequest{})
		must(t, err)
		for err == nil {
			_, err = stream.Recv()
		}
		// The counter is cumulative, and only the third call increments it.
		if got, want := f.backend.nativeSnapshots.Load(), int64(i/2); got != want || !errors.Is(err, io.EOF) {
			t.Errorf("call %d: %d native snapshots, want %d, %v", i, got, want, err)
		}
	}
}

func TestHash_learnersRefuse(t *testing.T) {
	f := start(t, "http", nil)
	c := pb.NewMaintenanceClient(f.dialPlain(t))

	h, err := c.HashKV(testContext(t), &pb.HashKVRequest{})
	must(t, err)
	if h.Hash != 6 || h.CompactRevision != -1 || h.HashRevision != 1 || h.Header.GetMemberId() != 7 {
		t.Errorf("HashKV: %v", h)
	}

	_, err = c.HashKV(testContext(t), &pb.HashKVRequest{Revision: 9})
	wantStatus(t, "future", err, codes.OutOfRange, "etcdserver: mvcc: required revision is a future revision")
	if h, err := c.Hash(testContext(t), &pb.HashRequest{}); err != nil || h.Hash != 5 {
		t.Errorf("Hash: %v, %v", h, err)
	}

	f.backend.mu.Lock()
	f.backend.learner = true
	f.backend.mu.Unlock()
	_, err = c.HashKV(testContext(t), &pb.HashKVRequest{})
	wantStatus(t, "HashKV", err, codes.FailedPrecondition, "etcdserver: rpc not supported for learner")
	_, err = c.Hash(testContext(t), &pb.HashRequest{})
	wantStatus(t, "Hash", err, codes.FailedPrecondition, "etcdserver: rpc not supported for learner")
}
