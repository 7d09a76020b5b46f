package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// A dryRun takes the first step of a start without lasting effects: it finds the peers, and gives its host the
// identity and the URLs that the member would have. It runs once, so that all checks see the same response of discovery.
//
// Only findPeers and the methods that it calls change a dryRun or its host. The checks get it afterwards, and only read it.
type dryRun struct {
	host            *host.Host
	remote          bool // this host is not a member of the cluster
	invalidSettings bool
	etcdFiles       func() (datadir.EtcdPreview, error) // nil unless a start would take over an etcd

	peers    doctor.Peers
	peersErr error            // why the peers are unknown, or the member would not start with them
	removed  datadir.Identity // the identity in the data directory, if its member was removed
	urlsErr  error            // why a start could not get the member's URLs from discovery
	etcd     etcdMember       // the zero value unless a start would take over an etcd
}

// findPeers returns the members that a start would expect, and completes the host.
func (d *dryRun) findPeers(ctx context.Context) (doctor.Peers, error) {
	if d.remote {
		return d.remotePeers(ctx)
	}
	if d.takesOver() {
		return d.etcdPeers(ctx)
	}

	id, found, err := d.host.Dir.Load()
	if found && id.Removed == "" {
		return d.resume(ctx, id)
	}

	d.removed = id
	if err != nil { // Directory reports it, and the other checks can still use discovery
		return d.discoverPeers(ctx)
	}
	return d.startEmpty(ctx)
}

// resume continues as the member in the data directory, and returns the peers that the directory lists.
func (d *dryRun) resume(ctx context.Context, id datadir.Identity) (doctor.Peers, error) {
	h := d.host
	h.SetIdentity(id)
	h.Fresh = false
	if d.dynamicPort() { // the last start has recorded the port that it got
		h.UserConfig.AdvertisePeerURLs = nil
	}

	d.urlsErr = d.completeURLs(ctx)
	ownURLs := h.ID.PeerURLs // a running member has these, even if the settings have new ones
	resumeErr := h.Resume(ctx)

	plan := h.ID.Plan()
	plan.Secure = config.AllSecure(plan.PeerURLs)
	plan.Members = slices.Clone(id.Members)
	if i := slices.IndexFunc(plan.Members, func(m bootstrap.Member) bool { return m.ID == id.MemberID }); i >= 0 {
		plan.Members[i].PeerURLs = ownURLs // it may have moved since
	}
	for i, m := range plan.Members {
		plan.Members[i].PeerURLs = h.CurrentURLs(m.PeerURLs)
	}
	return doctor.Peers{Plan: plan, Formed: id.Started}, resumeErr
}

// completeURLs asks discovery for the member's URLs if a start would, but only once.
func (d *dryRun) completeURLs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, d.lookupTimeout())
	defer cancel()

	missing := ""
	err := d.host.CompleteURLs(ctx, func(text string) {
		missing = text
		cancel()
	})

	if err != nil && missing != "" {
		return errors.New("a start would wait for discovery: " + missing)
	}
	return explainSourceError(err)
}

// startEmpty continues as a host without a member, and returns the peers with which it would form or join a cluster.
func (d *dryRun) startEmpty(ctx context.Context) (doctor.Peers, error) {
	known, err := d.discoverPeers(ctx)
	if err != nil {
		return known, err
	}

	known.Joins = d.host.Config.InitialClusterState == config.ClusterStateExisting || known.JoinOnly != ""
	hostRecord, err := d.host.Membership(known.Name)
	if err != nil {
		return known, err
	}
	known.Emptied = hostRecord != nil && !known.Joins

	if d.isCandidate() {
		return d.asCandidate(known)
	}
	return known, nil
}

// asCandidate completes the peers of a candidate with --cluster-size and its record of formation.
func (d *dryRun) asCandidate(known doctor.Peers) (doctor.Peers, error) {
	record, err := formation.Load(d.host.Dir.FormationPath())
	known.Joins = known.Joins || d.removed.Removed != "" || record.OnlyJoins()

	size := int(d.host.Config.ClusterSize)
	if !known.Joins && known.Missing == "" && len(known.Members) < size {
		known.Missing = fmt.Sprintf("discovery lists %d of the %d hosts that a new cluster needs: %s", len(known.Members), size, known.Plan)
	}
	return known, err
}

// isCandidate reports whether a start would ask the listed hosts before it forms or joins a cluster.
func (d *dryRun) isCandidate() bool {
	return d.host.Fresh && !d.remote && config.UsesConsent(d.host.Config)
}

// takesOver reports whether a start would take over an etcd.
func (d *dryRun) takesOver() bool { return d.etcdFiles != nil }

// dynamicPort reports whether the member advertises a new peer port at each start.
func (d *dryRun) dynamicPort() bool {
	return slices.ContainsFunc(d.host.Config.AdvertisePeerURLs, func(u url.URL) bool {
		return u.Port() == "0" && !config.IsSocket(u)
	})
}

// withNames gives members that have not published a name their initial one, or their ID.
func (d *dryRun) withNames(members []bootstrap.Member) []bootstrap.Member {
	members = slices.Clone(members)
	for i, m := range members {
		members[i].Name = cmp.Or(m.Name, d.host.ID.InitialName(m.ID), strconv.FormatUint(m.ID, 16))
	}
	return members
}
