package daemon

import (
	"slices"

	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/internal/host/datadir"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// incarnation returns the incarnation ID of this member's cluster, or "" if it knows none.
func (a *attempt) incarnation() string {
	if m := a.table.Load(); m != nil && a.host.ID.Incarnation == "" {
		return m.View().Incarnation
	}
	return a.host.ID.Incarnation
}

// rememberCluster keeps the incarnation ID in the identity, so that the next start can check its
// peers before the state file is open. It also keeps the directory's format, the rejected copies and
// the host's membership up to date.
func (a *attempt) rememberCluster() {
	recorded, path := a.host.Recorded().StateHasIncarnation, a.host.MembershipPath(a.host.ID.Name)
	var members *fsm.Members
	hadLeader := false
	for {
		changed := a.member.Changed()
		view := a.member.View()
		leadership, leaderChanged := a.node.Leadership()
		if leadership.Leader != 0 && !hadLeader {
			hadLeader, members = true, nil
		}
		if !recorded && view.Incarnation != "" {
			written := a.machine.CommitTwice() == nil // the member gets the same error, and stops
			a.host.TryRecord(func(id *datadir.Identity) { id.Incarnation, id.StateHasIncarnation = view.Incarnation, written },
				"cannot record the incarnation ID in the data directory; retrying at the next start")
			recorded, members = true, nil
		}
		if view.Level >= fsm.ChecksumLevel && a.host.Recorded().Format < datadir.ChecksumFormat {
			a.host.TryRecord(func(id *datadir.Identity) { id.Format = datadir.ChecksumFormat },
				"cannot record the new format in the data directory; retrying")
		}
		if rejected := view.Members.Copies(); !slices.Equal(rejected, a.host.Recorded().Copies) {
			a.host.TryRecord(func(id *datadir.Identity) { id.Copies = rejected },
				"cannot record the rejected copies in the data directory; retrying")
		}
		a.repairer.rememberForRepair(view)
		if _, listed := view.Members.Get(a.host.ID.MemberID); listed && path != "" && view.Members != members {
			members = view.Members
			if err := a.host.SaveMembership(path, members, hadLeader); err != nil {
				a.warnNoMembership(err)
				path = ""
			}
		}
		select {
		case <-changed:
		case <-leaderChanged:
		case <-a.ctx.Done():
			return
		}
	}
}

func (a *attempt) warnNoMembership(err error) {
	if a.host.Config.InitialClusterState == ClusterStateAuto || a.host.Config.InitialClusterState == ClusterStateExisting || config.UsesConsent(a.host.Config) {
		return // these settings give the same protection
	}
	a.log.Warn().Err(err).Msg("cannot record this host's membership next to its host key; " +
		"set --initial-cluster-state auto, so that hosts that lose their data cannot found a second cluster")
}
