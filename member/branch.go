package member

import (
	"context"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// StartBranch records the branch that the cluster's backups belong to from now on. It has no effect
// unless replaces is the ID in View.Branch. Errors: those of a proposal.
func (m *Member) StartBranch(ctx context.Context, b fsm.Branch, replaces string) error {
	return m.proposeInternal(ctx, fsm.KindBranch, &conclavepb.BackupBranch{Id: b.ID, Record: b.Record, Replaces: replaces})
}
