package start

import (
	"cmp"
	"strings"
)

// A rule returns the zero Step if it does not apply.
type rule func(Evidence) Step

// The rules for each situation. The first one that applies decides, and the last one always applies.
var (
	// blankRules are for a host without a member to resume; see join.go and found.go.
	blankRules = []rule{useToken, keepRemovedData, joinIfAdded, awaitAddition, awaitMembers, respectSilence, found}
	// memberRules are for a member that starts or runs; see member.go.
	memberRules = []rule{restoredForOthers, stopCopy, awaitAcceptance, leaveIfRemoved, yieldToSuccessor, stopIfMisplaced, explainRejection, resume}
	// recoveryRules are for conclave recover; see recover.go.
	recoveryRules = []rule{needDiscovery, stillRuns, unresolved, quorumLeft, newerSurvivor, recoverMember}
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
	case e.Blank():
		rules = blankRules
	}
	for _, r := range rules {
		if s := r(e); s.Action != undecided {
			return s
		}
	}
	panic("start: the last rule must always apply")
}

// Local is the part of Decide that needs only the settings and the data directory. A host calls it before it
// contacts other hosts. It returns TakeOver, Refuse or the zero Step.
func Local(e Evidence) Step {
	s, d := e.Settings, e.Dir
	mayRejoin := e.Recovery == nil && (s.Auto || s.Rejoins)
	switch {
	case d.Content == Etcd:
		return Step{Action: TakeOver}
	case d.Content == Removed && !mayRejoin:
		return RemovedMember(e).refuse()
	case d.Superseded != "":
		return supersededEarlier(e)
	case e.Recovery != nil: // the refusals below apply only to a start
	case d.Content == Lost:
		return problem(WrongData, "--data-dir %q has lost the database of member %s (%x), and its log", d.Path, s.Name, d.Member).
			or(FixSettings, "check that its volume is mounted").
			or(SetAside, "if the files are lost, %s", e.joinAgain("conclave member readmit "+s.Name)).refuse()
	case d.Content == Founding && s.Restore:
		return problem(WrongData, "--data-dir %q was initialized for a new, empty cluster", d.Path).
			or(FixSettings, "move it aside to restore, or start without --restore-from").refuse()
	}
	return staleDirectory(e)
}

// RemovedText is etcd's message for a removed member.
const RemovedText = "the member has been permanently removed from the cluster"

// RemovedMember returns the problem of a host whose member was removed.
func RemovedMember(e Evidence) Problem {
	p := problem(WasRemoved, "--data-dir %q: %s: it was member %s (%x)", e.Dir.Path, RemovedText, e.Settings.Name, e.Dir.Member)
	if e.Dir.RemovedAt != "" {
		p.Reason += " (recorded at " + e.Dir.RemovedAt + ")"
	}
	return p.or(SetAside, "to use this host again, %s. %s", e.joinAgain(e.addCommand()), adviceEvicted)
}

const adviceEvicted = "If the host was evicted, reinstall it first, and add it with --join-token"

func (e Evidence) addCommand() string {
	return "conclave member add " + cmp.Or(e.Settings.Name, "NAME") + " --peer-urls=" + cmp.Or(strings.Join(e.Settings.PeerURLs, ","), "URL")
}

// joinAgain returns the advice for a host that must join a cluster with an empty data directory. command is
// the one that adds the host if autopilot does not.
func (e Evidence) joinAgain(command string) string {
	const start = "move the directory aside, and start this host with an empty data directory and --initial-cluster-state existing"
	switch {
	case e.Settings.Rejoins:
		return start
	case e.Settings.Consent:
		return `run "` + command + `" on the cluster, ` + start
	}
	return `run "` + command + `" on the cluster, ` + start + ", and the flags that the command prints"
}
