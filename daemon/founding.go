package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/config"
	"github.com/conclave-kv/conclave/internal/datadir"
	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/raftstore/fsm"
	"github.com/conclave-kv/conclave/raftstore/mesh"
)

// errClusterExists: a host was about to found a cluster, and found evidence of an existing one.
var errClusterExists = errors.New("refusing to found a new cluster")

// checkFormerPeers returns an error if a former peer that is not among the planned members is still
// running. The mesh checks the planned ones.
func (d *Daemon) checkFormerPeers(ctx context.Context, former *host.Membership) error {
	if former == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, host.ProbeTimeout)
	defer cancel()
	planned := bootstrap.Running{Members: d.host.ID.Members}
	var urls []string
	for _, p := range former.Peers {
		if id, _ := planned.Find(ctx, d.host.Resolver.LookupHost, p.PeerURLs); id == 0 {
			urls = append(urls, p.PeerURLs...)
		}
	}
	results := make(chan string, len(urls))
	for _, u := range urls {
		go func() { // returns when ctx is done
			if d.host.Probe(ctx, u) != nil {
				u = ""
			}
			results <- u
		}()
	}
	for range urls {
		if u := <-results; u != "" {
			return fmt.Errorf("%w: this host was a member of cluster %s, and another member of that cluster still accepts connections at %s; %s. "+
				"To found a separate cluster on this host instead, delete %s", errClusterExists, hex(former.ClusterID), u, d.rejoinAdvice(), d.host.MembershipPath())
		}
	}
	return nil
}

// rejoinAdvice tells a host with an empty data directory how to get into an existing cluster.
func (d *Daemon) rejoinAdvice() string {
	return fmt.Sprintf("to join that cluster, run \"conclave member readmit %s\" there (or \"conclave member add\" if it does not list this host), "+
		"and start this host with --initial-cluster-state %s and the --initial-cluster that the command prints. "+
		"If that cluster has permanently lost its quorum, first run \"conclave recover\" on a member that has its data", d.host.ID.Name, ClusterStateExisting)
}

// checkIncarnation refuses a peer that has an incarnation ID while this member is still founding. A
// cluster gets that ID only after all its members have started, so this host has lost its data.
//
// Later it refuses members of the cluster that this one was restored from. The mesh cannot recognize
// them until the restored cluster has its own ID, and with their longer logs they would win elections.
func (d *Daemon) checkIncarnation(h mesh.Hello) error {
	founding := !d.host.ID.Joining && !d.ranBefore && d.table.Load() == nil
	switch {
	case h.Incarnation == "":
		return nil
	case !founding && h.Incarnation == d.host.ID.Predecessor:
		return fmt.Errorf("member %s is left from before the restore of this cluster: stop it, move its data directory aside, and add it again once all restored members have started", d.memberLabel(h.From))
	case !founding:
		return nil
	}
	err := fmt.Errorf("%w: member %s belongs to an existing cluster with the same cluster ID (incarnation %.32q)", errClusterExists, d.memberLabel(h.From), h.Incarnation)
	if !slices.ContainsFunc(d.host.ID.Members, func(m bootstrap.Member) bool { return m.ID == h.From }) {
		advice := d.rejoinAdvice()
		if d.host.Restored() {
			advice = "if you have restored all voters, that member is left from before the restore, for example a learner: " +
				"stop it, move its data directory aside, and start this host again. If you have restored only this host, move its data directory aside; " + advice
		}
		d.fail(fmt.Errorf("%w; %s", err, advice)) // the first start hears only of planned members
	}
	return err
}

// incarnation returns the incarnation ID of this member's cluster, or "" if it knows none.
func (d *Daemon) incarnation() string {
	if m := d.table.Load(); m != nil && d.host.ID.Incarnation == "" {
		return m.View().Incarnation
	}
	return d.host.ID.Incarnation
}

// rememberCluster keeps the incarnation ID in the identity, so that the next start can check its
// peers before the state file is open. It also keeps the directory's format and the host's membership
// up to date.
func (d *Daemon) rememberCluster() {
	incarnation, path := d.host.ID.Incarnation, d.host.MembershipPath()
	var members *fsm.Members
	for {
		changed := d.member.Changed()
		view := d.member.View()
		if incarnation == "" && view.Incarnation != "" {
			if err := d.host.Record(func(id *datadir.Identity) { id.Incarnation = view.Incarnation }); err != nil {
				d.log.Warn().Err(err).Msg("cannot record the incarnation ID in the data directory; retrying at the next start")
			}
			incarnation = view.Incarnation
		}
		if view.Level >= fsm.ChecksumLevel && d.host.Recorded().Format < datadir.ChecksumFormat {
			if err := d.host.Record(func(id *datadir.Identity) { id.Format = datadir.ChecksumFormat }); err != nil {
				d.log.Warn().Err(err).Msg("cannot record the new format in the data directory; retrying")
			}
		}
		d.rememberForRepair(view)
		if _, listed := view.Members.Get(d.host.ID.MemberID); listed && path != "" && view.Members != members {
			members = view.Members
			if err := d.host.SaveMembership(path, members); err != nil {
				d.warnNoMembership(err)
				path = ""
			}
		}
		select {
		case <-changed:
		case <-d.ctx.Done():
			return
		}
	}
}

func (d *Daemon) warnNoMembership(err error) {
	if d.host.Config.InitialClusterState == ClusterStateAuto || d.host.Config.InitialClusterState == ClusterStateExisting || config.UsesConsent(d.host.Config) {
		return // these settings give the same protection
	}
	d.log.Warn().Err(err).Msg("cannot record this host's membership next to its host key; " +
		"set --initial-cluster-state auto, so that hosts that lose their data cannot found a second cluster")
}
