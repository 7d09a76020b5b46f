package member

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/corruption"
	"github.com/conclave-kv/conclave/mesh"
)

// Damaged reports whether this member's data differ from a majority's. Such a member answers no
// requests about keys. Damaged does not block.
func (m *Member) Damaged() bool {
	a, raised := m.View().Alarms.Get(pb.AlarmType_CORRUPT, m.cfg.ID)
	return raised && a.Own
}

// Corrupt reports whether clients should use another member, because this one is damaged or
// a user has declared the cluster corrupt. It does not block.
func (m *Member) Corrupt() bool { return m.Damaged() || m.View().Alarms.StopWrites() }

// CheckAtStart compares this member's data with the others' before it serves clients, if
// Config.InitialCorruptCheck is set. See corruption.Checker.AtStart. A member that has just
// received its state from the leader, with a checksum, skips that: all members would read all of
// their data, to find what the comparison after the next compaction finds too.
func (m *Member) CheckAtStart(ctx context.Context) error {
	if m.installed.Load() && !m.Damaged() {
		return nil
	}
	return m.checker.AtStart(ctx)
}

func newChecker(m *Member) *corruption.Checker {
	return corruption.New(corruption.Config{
		ID: m.cfg.ID, Name: m.cfg.Name,
		AtStart:   m.cfg.InitialCorruptCheck,
		Compacted: m.cfg.CompactHashCheck, CompactedEvery: m.cfg.CompactHashCheckTime, NewestEvery: m.cfg.CorruptCheckTime,
		RequestTimeout: m.cfg.RequestTimeout, Checksummed: m.machine.Checksummed, Log: m.cfg.Log,
	}, corruptionHost{m})
}

// corruptionHost is the Member as its corruption.Checker sees it.
type corruptionHost struct{ *Member }

func (h corruptionHost) DatabaseBytes() int64 { return h.machine.Used() }

func (h corruptionHost) Linearize(ctx context.Context) error { return h.linearizeWithTimeout(ctx) }

func (h corruptionHost) HashHistory(revision int64, pause func() error) (kv.Hash, error) {
	return h.machine.HashKVThrottled(revision, pause)
}

func (h corruptionHost) AskHash(ctx context.Context, member uint64, request []byte) ([]byte, error) {
	resp, err := h.mesh.Call(ctx, member, kindHashKV, request)
	if errors.Is(err, mesh.ErrUnreachable) {
		err = fmt.Errorf("%w: %w", corruption.ErrUnreachable, err)
	}
	return resp, err
}

// handleHash answers another member's Checker.
func (m *Member) handleHash(ctx context.Context, _ uint64, request []byte) ([]byte, error) {
	return m.checker.Answer(ctx, request)
}
