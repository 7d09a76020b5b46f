package start

import (
	"slices"
)

// A rule returns the zero Step if it does not apply.
type rule func(Evidence) Step

// localRules come first in every situation, and need nothing from other hosts; see local.go and record.go.
var localRules = []rule{
	takeOver, removedEarlier, supersededEarlier, misplacedLog, lostData, foundedEmpty, emptyDataDir, emptyDiscovery,
	forgottenSecret, anotherMember, foreignLog, foreignDatabase, leftBehind, replacedCluster, rolledBack,
}

// The rules for each situation. The first one that applies decides, and the last one always applies.
var (
	// bootstrapRules are for a host without a member to resume; see request.go, join.go, etcd.go, traces.go and found.go.
	bootstrapRules = []rule{
		awaitReplaced, useToken, keepRemovedData, joinIfAdded, awaitAddition, awaitMembers, respectSilence,
		awaitTakeOver, keepEtcdFiles, respectRecords, respectBackups, respectSecretAge, respectObjections,
		emptyBackupTo, refuseLoneRestore, found,
	}
	// memberRules are for a member that starts or runs; see heal.go and member.go.
	memberRules = []rule{
		healRollback, restoredForOthers, stopCopy, awaitAcceptance, leaveIfRemoved,
		yieldToSuccessor, stopIfMisplaced, explainRejection, resume,
	}
	// recoveryRules are for conclave recover; see recover.go.
	recoveryRules = []rule{needDiscovery, stillRuns, unresolved, quorumLeft, newerSurvivor, newerBackups, recoverMember}
)

// Decide returns what a host does next.
func Decide(e Evidence) Step {
	if s := Local(e); s.Action != undecided {
		return s
	}
	rules := memberRules
	switch {
	case e.Recovery != nil:
		rules = recoveryRules
	case e.NeedsBootstrap():
		rules = bootstrapRules
	}
	if s := firstMatch(rules, e); s.Action != undecided {
		return e.addMemberFlags(e.addDNSHint(e.addFirewallHint(s)))
	}
	panic("start: the last rule must always apply")
}

// addFirewallHint extends a long wait for silent hosts: from here, a blocked port looks like a stopped host.
func (e Evidence) addFirewallHint(s Step) Step {
	blocked := func(p Peer) bool {
		return (p.Reach == Unreachable || p.Reach == ConnRefused) && p.SilentFor > unreachableGrace && hasURL(s.Problem.URLs, p.URL)
	}
	if s.Action == Wait && s.Problem.Reason != "" && slices.ContainsFunc(e.Peers, blocked) {
		s.Problem.Reason += " (if a host runs but does not respond, check that firewalls allow its peer port)"
	}
	return s
}

// Local is the part of Decide that needs only the settings and this host's files. A host calls it before it
// contacts other hosts. It returns TakeOver, Refuse or the zero Step.
func Local(e Evidence) Step { return e.addMemberFlags(firstMatch(localRules, e)) }

func firstMatch(rules []rule, e Evidence) Step {
	for _, r := range rules {
		if s := r(e); s.Action != undecided {
			return s
		}
	}
	return Step{}
}

// RemovedText is etcd's message for a removed member.
const RemovedText = "the member has been permanently removed from the cluster"

// RemovedMember returns the problem of a host whose member was removed.
func RemovedMember(e Evidence) Problem {
	p := newProblem(WasRemoved, "--data-dir %q: %s: it was member %s (%x)", e.Dir.Path, RemovedText, e.Settings.Name, e.Dir.Member)
	if e.Dir.RemovedAt != "" {
		p.Reason += " (recorded at " + e.Dir.RemovedAt + ")"
	}
	return p.orJoinAgain(e, "to use this host again", e.addCommand()).orReinstall()
}
