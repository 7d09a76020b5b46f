package service

import (
	"context"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// trackedSource is the source of a member whose store can be listed.
type trackedSource struct {
	source
	*branch.Tracker
}

func (s source) Sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.RequestTimeout)
	defer cancel()
	return s.Node.ReadIndex(ctx)
}

func (s source) State() branch.State {
	view := s.Member.View()
	return branch.State{
		ID: view.BranchID(), Record: view.Branch.Record, Index: view.Applied, Revision: view.KV.Rev(),
	}
}

func (s source) Start(ctx context.Context, r branch.Record, since branch.State) error {
	return s.Member.StartBranch(ctx, fsm.Branch{ID: r.ID, Record: r.String()}, branch.ParseRecord(since.Record).ID)
}
