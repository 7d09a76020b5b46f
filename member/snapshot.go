package member

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// maxSnapshots bounds how many clients read a snapshot of this member at the same time. Each may
// keep disk space, and all of them share the disk with writes.
const maxSnapshots = 4

// Snapshot is a copy of the state file that a client may read at its own pace. If the member has
// to end it early, Read returns the reason. Close may be called while Read runs.
type Snapshot interface {
	// Size returns the exact size of the copy in bytes.
	Size() int64
	// Version returns the storage version in the file.
	Version() string
	// Unconfirmed reports whether the copy was taken without a leader, and so may lack acknowledged writes.
	Unconfirmed() bool
	io.ReadCloser
}

// Snapshot opens a copy of this member's state in etcd's format. It contains every write that any member
// acknowledged before the call. If no leader can confirm that, it contains this member's local state, so that
// even the last member of a cluster can be backed up. A slow reader is cut off before it harms others:
// fsm.Backup bounds the disk space that a copy pins, and package api bounds the time. Error:
// ErrTooManySnapshots.
func (m *Member) Snapshot(ctx context.Context) (Snapshot, error) {
	return m.snapshotFor(ctx, func(s *snapshot) error { return s.MakePlain(ctx.Err) })
}

// NativeSnapshot is Snapshot with compressed values as they are in the state file. Only conclave can
// read it.
func (m *Member) NativeSnapshot(ctx context.Context) (Snapshot, error) {
	return m.snapshotFor(ctx, func(s *snapshot) error { return s.MakeNative(ctx.Err) })
}

func (m *Member) snapshotFor(ctx context.Context, prepare func(*snapshot) error) (Snapshot, error) {
	if m.snapshots.Add(1) > maxSnapshots {
		m.snapshots.Add(-1)
		return nil, ErrTooManySnapshots
	}

	s, err := m.openSnapshot(ctx)
	if err != nil {
		m.snapshots.Add(-1)
		return nil, err
	}
	if err := prepare(s); err != nil {
		_ = s.Close() // it was only read
		return nil, err
	}
	return s, nil
}

func (m *Member) openSnapshot(ctx context.Context) (*snapshot, error) {
	if err := m.Shown(ctx); err != nil {
		return nil, err
	}

	unconfirmed := true
	if m.Leader() == 0 {
		m.cfg.Log.Warn().Msg("no leader; the snapshot contains this member's local state, which may be stale")
	} else if err := m.linearizeWithTimeout(ctx); err != nil {
		if ctx.Err() != nil || m.ctx.Err() != nil {
			return nil, err
		}
		m.cfg.Log.Warn().Err(err).Msg("cannot confirm the leader; the snapshot contains this member's local state, which may be stale")
	} else {
		unconfirmed = false
	}

	if err := m.flush(ctx); err != nil {
		return nil, err
	}
	b, err := m.machine.Backup()
	if err != nil {
		return nil, err
	}
	return &snapshot{Backup: b, m: m, openedAt: time.Now(), unconfirmed: unconfirmed}, nil
}

// BeginCommit starts to write the applied changes to the state file, without waiting for that. It is
// for raftstore.Config.BeginCommit.
func (m *Member) BeginCommit() { m.committer.flush() }

// flush waits until the state file has everything that was applied before the call.
func (m *Member) flush(ctx context.Context) error {
	applied := m.machine.Applied()
	m.committer.flush()
	return m.committer.await(ctx, func() bool {
		index, _ := m.machine.Synced().Position()
		return index >= applied
	})
}

// Hash returns a checksum of everything that this member has applied.
func (m *Member) Hash(ctx context.Context) (*pb.HashResponse, error) {
	if err := m.hashLock.acquire(ctx); err != nil {
		return nil, err
	}
	defer m.hashLock.release()
	if err := m.flush(ctx); err != nil {
		return nil, err
	}

	revision := m.View().KV.Rev()
	start := time.Now()
	sum, err := m.machine.Hash()
	m.metrics.hash.Observe(time.Since(start).Seconds())
	if err != nil {
		return nil, err
	}
	return &pb.HashResponse{Header: m.Header(revision), Hash: sum}, nil
}

// HashKV returns a checksum of the history up to a revision, 0 for this member's newest one.
// Equal histories have equal checksums, in conclave and in etcd.
func (m *Member) HashKV(ctx context.Context, revision int64) (*pb.HashKVResponse, error) {
	if err := m.Shown(ctx); err != nil {
		return nil, err
	}
	if err := m.hashLock.acquire(ctx); err != nil {
		return nil, err
	}
	defer m.hashLock.release()

	start := time.Now()
	h, err := m.machine.HashKV(revision)
	m.metrics.hashRev.Observe(time.Since(start).Seconds())
	if err != nil {
		return nil, err
	}

	return &pb.HashKVResponse{
		Header:          m.Header(h.CurrentRev),
		Hash:            h.Sum,
		CompactRevision: h.CompactRev,
		HashRevision:    h.Revision,
	}, nil
}

// chanMutex lets only one request hash at a time, because hashing reads the whole file.
type chanMutex chan struct{}

func (t chanMutex) acquire(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	}
}

func (t chanMutex) release() { <-t }

// snapshot is a Snapshot for a client. It counts against maxSnapshots until it is closed.
type snapshot struct {
	*fsm.Backup
	m         *Member
	openedAt  time.Time
	bytesRead atomic.Int64
	closeOnce sync.Once
	staged    bool // it counts as a backup only if BackedUp says so

	unconfirmed bool
}

// Unconfirmed reports whether the snapshot may lack acknowledged writes, because no leader
// confirmed it.
func (s *snapshot) Unconfirmed() bool { return s.unconfirmed }

func (s *snapshot) Read(p []byte) (int, error) {
	n, err := s.Backup.Read(p)
	s.bytesRead.Add(int64(n))
	return n, err
}

func (s *snapshot) Version() string { return version.Storage }

// Close releases the snapshot and records its duration. It counts as saved if it was read completely and is not staged.
func (s *snapshot) Close() error {
	s.closeOnce.Do(func() {
		s.m.snapshots.Add(-1)
		s.m.metrics.snapshots.Observe(time.Since(s.openedAt).Seconds())
		if !s.staged && s.bytesRead.Load() == s.Size() {
			s.m.lastSnapshotAt.Store(&s.openedAt)
		}
	})
	return s.Backup.Close()
}
