package start

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
)

// additionGrace is how long a host waits to appear in a cluster's member list. The member that responds may
// not have applied the addition yet.
const additionGrace = 3 * time.Second

// UsesToken reports whether a join token chooses the cluster, so that the host need not ask discovery.
// An operator has created the token for this host.
func (e Evidence) UsesToken() bool { return e.Settings.JoinToken && e.Dir.Content != Removed }

func useToken(e Evidence) Step {
	if e.UsesToken() {
		return Step{Action: Join}
	}
	return Step{}
}

// runningPeers returns the peers that list the members of a cluster, except a cluster that is still waiting
// for this host as a founder.
func (e Evidence) runningPeers() []Peer {
	if e.Settings.NeedsConsent && e.Record == nil && slices.ContainsFunc(e.Peers, func(p Peer) bool { return p.HasRun && e.awaitedBy(p) }) {
		return nil // this host has consented to form that cluster, so it must not join any other
	}
	return filter(e.Peers, func(p Peer) bool { return p.isRunning() && !e.awaitedBy(p) })
}

// awaitedBy reports whether the peer is forming a cluster with this host, or has formed it with a
// majority before this host started.
func (e Evidence) awaitedBy(p Peer) bool {
	plan := e.Discovery.Plan
	switch {
	case !p.isRunning() || e.joinOnly():
		return false
	case e.Settings.Restore: // once the peer has run, this host must join instead
		return p.Founding
	case p.ListedAs.ID == 0 || p.ListedAs.Name != "":
		return false
	case e.Settings.NeedsConsent:
		sameConsent := p.Consented && e.Ticket.Consented && p.Plan.Equal(e.Ticket.Plan)
		return sameConsent && p.ListedAs.ID == plan.Self
	default:
		return p.ClusterID == plan.ClusterID && p.ListedAs.ID == plan.Self
	}
}

// joinOnly reports whether the host must neither found nor restore a cluster.
func (e Evidence) joinOnly() bool {
	byDiscovery := e.Ticket.Phase == formation.Joining || e.Discovery.Plan.JoinOnly != ""
	return e.Settings.Existing || byDiscovery || e.HadMemberID()
}

// HadMemberID reports whether a cluster has assigned this host a member ID that is now refused, removed or unused.
func (e Evidence) HadMemberID() bool {
	return e.RefusedID != 0 || e.Dir.Content == Joining || e.Dir.Content == Removed
}

// ownCluster returns the running peers of the cluster that this host belongs to, or of its successor.
// A host without a host record belongs to whichever cluster discovery lists.
func (e Evidence) ownCluster() []Peer {
	running := e.runningPeers()
	switch {
	case e.Dir.Content == Removed:
		return filter(running, func(p Peer) bool { return p.Is(e.Dir.Cluster) })
	case e.Record == nil:
		return clustersOf(running, e.inDiscovery)
	}

	same := filter(running, func(p Peer) bool { return p.Is(e.Record.Cluster) })
	successors := clustersOf(running, func(p Peer) bool {
		// A second restore of the same backups also replaces the first.
		sibling := slices.ContainsFunc(p.Ancestors, func(id string) bool { return slices.Contains(e.Record.Ancestors, id) })
		return !p.Is(e.Record.Cluster) && (p.isSuccessorOf(e.Record.Cluster) || sibling)
	})

	continued := slices.ContainsFunc(same, func(p Peer) bool { return p.Serving }) ||
		slices.ContainsFunc(successors, func(p Peer) bool { return quorumSince(same, p.Recovered) })
	if len(successors) == 0 || continued || e.oldClusterMayExist(successors) {
		return same
	}
	return successors
}

// oldClusterMayExist reports whether the recorded cluster may still have its data on a listed host. Then its
// successors may only be copies of it, such as a test system that was restored from its backups.
func (e Evidence) oldClusterMayExist(successors []Peer) bool {
	recoveredInPlace := slices.ContainsFunc(successors, func(p Peer) bool {
		return slices.Contains(p.Recovered.From, e.Record.ClusterID) && hasURL(urlsOf(e.Record.Peers), p.URL)
	})
	if recoveredInPlace || e.Settings.RestoreMajority { // an operator has given up the silent hosts
		return false
	}
	return e.Record.Unused != "" || slices.ContainsFunc(e.Peers, func(p Peer) bool {
		reused := slices.ContainsFunc(successors, func(s Peer) bool { return hasURL(urlsOf(s.Members), p.URL) })
		formerPeer := e.inDiscovery(p) && hasURL(urlsOf(e.Record.Peers), p.URL) && !reused
		stillMember := p.isMember() && p.Is(e.Record.Cluster)
		hasUnusedDir := p.Record != nil && p.Record.Unused != ""
		mayHaveData := p.Reach != Responding || stillMember || hasUnusedDir
		return formerPeer && mayHaveData
	})
}

// clustersOf returns the peers that match, and the other members of their clusters.
func clustersOf(peers []Peer, match func(Peer) bool) []Peer {
	matching := filter(peers, match)
	return filter(peers, func(p Peer) bool { return slices.ContainsFunc(matching, func(m Peer) bool { return m.Is(p.Cluster) }) })
}

// keepRemovedData refuses to delete the data of a removed member in order to join another cluster. That
// cluster may have been restored from a backup that is older than the data.
func keepRemovedData(e Evidence) Step {
	if e.Dir.Content != Removed || len(e.ownCluster()) > 0 {
		return Step{}
	}
	p, ok := find(e.runningPeers(), func(p Peer) bool {
		return e.addedBy(p) || p.isSuccessorOf(e.Dir.Cluster) || p.ClusterID == e.Dir.Cluster.ClusterID
	})
	if !ok {
		return Step{}
	}
	return newProblem(OtherCluster, "--data-dir %q contains a removed member of another cluster than the one at %s", e.Dir.Path, p.URL).withPeers(p).
		or(SetAside, "to join that cluster").runOnHost("reset").refuse()
}

// addedBy reports whether the peer's cluster has a member for this host that has never started.
func (e Evidence) addedBy(p Peer) bool {
	neverStarted := p.ListedAs.ID != 0 && p.ListedAs.Name == ""
	ownRemovedID := e.Dir.Content == Removed && p.ListedAs.ID == e.Dir.Member
	unusable := p.ListedAs.ID == e.RefusedID || ownRemovedID
	return neverStarted && !unusable && slices.ContainsFunc(p.Members, func(m bootstrap.Member) bool { return m.Name != "" })
}

// joinIfAdded joins the cluster that has added this host. A host asks only its own cluster to add it, so if
// any other cluster lists the host, an operator has added it there.
func joinIfAdded(e Evidence) Step {
	peers := e.ownCluster()
	if e.Dir.Content != Removed && (!e.Settings.Autopilot || len(peers) == 0) {
		peers = append(peers, filter(e.runningPeers(), e.inDiscovery)...)
	}
	if p, ok := find(peers, func(p Peer) bool { return e.addedBy(p) && p.Mismatch == "" }); ok {
		return Step{Action: Join, Cluster: []Peer{p}, Formation: formation.Decision{Action: formation.Join}}
	}
	return Step{}
}

// awaitAddition keeps a host from forming a cluster beside a running one.
func awaitAddition(e Evidence) Step {
	own := e.ownCluster()
	listed := filter(e.runningPeers(), e.inDiscovery)
	switch {
	case len(own)+len(listed) == 0:
		return Step{}
	case !e.Settings.AwaitsAddition():
		return e.notAdded(append(listed, own...))
	case len(own) == 0:
		return e.otherClusterProblem(listed).wait(0)
	case len(listed) > 0 && e.Record != nil && !slices.ContainsFunc(listed, func(p Peer) bool { return p.Is(own[0].Cluster) }):
		step := e.otherClusterProblem(listed).wait(0)
		step.Cluster = own // keep asking to join: its leader may use a different discovery source
		return step
	}

	if outsider, ok := find(own, func(p Peer) bool { return !p.Is(own[0].Cluster) }); ok {
		return newProblem(OtherCluster, "discovery leads to two clusters, %x at %s and %x at %s", own[0].ClusterID, own[0].URL, outsider.ClusterID, outsider.URL).withPeers(own...).
			or(UnlistHosts, "correct discovery, so that it lists only the hosts of this host's cluster").wait(0)
	}

	p := newProblem(NotAdded, "a cluster exists; waiting for its leader to add this host").withPeers(own...)
	if responder, ok := find(own, func(p Peer) bool { return p.Waiting != "" }); ok {
		p.Reason = responder.Waiting
	} else if !e.Settings.Autopilot {
		p = newProblem(NotAdded, "a cluster exists, and has not added this host").withPeers(own...).
			or(AddHost, "add it there").run(e.addCommand()...).
			or(AddHost, "if it has lost its data, readmit it instead").run(readmitCommand(e.Settings.Name)...)
	}

	if p.Remedies == nil && !slices.ContainsFunc(own, func(p Peer) bool { return p.Serving || !p.HasRun }) {
		p.Reason = "a cluster exists at " + describe(own) + ", but has no leader that could add this host"
		p = p.or(StartHosts, "start its members that have their data").orRecover()
	}
	if p.Remedies == nil && e.Settings.listsOwnMembers() && !slices.ContainsFunc(own, Peer.isMember) {
		p.Reason = "waiting until the hosts in the discovery token have formed their cluster"
		p = p.or(StartHosts, "start them with their data directories").orNewToken()
	}
	if p.Remedies == nil && own[0].ListedAs.ID != 0 && !slices.ContainsFunc(own, Peer.isMember) { // this host has lost its ticket
		p = p.or(StartOver, "if its founders keep waiting for this host and no cluster has ever served, stop all hosts, and on each").runOnHost("reset").
			then("start them again").
			orRestore("if all disks of a former cluster are lost")
	}

	step := p.orLeaveRecorded(e, own).wait(e.waitLimit())
	step.Cluster = own
	if slices.ContainsFunc(own, func(p Peer) bool { return !p.Revocable }) { // otherwise the founders may still give up
		step.Formation = formation.Decision{Action: formation.Join}
	}
	return step
}

// waitLimit is how long a host waits for others to form a cluster, or to add it. 0 means forever.
func (e Evidence) waitLimit() time.Duration {
	if e.Settings.Autopilot {
		return 0
	}
	return e.Settings.Timeout
}

// otherClusterProblem returns the problem of a host whose discovery lists only members of another cluster.
func (e Evidence) otherClusterProblem(listed []Peer) Problem {
	p := newProblem(OtherCluster, "%s belongs to cluster %x, which is not this host's, and no listed member of this host's cluster responds", listed[0].URL, listed[0].ClusterID).withPeers(listed...).
		or(UnlistHosts, "correct discovery, so that it lists only the hosts of this host's cluster, and start them")
	if e.Dir.Content == Removed {
		return p.or(ForgetCluster, "to move this host to that cluster instead, stop it and reset it").
			runOnHost("reset", "--forget-cluster")
	}
	if i := slices.IndexFunc(e.records(), func(r *Record) bool { return r.Unused != "" }); i >= 0 {
		p = p.or(FixSettings, "restart %s with --data-dir %s, which still has a member", e.recordOwner(e.records()[i]), e.records()[i].Unused)
	}
	if listed[0].isSuccessorOf(e.Record.Cluster) {
		p = p.or(UnlistHosts, "if that cluster replaces this host's, start the former members without their data, or remove them from discovery")
	}
	return p.or(ForgetCluster, "to move this host to that cluster instead, stop it and delete its host record %s", e.Record.Path).
		runOnHost("reset", "--forget-cluster")
}

// notAdded returns the step of a host with a fixed list of members, if a cluster already runs at their
// addresses.
func (e Evidence) notAdded(running []Peer) Step {
	s := e.Settings
	limit := additionGrace
	if s.Auto { // it may be added at any time
		limit = s.Timeout
	}

	const start = "start this host with an empty data directory and the flags that the command prints (--initial-cluster-state existing)"
	var p Problem
	peer, mismatch := find(running, e.addedBy)
	listingPeer, started := find(running, func(p Peer) bool { return p.ListedAs.Name != "" })
	switch {
	case mismatch:
		return newProblem(NotAdded, "error validating peerURLs: %s", peer.Mismatch).withPeers(peer).or(FixSettings, "then start this host again").wait(limit)
	case started:
		p = newProblem(NotAdded, "member %x of the cluster (%s) was already started as %q with another data directory", listingPeer.ListedAs.ID, strings.Join(listingPeer.ListedAs.PeerURLs, ","), listingPeer.ListedAs.Name).withPeers(listingPeer).
			or(AddHost, "start it with that directory or, if it is lost, readmit it on the cluster").run(readmitCommand(listingPeer.ListedAs.Name)...).then(start)
	case slices.ContainsFunc(running, func(p Peer) bool { return p.ListedAs.ID != 0 }):
		p = newProblem(NoMember, "no member of the cluster at %s has published its name yet", describe(running))
		if !slices.ContainsFunc(running, Peer.isMember) { // they may be waiting for this host as a founder
			p = p.or(StartHosts, "if those hosts have lost their data, start the members that have theirs").
				orRestore("if all disks are lost")
		}
		return p.wait(s.Timeout)
	default:
		peer = running[0]
		p = newProblem(NotAdded, "member %q with peer URL %s is not in the cluster yet: cluster %x is running at %s, and has %s",
			s.Name, strings.Join(s.PeerURLs, ","), peer.ClusterID, peer.URL, strings.Join(urlsOf(peer.Members), " ")).withPeers(running...).
			or(AddHost, "add it on the cluster first").run(e.addCommand()...).then(start)
	}

	if !slices.ContainsFunc(running, func(p Peer) bool { return p.Serving }) {
		if !s.Existing { // a recovery stops the only member that this host reaches
			p = p.or(OnlyJoin, "before you stop a member, restart all hosts without data with --initial-cluster-state existing, or they may form an empty cluster")
		}
		p = p.or(RecoverSurvivor, "that needs a quorum: %s", whenToRecover).runOnHost("recover")
	}

	switch {
	case s.requested(): // ForgoesRestore
	case s.Restore:
		p.Reason = "--restore-from does not apply, because " + running[0].URL + " is a member of an existing cluster: " + p.Reason
		p = p.or(SetOthersAside, "to replace that cluster, first stop all its members, and on their hosts").runOnHost("reset")
	case !started && s.Existing:
		p.Reason = "error validating peerURLs: " + p.Reason
	case !started && !s.Auto:
		p.Reason = "refusing to form a new cluster: " + p.Reason
		p = p.or(FixSettings, "if there is no cluster yet, start all founding members with the same list, token and secret")
	}

	if started {
		return p.refuse()
	}
	return p.orLeaveRecorded(e, running).wait(limit)
}

// awaitMembers makes a host wait if it knows that a cluster exists, but has not received a member list yet.
func awaitMembers(e Evidence) Step {
	s := e.Settings
	if p, ok := find(e.Peers, func(p Peer) bool { return p.isMember() && !p.isRunning() && e.isRelevant(p) }); ok {
		return newProblem(NoMember, "%s is a member of a cluster, and is starting or repairing its data", p.URL).withPeers(p).wait(e.waitLimit())
	}
	if !e.joinOnly() {
		return Step{}
	}
	if e.Ticket.Withdrawing() && !s.Existing {
		return e.awaitWithdrawals()
	}

	others := filter(e.Peers, func(p Peer) bool { return e.inDiscovery(p) || !p.unreachable() })
	if len(others) == 0 && !s.AwaitsAddition() && s.withdrawn() {
		return e.orStopJoining(newProblem(WrongData, "--data-dir %q has no member, and its restore was canceled", e.Dir.Path)).refuse()
	}
	if len(others) == 0 && !s.AwaitsAddition() {
		return newProblem(WrongData, "--initial-cluster-state \"existing\": the peer list contains only this member (%s)", e.Discovery.Plan).
			or(FixSettings, "add the other members of the cluster").refuse()
	}
	if unknown := filter(others, Peer.stateUnknown); len(unknown) > 0 {
		return unknownState(NoMember, unknown).wait(e.waitLimit())
	}

	p := newProblem(NoMember, "no member of the existing cluster responds%s", suffix(cmp.Or(e.Discovery.Failure, e.Discovery.Plan.JoinOnly))).withPeers(filter(others, Peer.unreachable)...)
	limit := e.waitLimit()
	if !s.AwaitsAddition() {
		p.Reason = "cannot fetch cluster info from peer urls: no member is running at any peer address: " + describe(others)
		if s.Existing && !slices.ContainsFunc(others, func(p Peer) bool { return p.Reach != ConnRefused }) {
			p.Cause = NoPeer
			limit = s.NoPeerTimeout
		}
	}
	return e.orStopJoining(p.or(StartHosts, "start that cluster's members")).wait(limit)
}

const neverFormed = "only if there never was a cluster, or you have deleted it on purpose"

// orNewToken adds the remedies for hosts whose discovery token cannot form another cluster.
func (p Problem) orNewToken() Problem {
	const newToken = "start all hosts with a new discovery URL or token, and without --initial-cluster-state existing"
	return p.orRestore("if all disks are lost").then(newToken).
		or(ForgetCluster, neverFormed+", stop each host and reset it").runOnHost("reset", "--forget-cluster").then(newToken)
}

// orStopJoining adds the remedies for a host that only joins, if there is no cluster any more.
func (e Evidence) orStopJoining(p Problem) Problem {
	if e.Dir.Content != Empty {
		return p.or(SetAside, "if all of them have lost their data, stop this host and reset it").runOnHost("reset").then("see docs/recovery.md")
	}

	switch s := e.Settings; {
	case s.listsOwnMembers() && !s.withdrawn():
		return p.orNewToken()
	case s.withdrawn():
		return p.or(FixSettings, "to return to the data from before the restore, stop this host, and follow the output of").runOnHost("restore", "--cancel").
			orRestore("to restore after all").
			or(ForgetCluster, "only to let this host form an empty cluster, stop it and reset it").runOnHost("reset")
	case s.requested():
		return p.orRestore("if all disks are lost")
	case s.Restore:
		return p.orRestore("--restore-from has no effect on a host that only joins, as with --initial-cluster-state existing: if all disks are lost")
	}

	const formNew = "start all hosts with --initial-cluster-state new"
	p = p.orRestore("if all disks are lost")
	if e.Settings.NeedsConsent {
		return p.or(ForgetCluster, neverFormed+", stop this host and reset it").runOnHost("reset").then(formNew)
	}
	return p.or(ForgetCluster, neverFormed+", "+formNew)
}

// isRelevant reports whether a member is at a listed address, or belongs to the recorded cluster.
func (e Evidence) isRelevant(p Peer) bool {
	return e.inDiscovery(p) || slices.ContainsFunc(e.records(), func(r *Record) bool { return p.Is(r.Cluster) || p.isSuccessorOf(r.Cluster) })
}

// stateUnknown reports whether a process runs at the address but has sent no answer. It may have data.
func (p Peer) stateUnknown() bool { return p.Reach == Unresponsive || p.Reach == TLSRejected }

// unknownState returns the problem of a host that cannot tell whether some peers have data. A failed authentication
// is reported alone, because waiting does not resolve it.
func unknownState(cause Cause, unknown []Peer) Problem {
	const checkSecret = "check that this host has its current cluster secret or a trusted certificate: a rotation or an eviction invalidates the old secret"
	rejected := filter(unknown, func(p Peer) bool { return p.Reach == TLSRejected })
	if len(rejected) == 0 {
		return newProblem(cause, "a cluster may exist at %s", describe(unknown)).withPeers(unknown...).or(FixSettings, checkSecret)
	}

	first := rejected[0]
	hosts := first.URL
	if others := (Problem{}).withPeers(rejected[1:]...).URLs; len(others) > 0 {
		hosts += " (and with " + strings.Join(others, ", ") + ")"
	}

	p := newProblem(cause, "authentication failed with %s: %s", hosts, first.Failure).withPeers(unknown...)
	if first.Foreign {
		p.Remedies = []Remedy{{Fix: FixSettings}} // the failure names the setting
		return p
	}
	return p.or(FixSettings, checkSecret)
}

func suffix(text string) string {
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}
