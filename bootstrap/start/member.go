package start

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/storage/copies"
)

// quorumTimeouts is how many election timeouts a cluster may be without a leader, and still count as
// one with a quorum.
const quorumTimeouts = 10

// ClusterPeers returns the peers that are members of the data directory's cluster. It omits the copies that the
// cluster has rejected, so that the rules ignore their answers.
func (e Evidence) ClusterPeers() []Peer {
	same := filter(e.Peers, func(p Peer) bool { return p.isMember() && p.Is(e.Dir.Cluster) })
	return filter(same, func(p Peer) bool {
		_, rejected := copies.Find(e.Dir.Copies, p.Member, p.Starts)
		return !rejected
	})
}

// DuplicateProcess returns another process that runs as the member in the data directory.
func (e Evidence) DuplicateProcess() (Peer, bool) {
	return find(e.ClusterPeers(), func(p Peer) bool {
		return p.Member == e.Dir.Member && copies.Current(p.Starts) != copies.Current(e.Dir.Starts)
	})
}

func (e Evidence) hasLeader() bool { return e.Running != nil && e.Running.HasLeader }

// restoredForOthers refuses to start if the directory was restored with a member list that differs from discovery's.
// Starting it would create a second cluster.
func restoredForOthers(e Evidence) Step {
	if !e.Discovery.Differs {
		return Step{}
	}

	plan := e.Discovery.Plan
	p := newProblem(WrongData, "--data-dir %q was restored for a cluster of %s, but %s lists %s", e.Dir.Path, e.Dir.InitialCluster, e.Discovery.Flag, plan)
	peer, runs := find(e.Peers, Peer.inFormedCluster)
	if !runs {
		p.Reason += ". None of the other members is serving"
		return p.or(StartHosts, "if any of them still has its data, start it first and then restart this member").
			or(FixSettings, "if all members have lost their data, reset this one").
			restoreInPlace(e, plan.String()).refuse()
	}

	p.Reason += fmt.Sprintf(". That cluster is running (%s responds) and has its data", peer.URL)
	command := e.addCommand()
	if peer.ListedAs.ID != 0 || len(e.Settings.PeerURLs) == 0 {
		command = readmitCommand(cmp.Or(peer.ListedAs.Name, e.Settings.Name))
	}
	return p.withPeers(peer).orJoinAgain(e, "do not restore it; to add this member to it again", command).refuse()
}

// stopCopy stops a process whose data directory is a copy of a member that runs elsewhere. The original is the
// process that a quorum works with. So a process that has a leader stops only if its cluster has recorded it
// as a copy, and lists the member at another address.
func stopCopy(e Evidence) Step {
	const twoProcesses = "--data-dir %q: two processes run under one member id"
	trusted := filter(e.ClusterPeers(), func(p Peer) bool { return e.inMembership(p) || e.Running == nil })
	for _, p := range trusted {
		r, rejected := copies.Find(p.Copies, e.Dir.Member, e.Dir.Starts)
		m, isMember := find(p.Members, func(m bootstrap.Member) bool { return m.ID == e.Dir.Member })
		isOriginal := e.hasLeader() && slices.ContainsFunc(m.PeerURLs, e.isSelf)
		if !rejected || !isMember || isOriginal {
			continue
		}
		step := e.refuseAsCopy(newProblem(Copy, twoProcesses+": the cluster has rejected this directory as a copy of the member at %s", e.Dir.Path, strings.Join(m.PeerURLs, ",")))
		return step.withRejection(p, r.Copy)
	}

	startsAfterMove := e.Running == nil && len(e.Dir.MovedFrom) > 0
	if duplicate, ok := e.DuplicateProcess(); ok && (startsAfterMove || e.olderThan(duplicate)) {
		step := e.refuseAsCopy(newProblem(Copy, twoProcesses+": this directory is a copy of the member that is answering at %s", e.Dir.Path, duplicate.URL).withPeers(duplicate))
		if duplicate.Serving { // the duplicate has seen this start's request, and its cluster will record the rejection
			return step.withRejection(duplicate, cmp.Or(e.Dir.RejectedAs, copies.Current(e.Dir.Starts)))
		}
		return step
	}

	if r := e.Running; r != nil && r.DuplicateError != "" && !r.HasLeader {
		return e.refuseAsCopy(newProblem(Copy, "--data-dir %q: %s", e.Dir.Path, r.DuplicateError))
	}
	return Step{}
}

// olderThan reports whether a duplicate process responds at this member's own peer URL, and has newer data.
// The URL alone is not enough, because its DNS name may point to an old copy.
func (e Evidence) olderThan(duplicate Peer) bool {
	return e.Running != nil && !e.Running.HasLeader && e.isSelf(duplicate.URL) && duplicate.QuorumAt.After(e.Running.QuorumAt)
}

// withRejection makes the copy record its rejection, unless the cluster has no other member that could lift it.
func (s Step) withRejection(p Peer, start string) Step {
	if len(p.Members) > 1 {
		s.RejectedAs = start
		s.RejectedBy = p.Members
	}
	return s
}

// awaitAcceptance keeps a rejected copy from forming a quorum with members that have missed the rejection. A
// majority has recorded the rejection, so any half of the members includes one that knows it.
func awaitAcceptance(e Evidence) Step {
	others := filter(e.ClusterPeers(), func(p Peer) bool { return p.isRunning() && p.Member != e.Dir.Member })
	confirmsAcceptance := func(p Peer) bool { return p.Serving || 2*len(others) >= len(p.Members) }
	if e.Dir.RejectedAs == "" || slices.ContainsFunc(others, confirmsAcceptance) {
		return Step{}
	}
	step := e.refuseAsCopy(newProblem(Copy, "--data-dir %q was rejected as a copy, and too few members respond to confirm that the cluster has accepted it since", e.Dir.Path).
		or(StartHosts, "if it has, start the other members, list their present addresses in discovery or --initial-cluster, and start this host again"))
	step.RejectedAs = e.Dir.RejectedAs
	return step
}

// refuseAsCopy refuses to run a copied data directory, and adds the remedies for that case to p.
func (e Evidence) refuseAsCopy(p Problem) Step {
	name := e.Settings.Name
	urls := strings.Join(e.Settings.PeerURLs, ",")
	dir := e.Dir.AbsolutePath
	return p.or(KeepStopped, "to make it a separate cluster").
		runOnHost("snapshot", "restore", dir+"/member/snap/db", "--skip-hash-check", "--data-dir", dir+".separate",
			"--name", name, "--initial-cluster", name+"="+urls, "--initial-advertise-peer-urls", urls).
		then("reset this host, unless the original runs on this machine too").runOnHost("reset", "--forget-cluster").
		then("destroy %s, the cluster secret and host.key, which give access to the original cluster, unless it runs on this machine too", dir).
		then("start this host with --data-dir %s.separate, a new cluster secret, and discovery that lists only this host", dir).
		or(AcceptCopy, "to replace the other process with this one instead, on the cluster").run("member", "accept-copy", fmt.Sprintf("%x", e.Dir.Member)).
		then("stop that process permanently, and start this host again").
		orRecover().refuse()
}

// leaveIfRemoved stops a member without a leader if another member reports its removal. That member may be one
// that only discovery lists, because autopilot may have replaced all the known ones.
func leaveIfRemoved(e Evidence) Step {
	if _, duplicated := e.DuplicateProcess(); duplicated || e.hasLeader() {
		return Step{}
	}
	if p, ok := find(e.ClusterPeers(), func(p Peer) bool { return p.Removed }); ok {
		return Step{Action: Leave, Problem: RemovedMember(e).withPeers(p)}
	}
	return Step{}
}

// successor returns a peer whose cluster was recovered from this member's.
func (e Evidence) successor() (Peer, bool) {
	return find(e.Peers, func(p Peer) bool { return slices.Contains(p.Recovered.From, e.Dir.Cluster.ClusterID) })
}

// hadQuorumSince reports whether this member's cluster has had a quorum since a successor was recovered.
func (e Evidence) hadQuorumSince(successor Peer) bool {
	at, err := time.Parse(time.RFC3339, successor.Recovered.At)
	sawQuorum := err == nil && e.Running != nil && e.Running.QuorumAt.After(at)
	return sawQuorum || quorumSince(e.ClusterPeers(), successor.Recovered)
}

// quorumSince reports whether the cluster of any of the peers has had a quorum since a recovery.
func quorumSince(peers []Peer, r bootstrap.Recovered) bool {
	at, err := time.Parse(time.RFC3339, r.At)
	return err == nil && slices.ContainsFunc(peers, func(p Peer) bool { return p.QuorumAt.After(at) })
}

// yieldToSuccessor stops a member whose cluster was recovered without it. Clients would find two clusters.
func yieldToSuccessor(e Evidence) Step {
	peer, ok := e.successor()
	if !ok || e.hadQuorumSince(peer) {
		return Step{}
	}

	p := newProblem(Superseded, "--data-dir %q: this member's cluster was recovered without it: cluster %x lost its quorum and continues", e.Dir.Path, e.Dir.Cluster.ClusterID).withPeers(peer)
	const keep = "keep the old data, which may have writes that the new cluster lacks"
	if peer.Reach == Responding {
		p.Reason += fmt.Sprintf(" as cluster %x at %s", peer.ClusterID, peer.URL)
		p = p.orJoinAgain(e, "to use this host again", e.addCommand()).then(keep)
	} else {
		p.Reason += " at " + peer.URL + ", which no longer trusts this host's certificate"
		p = p.or(SetAside, "%s. Unless this host was compromised, you can reset it", keep).runOnHost("reset").
			then("add it as a new member, with a new host key, --initial-cluster-state existing, and the current cluster secret or a join token")
	}

	if e.Running != nil && e.Running.Ready { // an election may be under way
		return p.wait(quorumTimeouts * e.Settings.ElectionTimeout)
	}
	return p.refuse()
}

// AdviceForgetSuccessor follows a sentence that names the file Directory.SupersededFile.
var AdviceForgetSuccessor = problem.Do("only if all members of the new cluster are lost or permanently stopped, and you give up its writes and revocations, "+
	"on that data directory").RunOnHost("conclave", "reset", "--forget-successor", "--keep-data")

// supersededEarlier refuses a member that yieldToSuccessor has stopped. Otherwise a supervisor would keep restarting
// the old members, and they would resume during any outage of the new cluster. No peer can prove that the new
// cluster is permanently lost, so an operator decides.
func supersededEarlier(e Evidence) Step {
	if e.Dir.SupersededFile == "" {
		return Step{}
	}
	return newProblem(Superseded, "--data-dir %q: this member's cluster was recovered without it; %s says where the new cluster was seen", e.Dir.Path, e.Dir.SupersededFile).
		or(StartHosts, "if the new cluster is down, start its members").
		orStep(ForgetSuccessor, AdviceForgetSuccessor).
		orJoinAgain(e, "to add this host to the new cluster", e.addCommand()).
		then("keep the old data, which may have writes that the new cluster lacks").orReinstall().refuse()
}

// stopIfMisplaced stops a starting member if most of its peers belong to another cluster, and none to its own.
func stopIfMisplaced(e Evidence) Step {
	r := e.Running
	starting := r != nil && !r.Ready
	if !starting || 2*len(r.ClusterMismatches) <= len(e.Dir.Peers) || len(e.ClusterPeers()) > 0 {
		return Step{}
	}
	if peer, ok := e.successor(); ok && e.hadQuorumSince(peer) {
		return Step{}
	}
	return newProblem(OtherCluster, "--data-dir %q belongs to cluster %x, but its peers belong to a different cluster (%s)", e.Dir.Path, e.Dir.Cluster.ClusterID, strings.Join(r.ClusterMismatches, "; ")).
		or(FixSettings, "if those hosts have started without their data, stop them, and mount their volumes; otherwise specify this member's own directory").
		orJoinAgain(e, "to move this host to their cluster", e.moveCommand()).
		then("keep the old data, which may have writes that their cluster lacks").refuse()
}

// explainRejection makes a member without a leader wait and say why, if it reaches no other member of its
// cluster, and listed hosts reject its certificate.
func explainRejection(e Evidence) Step {
	rejecting := filter(e.Peers, func(p Peer) bool { return p.Reach == TLSRejected && e.inDiscovery(p) })
	isolated := !e.hasLeader() && !slices.ContainsFunc(e.ClusterPeers(), func(p Peer) bool { return p.Member != e.Dir.Member })
	if e.Dir.Content != Member || !isolated || len(rejecting) == 0 || e.accidentalStandalone() != nil {
		return Step{}
	}
	if e.Settings.OwnCertificates {
		return newProblem(Rejected, "no member of this cluster responds, and this member is rejected at %s", describe(rejecting)).withPeers(rejecting...).
			or(FixSettings, "check the expiry, the names and the issuer of --peer-cert-file, and the --peer-trusted-ca-file of all members").wait(0)
	}
	return newProblem(Rejected, "no member of this cluster responds, and this member is rejected at %s. It may have missed an eviction, after which the cluster trusts another CA", describe(rejecting)).withPeers(rejecting...).
		or(UnlistHosts, "if those hosts belong to another cluster that has not replaced this one, remove them from discovery, and start the members of this one").
		orReadmit(e, fmt.Sprintf("if \"conclave status\" on those hosts shows this cluster (%x) with a leader, stop this host, and give it the current cluster secret. Then",
			e.Dir.Cluster.ClusterID)).wait(0)
}

// resume runs the member, and lists the conflicts that need an operator.
func resume(e Evidence) Step {
	if e.Dir.Content == Damaged {
		return Step{Action: Repair}
	}
	if split := e.splitBrain(); split != nil { // the advice for unlisted voters would publish the wrong half
		return Step{Action: Resume, Conflicts: slices.Concat(split, e.otherClusters())}
	}
	return Step{Action: Resume, Conflicts: slices.Concat(e.accidentalStandalone(), e.otherClusters(), e.leftFromRestore(), e.duplicateMembers(), e.unlistedVoters())}
}

// splitBrain reports hosts that serve under this cluster's identity, although neither side lists the other as members.
// This happens if removed members start from old copies. Neither side stops, because each may have removed the other.
func (e Evidence) splitBrain() []Problem {
	hasMember := func(members []bootstrap.Member, id uint64) bool {
		return slices.ContainsFunc(members, func(m bootstrap.Member) bool { return m.ID == id })
	}
	otherSide := filter(e.ClusterPeers(), func(p Peer) bool {
		unknownToEachOther := !hasMember(p.Members, e.Dir.Member) && !hasMember(e.Dir.Peers, p.Member)
		return p.Serving && p.isRunning() && unknownToEachOther && p.Member != e.Dir.Member
	})
	if !e.hasLeader() || len(otherSide) == 0 {
		return nil
	}
	return []Problem{newProblem(OtherCluster, "this cluster also runs with other members, at %s. One side was started from old copies of removed members, and each may have writes that the other lacks",
		describe(otherSide)).withPeers(otherSide...).orCompare().
		or(StopHosts, "stop the hosts that were started from old copies, and keep them out of discovery")}
}

// otherClusters reports each other cluster that discovery lists, or that claims to succeed this one.
func (e Evidence) otherClusters() (problems []Problem) {
	successor, hasSuccessor := e.successor()
	if hasSuccessor {
		p := newProblem(Superseded, "%s was recovered as a new cluster, but this cluster has had a quorum since. Clients can reach both, and each may have writes that the other lacks",
			successor.URL).withPeers(successor).orCompare().
			or(SetOthersAside, "to keep this cluster, stop that member, and on its host").
			runOnHost("reset", "--forget-cluster").
			then("add the host to this cluster again with --initial-cluster-state existing")
		if successorPeers := filter(e.Peers, func(o Peer) bool { return o.URL != successor.URL && o.isMember() && o.Is(successor.Cluster) }); len(successorPeers) > 0 {
			p = p.withPeers(successorPeers...)
			p = p.then("do the same at %s", describe(successorPeers))
		}
		problems = append(problems, p.or(StopHosts, "to keep the other, do that with all members of this one instead"))
	}

	former := filter(e.Peers, func(p Peer) bool {
		return p.Serving && slices.Contains(e.Dir.Cluster.Ancestors, p.Incarnation) && hasURL(urlsOf(e.Dir.FormerPeers), p.URL)
	})
	if len(former) > 0 {
		problems = append(problems, newProblem(OtherCluster, "the cluster that this one was recovered from still serves at %s. Clients can reach both, and each may have writes that the other lacks",
			describe(former)).withPeers(former...).orCompare().
			or(StopHosts, "choose one; for the steps, on a host of that cluster").runOnHost("status"))
	}

	others := filter(e.Peers, func(p Peer) bool {
		foreign := p.isMember() && !p.Is(e.Dir.Cluster)
		ofSuccessor := hasSuccessor && p.ClusterID == successor.ClusterID
		ofFormer := len(former) > 0 && p.Is(former[0].Cluster)
		reportedAbove := ofSuccessor || ofFormer
		return e.inDiscovery(p) && foreign && !reportedAbove
	})
	// Group the remaining peers by cluster, and report each cluster once.
	for len(others) > 0 {
		first := others[0].Cluster
		members := filter(others, func(p Peer) bool { return p.Is(first) })
		others = filter(others, func(p Peer) bool { return !p.Is(first) })
		problems = append(problems, e.listedClusterProblem(members))
	}

	// Each cluster has its own CAs, even if two share a secret. So another cluster usually rejects the
	// request.
	rejecting := filter(e.Peers, func(p Peer) bool { return p.Reach == TLSRejected && e.inDiscovery(p) })
	unknownHosts := filter(rejecting, func(p Peer) bool { return !e.inMembership(p) && p.URL != successor.URL })
	if len(unknownHosts) > 0 {
		problems = append(problems, newProblem(OtherCluster, "discovery lists hosts that belong to another cluster, or lack the current cluster secret: %s", strings.Join(Problem{}.withPeers(unknownHosts...).URLs, ", ")).withPeers(unknownHosts...).
			or(UnlistHosts, "remove them from discovery").
			or(FixSettings, "if they are meant to join this cluster and have no data, give them the current secret"))
	}
	return problems
}

// listedClusterProblem reports the members of another cluster in discovery. Unless this member's cluster serves, they
// may have replaced it by a restore on new hosts.
func (e Evidence) listedClusterProblem(members []Peer) Problem {
	p := newProblem(OtherCluster, "discovery lists another cluster, %x, at %s, so clients and new hosts may reach the wrong one",
		members[0].ClusterID, describe(members)).withPeers(members...)

	serves := e.hasLeader() || slices.ContainsFunc(e.ClusterPeers(), func(p Peer) bool { return p.Serving })
	if serves {
		return p.or(UnlistHosts, "remove those hosts from discovery")
	}

	return p.or(UnlistHosts, "only if that cluster has not replaced this one, remove those hosts from discovery").
		orJoinAgain(e, "if this cluster was restored there, stop this member. To move it there", e.moveCommand()).
		then("keep the old data, which may have writes that the restored cluster lacks")
}

// leftFromRestore reports a member without a leader whose peers serve a cluster that was restored from its own. That
// cluster does not wait for a founder, so it serves although this host was left out of the restore.
func (e Evidence) leftFromRestore() []Problem {
	restored, found := find(e.Peers, func(p Peer) bool {
		reportedOtherwise := e.inDiscovery(p) || len(p.Recovered.From) > 0
		return p.Serving && slices.Contains(p.Ancestors, e.Dir.Cluster.Incarnation) && !reportedOtherwise
	})
	if !found || e.hasLeader() {
		return nil
	}

	return []Problem{newProblem(OtherCluster, "this member's cluster was restored without it, and serves at %s", restored.URL).withPeers(restored).
		orJoinAgain(e, "stop this member. To move it there", e.moveCommand()).
		then("keep the old data, which may have writes that the restored cluster lacks")}
}

// duplicateMembers reports the members that have two running processes, if the cluster cannot stop either process.
func (e Evidence) duplicateMembers() (all []Problem) {
	var names []string
	if r := e.Running; r != nil {
		names = slices.Clone(r.DuplicateMembers)
	}
	reportedByPeers := e.Running != nil && e.Running.DuplicateError != ""
	if _, responded := e.DuplicateProcess(); responded || reportedByPeers {
		names = append(names, e.Settings.Name)
	}

	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		all = append(all, newProblem(Copy, "two processes run as member %s, and the cluster has not rejected either of them", name).
			or(StopHosts, "find the host that has a copy of that member's data directory in the members' logs, and stop it"))
	}

	// A copy of a cluster's only member is its own quorum. It serves if it starts while the original is down.
	for _, p := range filter(e.Peers, func(p Peer) bool { return p.Serving && p.Is(e.Dir.Cluster) && p.Member == e.Dir.Member }) {
		if _, rejected := copies.Find(e.Dir.Copies, p.Member, p.Starts); rejected {
			all = append(all, newProblem(Copy, "a copy of member %s serves at %s, although this process has rejected it. Each may have writes that the other lacks",
				e.Settings.Name, p.URL).withPeers(p).orCompare().
				or(StopHosts, "stop one of them permanently, and keep it out of discovery"))
		}
	}
	return all
}

// accidentalStandalone reports a member that was started once before its peers were configured. Each such host is a cluster of its own.
// This causes other conflicts, so it comes first: the doctor shows only one.
func (e Evidence) accidentalStandalone() []Problem {
	if e.Dir.LateDiscoveryFlag == "" || len(e.Dir.Peers) > 0 {
		return nil
	}
	return []Problem{newProblem(OtherCluster, "%s formed a cluster of its own before --%s was set, and that setting does not apply to a member with data", e.Settings.Name, e.Dir.LateDiscoveryFlag).
		or(StartOver, "if it has no data that you need, stop it and reset it").
		runOnHost("reset", "--forget-cluster").then("start it again").
		or(FixSettings, "to keep this cluster, remove the setting; or restart this member with --initial-advertise-peer-urls and --listen-peer-urls that other hosts can reach").
		then("add each of those hosts, and start it with the settings that the command prints").run("member", "add", "NAME", "--peer-urls=URL")}
}

// unlistedVoters reports the running voters that discovery omits. Autopilot would remove such a voter soon after it
// stops, and could not add it again.
func (e Evidence) unlistedVoters() (all []Problem) {
	listed := e.Discovery.URLs
	if e.Running == nil || e.Discovery.Flag == "" {
		return nil
	}
	for _, m := range e.Running.Voters {
		// A list of addresses says nothing about a member with a host name, and the reverse.
		sameKind := slices.ContainsFunc(listed, func(u string) bool { return (addressBits(u) == 0) == (addressBits(m.PeerURLs[0]) == 0) })
		if sameKind && !slices.ContainsFunc(m.PeerURLs, func(u string) bool { return hasURL(listed, u) }) {
			p := newProblem(Unlisted, "discovery (%s) does not list the voter %s at %s, so it could not rejoin after a failure", e.Discovery.Flag, m.Name, strings.Join(m.PeerURLs, ","))
			p.URLs = m.PeerURLs
			all = append(all, p.or(ListHosts, "add it to discovery"))
		}
	}
	return all
}
