package daemon

import (
	"cmp"
	"slices"

	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/notice"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// incarnation returns the incarnation ID of this member's cluster, or "" if it knows none.
func (a *attempt) incarnation() string {
	if m := a.openedMachine.Load(); m != nil && a.host.ID.Incarnation == "" {
		return m.View().Incarnation
	}
	return a.host.ID.Incarnation
}

// awaits reports whether this member's cluster lists a member that has never started.
func (a *attempt) awaits(id uint64) bool {
	if m := a.openedMachine.Load(); m != nil && m.View().Incarnation != "" {
		return slices.Contains(m.View().Members.Awaited(), id)
	}
	return slices.Contains(a.host.ID.Awaited, id)
}

// clusterLevel returns the feature level of this member's cluster, or 0 until the state file is open.
func (a *attempt) clusterLevel() uint32 {
	if m := a.openedMachine.Load(); m != nil {
		return m.View().Level
	}
	return 0
}

// persistIncarnation keeps the incarnation ID and the awaited members in the identity, so that the next start can
// check its peers before the state file is open. It also keeps the directory's format, the rejected copies and
// the host's membership up to date.
func (a *attempt) persistIncarnation() {
	incarnationRecorded := a.host.Recorded().StateHasIncarnation
	path := a.host.MembershipPath(a.host.ID.Name)
	var savedMembers *fsm.Members // as last written to the host record; nil forces another write
	hadLeader := false
	ready := a.ready

	for {
		changed := a.member.Changed()
		view := a.member.View()
		leadership, leaderChanged := a.node.Leadership()
		if leadership.Leader != 0 && !hadLeader {
			hadLeader = true
			savedMembers = nil
		}

		// First, so that the identity never has the incarnation ID without them.
		if awaited := view.Members.Awaited(); view.Incarnation != "" && !slices.Equal(awaited, a.host.Recorded().Awaited) {
			a.host.TryRecord(func(id *datadir.Identity) { id.Awaited = awaited },
				"cannot record the members that have never started in the data directory; retrying")
		}
		if !incarnationRecorded && view.Incarnation != "" {
			written := a.machine.CommitTwice() == nil // the member gets the same error, and stops
			a.host.TryRecord(func(id *datadir.Identity) { id.Incarnation, id.StateHasIncarnation = view.Incarnation, written },
				"cannot record the incarnation ID in the data directory; retrying at the next start")
			incarnationRecorded = true
			savedMembers = nil
		}

		if view.Served() && a.host.Recorded().Format < datadir.ChecksumFormat {
			a.host.TryRecord(func(id *datadir.Identity) { id.Format = datadir.ChecksumFormat },
				"cannot record the new format in the data directory; retrying")
		}
		if rejected := view.Members.Copies(); !slices.Equal(rejected, a.host.Recorded().Copies) {
			a.host.TryRecord(func(id *datadir.Identity) { id.Copies = rejected },
				"cannot record the rejected copies in the data directory; retrying")
		}
		a.persistHostName(view.Members)
		a.repairer.saveRepairMetadata(view)

		if path == "" && a.host.OldPeersClosed() { // a pending adoption keeps no host record
			path = a.host.MembershipPath(a.host.ID.Name)
		}
		if _, listed := view.Members.Get(a.host.ID.MemberID); listed && path != "" && view.Members != savedMembers {
			savedMembers = view.Members
			a.reportRecord(path, a.host.SaveMembership(path, savedMembers, hadLeader))
		}

		select {
		case <-changed:
		case <-leaderChanged:
		case <-ready:
			ready = nil
		case <-a.ctx.Done():
			return
		}
	}
}

// persistHostName records a new host name or address in this member's peer URL. The next start needs it for its certificates,
// before the database is open.
func (a *attempt) persistHostName(members *fsm.Members) {
	id := a.host.Recorded()
	if !a.isReady() || !slices.Equal(id.PeerURLs, a.host.CurrentURLs(a.host.ID.PeerURLs)) {
		return // the membership may still have an earlier name
	}
	self, _ := members.Get(id.MemberID)
	a.host.RecordMove(self.PeerURLs)

	name := host.DNSName(self.PeerURLs)
	if name == "" || name == cmp.Or(id.RenamedTo, host.DNSName(id.PeerURLs)) {
		return
	}
	a.host.TryRecord(func(id *datadir.Identity) { id.RenamedTo = name }, "cannot record the new host name in the data directory; retrying")
	a.log.Info().Str("host", name).Msg("this member has a new host name; client URLs from discovery follow it at the next start")
}

// reportRecord reports the result of writing the host record.
func (a *attempt) reportRecord(path string, err error) {
	if err == nil {
		a.notices.Remove(health.HostRecordUnwritable)
		return
	}

	c := a.host.Config
	mayFormAgain := c.InitialClusterState == ClusterStateNew && !config.UsesConsent(c) && !c.Autopilot
	n := notice.NoRecord(path, err, mayFormAgain)
	if !mayFormAgain {
		a.addNotice(n)
		return
	}
	if a.notices.Add(n) {
		a.log.Warn().Err(err).Msg(n.Message)
	}
}
