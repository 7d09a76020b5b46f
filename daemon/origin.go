package daemon

import (
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const originRetryInterval = time.Second

// replicateOrigin tells the cluster which restore or recovery has created it, and closes originKnown. Only its initial
// members have that record on disk, but a later restore needs it in every snapshot, and in the data of every member.
func (a *attempt) replicateOrigin() {
	select {
	case <-a.ready:
	case <-a.ctx.Done():
		return
	}

	err := a.proposeOrigin()
	if err != nil && a.ctx.Err() == nil {
		a.log.Warn().Err(err).Msg("cannot record the origin of this cluster; retrying")
	}
	for err != nil {
		if !wait.For(a.ctx, originRetryInterval) {
			return
		}
		err = a.proposeOrigin()
	}
	close(a.originKnown)
}

// proposeOrigin has no effect if this host has no record, or if another member was first.
func (a *attempt) proposeOrigin() error {
	origin := a.host.Recorded().Origin
	view := a.member.View()
	if origin == nil || view.Branch.Record != "" {
		return nil
	}

	record := *origin
	record.ID = view.BranchID()
	return a.member.StartBranch(a.ctx, fsm.Branch{ID: record.ID, Record: record.String()}, "")
}
