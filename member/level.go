package member

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"time"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// levelRetryDelay is the pause after a failed proposal of a level, unless the state or the leader
// changes first.
const levelRetryDelay = time.Second

// level returns the feature level that this member reports to the cluster.
func (m *Member) level() uint32 { return cmp.Or(m.cfg.Level, fsm.NewestLevel) }

// checkLevel refuses kinds of requests that some member of the cluster may not understand,
// because a member that finds an unknown kind in its log has to stop. Error: ErrNotCapable.
func (m *Member) checkLevel(kind fsm.Kind) error {
	if level := fsm.LevelOf(kind); level > fsm.FirstLevel && level > m.View().Level {
		return ErrNotCapable
	}
	return nil
}

// foundingWait is how long checkFounded waits for members that are starting right now.
const foundingWait = 2 * time.Second

// checkFounded refuses to delete a user while a new or restored cluster with CAs waits for its
// feature level. At the first level the user's certificates would stay valid, and identify a later
// user of the same name. Error: ErrFounding.
func (m *Member) checkFounded(ctx context.Context, kind fsm.Kind) error {
	if kind != fsm.KindUserDelete {
		return nil
	}
	timeout := time.After(foundingWait)
	for {
		changed := m.Changed()
		if view := m.View(); view.Level > fsm.FirstLevel || len(view.Ledger.Trust().GetGenerations()) == 0 {
			return nil
		}
		select {
		case <-changed:
		case <-timeout:
			return ErrFounding
		case <-ctx.Done():
			return ErrFounding
		}
	}
}

// raiseLevel raises the feature level of a new cluster, as the leader, to the highest one that all initial
// members support. An existing cluster keeps its level until FinishUpgrade, so that each member can be rolled
// back to its previous version.
func (m *Member) raiseLevel() {
	m.repeatOnChange(func() (retryAfter time.Duration, done bool) {
		view := m.View()
		level := view.Members.Capable()

		// Only an imported state that has kept its checksums is at this level without an incarnation ID.
		imported := view.Level >= fsm.IncarnationLevel && view.Incarnation == ""
		newCluster := m.cfg.Founding || imported
		atMaxLevel := level > 0 && level <= view.Level

		// Stop if only FinishUpgrade may raise the level, or if it cannot go higher.
		if view.Level > fsm.FirstLevel && (!newCluster || atMaxLevel) {
			return 0, true
		}
		// Wait until all members support a higher level and this member is the leader.
		if level <= view.Level || m.Leader() != m.cfg.ID {
			return 0, false
		}

		if err := m.proposeLevel(level); err != nil && m.ctx.Err() == nil {
			m.cfg.Log.Warn().Err(err).Uint32("feature-level", level).Msg("failed to commit the feature level; retrying")
		}
		return levelRetryDelay, false
	})
}

// AwaitLevel returns when the cluster has feature.OldestServed or a higher level. Errors: those of ctx.
func (m *Member) AwaitLevel(ctx context.Context) error {
	for {
		changed := m.Changed()
		if m.View().Level >= feature.OldestServed {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (m *Member) proposeLevel(level uint32) error {
	req := &conclavepb.FeatureLevel{Level: level}
	if level >= fsm.IncarnationLevel {
		req.Incarnation = newIncarnation()
	}
	err := m.proposeInternal(m.ctx, fsm.KindFeatureLevel, req)
	if err == nil {
		m.cfg.Log.Info().Uint32("feature-level", level).Msg("raised the feature level")
	}
	return err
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
