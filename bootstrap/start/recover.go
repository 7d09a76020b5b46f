package start

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
)

// Recovery is the evidence that only conclave recover has.
type Recovery struct {
	// SkipDiscovery is set by --skip-discovery.
	SkipDiscovery bool
	// NewCAs: this member's peer CA is not valid, so it can neither start nor identify its peers.
	NewCAs bool
	// Log is the end of this member's log.
	Log Position
	// Voters has one list of voters for the newest membership, and one for the committed membership if that
	// differs.
	Voters [][]bootstrap.Member
	// Survivors are the other members that may still exist.
	Survivors []Survivor
	// NewerBackups describes the backups that have changes which this member lacks. It is empty if none are known.
	NewerBackups string
	// IgnoreBackups is set by --ignore-newer-backups.
	IgnoreBackups bool
}

// Position is the end of a log. As in elections, the newest log is the one whose last entry has the
// highest term, and among those the highest index (section 5.4.1 of the Raft paper).
type Position struct{ Term, Index uint64 }

// Compare orders positions: the newer one is greater.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Term, q.Term), cmp.Compare(p.Index, q.Index))
}

// Survivor is another member that may still exist. Either --survivor names its data directory, or a process
// accepts connections at its address and has not shown that it is something else.
type Survivor struct {
	Member uint64
	// URL is its address if it is running. Otherwise Dir is its data directory.
	URL, Dir string
	// Identified: the process has named this member's cluster.
	Identified bool
	// Abstains is as in Answer.
	Abstains bool
	// Log is unknown if there is a Failure.
	Log     Position
	Failure string
}

// needDiscovery refuses to recover without asking the hosts that discovery lists. Autopilot may have
// replaced all the members that the directory knows.
func needDiscovery(e Evidence) Step {
	const skip = "if discovery is unavailable, and you have verified that the cluster runs nowhere else, run conclave recover with --skip-discovery"
	const unchecked = "cannot check whether the cluster is running on other hosts"
	switch {
	case e.Recovery.SkipDiscovery:
	case e.Discovery.Failure != "":
		return newProblem(NoDiscovery, "%s: %s", unchecked, e.Discovery.Failure).or(PassDiscovery, skip).refuse()
	case e.Discovery.Flag == "" && e.Dir.Discovery != "":
		return newProblem(NoDiscovery, "%s: the member in --data-dir %q finds them with --%s", unchecked, e.Dir.Path, e.Dir.Discovery).
			or(PassDiscovery, "pass the member's --%s to this command", e.Dir.Discovery).or(PassDiscovery, skip).refuse()
	}
	return Step{}
}

// stillRuns refuses if the cluster continues without this member.
func stillRuns(e Evidence) Step {
	if p, ok := find(e.Peers, func(p Peer) bool { return p.stateUnknown() && !e.inMembership(p) }); ok {
		return newProblem(UnknownMember, "cannot tell whether the cluster is running at %s, which discovery lists", p.describe()).withPeers(p).
			or(SetAside, "if that host has data of this cluster, this member may have been replaced: use the hosts that are members now").
			or(UnlistHosts, "if it belongs to another cluster, remove it from discovery").
			or(StopHosts, "if it has no data, stop the process there, and run this command again").refuse()
	}

	if p, ok := find(e.ClusterPeers(), func(p Peer) bool { return p.Removed }); ok {
		return newProblem(WasRemoved, "--data-dir %q: the member at %s reports that this member was removed, so its data is out of date", e.Dir.Path, p.URL).withPeers(p).
			or(SetAside, "use the hosts that are members now").refuse()
	}
	if p, ok := find(e.ClusterPeers(), func(p Peer) bool { return p.Member == e.Dir.Member }); ok {
		return e.refuseAsCopy(newProblem(Copy, "--data-dir %q is a copy of the member that is running at %s", e.Dir.Path, p.URL).withPeers(p))
	}

	// A member still reports a lost leader for a few seconds. So a leader is proof of a quorum only if the
	// cluster has members that this one does not know. For the known members, quorumLeft decides.
	isUnknownMember := func(m bootstrap.Member) bool {
		return m.ID != e.Dir.Member && !slices.ContainsFunc(e.Dir.Peers, func(k bootstrap.Member) bool { return k.ID == m.ID })
	}
	if p, ok := find(e.ClusterPeers(), func(p Peer) bool { return p.Serving && slices.ContainsFunc(p.Members, isUnknownMember) }); ok {
		return newProblem(HasQuorum, "--data-dir %q: the cluster has not lost its quorum: the member at %s has a leader", e.Dir.Path, p.URL).withPeers(p).
			or(StartMember, "start this member, and no data is lost").refuse()
	}

	if p, ok := find(e.Peers, func(p Peer) bool { return p.isSuccessorOf(e.Dir.Cluster) && !p.Founding }); ok {
		return newProblem(Superseded, "--data-dir %q: its cluster has already been recovered or restored, and continues at %s", e.Dir.Path, p.URL).withPeers(p).
			orJoinAgain(e, "to add this host to that cluster", e.addCommand()).
			or(SetOthersAside, "to continue from this member's data instead, first stop all members of that cluster, and on their hosts").
			runOnHost("reset", "--forget-cluster").refuse()
	}
	return Step{}
}

func (e Evidence) survivor(member uint64) (Survivor, bool) {
	return find(e.Recovery.Survivors, func(s Survivor) bool { return s.Member == member })
}

// unresolved refuses to count a member as lost because its name has no address.
func unresolved(e Evidence) Step {
	for _, m := range e.Dir.Peers {
		p, ok := find(e.Peers, func(p Peer) bool { return p.Reach == Unresolved && hasURL(m.PeerURLs, p.URL) })
		if _, known := e.survivor(m.ID); ok && !known {
			return newProblem(UnknownMember, "cannot tell whether member %x is running: %s cannot be resolved (%s)", m.ID, p.URL, p.Failure).withPeers(p).
				or(FixSettings, "set --discovery-srv and --discovery-srv-server as for the member, or add its address to /etc/hosts, even if the host is lost").refuse()
		}
	}
	return Step{}
}

// quorumLeft refuses if a majority of the voters could elect a leader, counting this member.
func quorumLeft(e Evidence) Step {
	if e.Recovery.NewCAs {
		return e.runsWithOtherCAs()
	}
	for _, voters := range e.Recovery.Voters {
		if s := e.quorumOf(voters); s.Action != undecided {
			return s
		}
	}
	return Step{}
}

// runsWithOtherCAs refuses to replace the CAs while any peer runs. It may have a valid CA, or the right time.
func (e Evidence) runsWithOtherCAs() Step {
	p, ok := find(e.Peers, func(p Peer) bool { return p.Reach >= Unresponsive })
	if !ok {
		return Step{}
	}
	return newProblem(UnknownMember, "--data-dir %q: the cluster may be running with valid CAs, because %s accepts connections", e.Dir.Path, p.URL).withPeers(p).
		or(FixSettings, "if this host's clock is wrong, correct it, and start this member").
		orReadmit(e, "if the other members are serving").
		or(StopHosts, "only if their peer CA is not valid either, stop them, copy their data directories again, and repeat this command").refuse()
}

func (e Evidence) quorumOf(voters []bootstrap.Member) Step {
	var p Problem
	var responding, unidentified, abstaining []string
	available := 0
	for _, m := range voters {
		s, _ := e.survivor(m.ID)
		name := cmp.Or(m.Name, "a member")
		switch {
		case m.ID == e.Dir.Member:
			available++
		case s.URL == "": // not running
		case !s.Identified:
			unidentified = append(unidentified, fmt.Sprintf("the address of %s (%s) accepts connections, but: %s", name, s.URL, s.Failure))
			p.URLs = append(p.URLs, s.URL)
		case s.Abstains:
			abstaining = append(abstaining, name+" at "+s.URL)
			p.URLs = append(p.URLs, s.URL)
		default:
			available++
			responding = append(responding, fmt.Sprintf("%s (%x) responds at %s", name, m.ID, s.URL))
		}
	}

	const notLost = "--data-dir %q: the cluster has not lost its quorum"
	switch half := len(voters) / 2; {
	case available > half && len(voters) == 1:
		return newProblem(OnlyVoter, notLost+": this member is the only voter", e.Dir.Path).or(StartMember, "start it").refuse()
	case available > half:
		return newProblem(HasQuorum, notLost+": including this member, %d of %d voters are available: %s", e.Dir.Path, available, len(voters), strings.Join(responding, ", ")).
			or(StartMember, "start this member, and no data is lost").
			then("remove each lost member").run("member", "remove", "NAME").
			then("add its replacement").run("member", "add", "NAME", "--peer-urls=URL").refuse()
	case available+len(unidentified) > half:
		p.Cause = UnknownMember
		p.Reason = fmt.Sprintf("--data-dir %q: cannot tell whether the cluster has lost its quorum: %s", e.Dir.Path, strings.Join(unidentified, "; "))
		return p.or(StartMember, "if that host still has its data, start this member instead").
			or(StopHosts, "if it has lost its data, stop the process there and run this command again").refuse()
	case len(abstaining) > 0:
		p.Cause = UnknownMember
		p.Reason = fmt.Sprintf("--data-dir %q: the log or the vote is damaged on %s", e.Dir.Path, strings.Join(abstaining, ", "))
		return p.or(StopHosts, "if the cluster elects no leader while this member runs too, stop those members, keep their data directories, and run this command again").refuse()
	}
	return Step{}
}

// newerSurvivor refuses if another member has a newer log, or may have one.
func newerSurvivor(e Evidence) Step {
	own := e.Recovery.Log
	best := Survivor{Log: own}
	for _, s := range e.Recovery.Survivors {
		if s.Failure != "" {
			return newProblem(UnknownMember, "member %x responds at %s, but does not report its log position: %s", s.Member, s.URL, s.Failure).withPeers(Peer{URL: s.URL}).
				or(StopHosts, "stop it and pass a copy of its data directory with --survivor, or recover on its host").runOnHost("recover").refuse()
		}
		if s.Log.Compare(best.Log) > 0 {
			best = s
		}
	}

	newer := fmt.Sprintf("has a newer log (entry %d of term %d) than this one (entry %d of term %d)", best.Log.Index, best.Log.Term, own.Index, own.Term)
	switch {
	case best.URL != "":
		return newProblem(NewerSurvivor, "member %x at %s %s", best.Member, best.URL, newer).withPeers(Peer{URL: best.URL}).
			or(RecoverSurvivor, "stop it, and recover on its host instead").runOnHost("recover").refuse()
	case best.Dir != "":
		return newProblem(NewerSurvivor, "--survivor %q, member %x, %s", best.Dir, best.Member, newer).
			or(RecoverSurvivor, "recover that directory on its host").runOnHost("recover", "--data-dir", "DIR").refuse()
	}
	return Step{}
}

// newerBackups refuses to lose changes that a restore would keep. It follows newerSurvivor, whose member may have them too.
func newerBackups(e Evidence) Step {
	if e.Recovery.NewerBackups == "" || e.Recovery.IgnoreBackups {
		return Step{}
	}
	return newProblem(NewerBackups, "--data-dir %q is older than the backups: %s", e.Dir.Path, e.Recovery.NewerBackups).
		or(RecoverSurvivor, "if another member still has its data, recover on its host instead").
		orRestore("to restore the backups").
		or(IgnoreBackups, "only to lose the writes and revocations that this member lacks, repeat this command with --ignore-newer-backups").refuse()
}

// recoverMember permits the recovery, and says whether the logs of a majority were compared.
func recoverMember(e Evidence) Step {
	step := Step{Action: Recover, Complete: e.Recovery.NewerBackups == ""}
	for _, voters := range e.Recovery.Voters {
		compared := 0
		for _, m := range voters {
			if _, ok := e.survivor(m.ID); ok || m.ID == e.Dir.Member {
				compared++
			}
		}
		step.Complete = step.Complete && compared > len(voters)/2
	}
	return step
}
