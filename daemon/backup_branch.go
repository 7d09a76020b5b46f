package daemon

import (
	"context"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// trackedSource is the backupSource of a member whose store can be listed.
type trackedSource struct {
	backupSource
	*branch.Tracker
}

func (s backupSource) Sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.host.Config.RequestTimeout())
	defer cancel()
	return s.node.ReadIndex(ctx)
}

func (s backupSource) State() branch.State {
	view := s.member.View()
	return branch.State{
		ID: view.BranchID(), Record: view.Branch.Record, CanRecord: view.Level >= feature.BackupBranches,
		Index: view.Applied, Revision: view.KV.Rev(),
	}
}

func (s backupSource) Start(ctx context.Context, r branch.Record, since branch.State) error {
	return s.member.StartBranch(ctx, fsm.Branch{ID: r.ID, Record: r.String()}, branch.ParseRecord(since.Record).ID)
}
