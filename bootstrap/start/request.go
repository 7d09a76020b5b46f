package start

import (
	"slices"

	"github.com/conclave-kv/conclave/bootstrap/formation"
)

// Request is the part of a restore request that matters for the decision.
type Request struct {
	// Replaces are the clusters that the restore replaces.
	Replaces []Cluster
	// Voters lists the cluster's voters as --initial-cluster does, if the host must not restore alone.
	Voters string
	// Withdrawn: the host does not restore any more, and only joins.
	Withdrawn bool
}

// requested reports whether conclave restore has told the host to restore.
func (s Settings) requested() bool { return s.Request != nil && !s.Request.Withdrawn }

// withdrawn reports whether the host only joins, because it has given up its data for a restore that did not happen.
func (s Settings) withdrawn() bool { return s.Request != nil && s.Request.Withdrawn }

// ReplacedPeers returns the members of the clusters that the host's request replaces.
func (e Evidence) ReplacedPeers() []Peer {
	if !e.Settings.requested() {
		return nil
	}
	return filter(e.Peers, func(p Peer) bool {
		return p.isMember() && !p.Founding && slices.ContainsFunc(e.Settings.Request.Replaces, p.belongsTo)
	})
}

// ListedMembers returns the members of any cluster at the addresses that discovery lists.
func (e Evidence) ListedMembers() []Peer {
	return filter(e.Peers, func(p Peer) bool { return p.isMember() && !p.Founding && e.inDiscovery(p) })
}

// belongsTo is Is, except that a cluster without an incarnation ID cannot be one that has an ID. A restored cluster has
// one, and may have the cluster ID of its predecessor.
func (p Peer) belongsTo(c Cluster) bool {
	return p.Is(c) && (c.Incarnation != "" || p.Incarnation == "")
}

// awaitReplaced keeps a host out of the cluster that its request replaces. The step has neither a cluster to ask nor
// a decision of package formation, so the host can still restore once those members have stopped.
func awaitReplaced(e Evidence) Step {
	old := e.ReplacedPeers()
	if len(old) == 0 {
		return Step{}
	}
	return newProblem(OtherCluster, "not restoring, because the old cluster still runs at %s", describe(old)).withPeers(old...).
		or(RequestRestore, "stop each such member, and on its host, with the source and the flags that you used here").runOnHost("restore").
		or(CancelRestore, "to keep the old cluster instead, stop this host, and on it").runOnHost("restore", "--cancel").wait(0)
}

// refuseLoneRestore keeps hosts whose settings list only themselves from restoring one cluster each.
func refuseLoneRestore(e Evidence) Step {
	if !e.Settings.requested() || e.Settings.Request.Voters == "" || e.Ticket.Size != 1 {
		return Step{}
	}
	return LoneRestore(e.Settings.Request.Voters).refuse()
}

// LoneRestore returns the problem of a host that would restore a cluster of several voters alone.
func LoneRestore(voters string) Problem {
	return newProblem(WrongData, "not restoring, because the settings can only form a cluster of one member, but the cluster had more voters; "+
		"each host would become a separate cluster").
		or(FixSettings, "to restore the hosts together, list all of them in the settings with which each member starts, "+
			"in discovery or as --initial-cluster %s, and remove any --cluster-size 1", voters).
		or(FixSettings, `only if no other host is restored, run "conclave restore" with --single-member`).
		or(FixSettings, `for a drill, run "conclave restore" with --restore-copy`)
}

// ForgoesRestore reports whether a step ends the host's restore, because it has found a cluster to join.
func (e Evidence) ForgoesRestore(s Step) bool {
	notAddedToList := !e.Settings.NeedsConsent && s.Problem.Cause == NotAdded
	return e.Settings.Restore && (s.Formation.Action == formation.Join || notAddedToList)
}

// adviceMajority says how to restore without all hosts.
func (s Settings) adviceMajority() string {
	if s.requested() {
		return `stop the others, and repeat "conclave restore" with --restore-majority, --restore-incarnation and the ID in its preview`
	}
	return "pass --restore-majority, and --restore-incarnation with the ID that --restore-dry-run shows"
}

// orRestore adds the remedy for the loss of all disks. The command also empties a host that only joins.
func (p Problem) orRestore(condition string) Problem {
	return p.or(RestoreBackup, "%s, stop all hosts, and on each", condition).runOnHost("restore").
		then("start them again (in Kubernetes, use --restore-from instead)")
}
