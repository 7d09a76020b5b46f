package member

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// level returns the feature level that this member reports to the cluster.
func (m *Member) level() uint32 { return cmp.Or(m.cfg.Level, fsm.NewestLevel) }

// checkLevel refuses kinds of requests that some member of the cluster may not understand,
// because a member that finds an unknown kind in its log has to stop. Error: ErrNotCapable.
func (m *Member) checkLevel(kind fsm.Kind) error {
	if fsm.LevelOf(kind) > m.View().Level {
		return ErrNotCapable
	}
	return nil
}

func (m *Member) proposeLevel(level uint32) error {
	err := m.proposeInternal(m.ctx, fsm.KindFeatureLevel, levelRequest(level))
	if err == nil {
		m.logRaised(level)
	}
	return err
}

func (m *Member) logRaised(level uint32) {
	m.cfg.Log.Info().Uint32("feature-level", level).Msg("raised the feature level")
}

// levelRequest returns the request for a level. The cluster keeps its incarnation ID, if it has one already.
func levelRequest(level uint32) *conclavepb.FeatureLevel {
	return &conclavepb.FeatureLevel{Level: level, Incarnation: newIncarnation()}
}

// newIncarnation returns 32 random hexadecimal digits.
func newIncarnation() string {
	var id [16]byte
	rand.Read(id[:]) // never fails
	id[0] |= 0x80    // in a backup store, the names of segments then sort after those of snapshots
	return hex.EncodeToString(id[:])
}

// UpgradeStatus returns the feature levels of the cluster and its members. The read is
// linearizable. Errors: those of a read.
func (m *Member) UpgradeStatus(ctx context.Context) (*conclavepb.UpgradeStatusResponse, error) {
	if err := m.linearizeWithTimeout(ctx); err != nil {
		return nil, err
	}
	view := m.View()
	resp := &conclavepb.UpgradeStatusResponse{Level: view.Level, Capable: view.Members.Capable(), Incarnation: view.Incarnation, BackupBranch: view.BranchID()}
	for _, e := range view.Members.All() {
		resp.Members = append(resp.Members, &conclavepb.MemberLevel{Id: e.ID, Name: e.Name, Level: e.Level})
	}
	return resp, nil
}

// FinishUpgrade raises the feature level to the highest one that all members understand. It does
// nothing if that is active already. Errors: ErrLevelNotReady, those of a read and of a
// proposal.
func (m *Member) FinishUpgrade(ctx context.Context) (*conclavepb.UpgradeStatusResponse, error) {
	status, err := m.UpgradeStatus(ctx)
	if err != nil {
		return status, err
	}
	if status.Capable == 0 {
		return nil, ErrLevelNotReady
	}
	if status.Capable <= status.Level {
		return status, nil
	}
	if err := m.proposeLevel(status.Capable); err != nil {
		return nil, err
	}
	return m.UpgradeStatus(ctx)
}
