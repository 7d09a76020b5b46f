package takeover

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/problem"
)

const withEmptyDir = "with a new, empty --data-dir and --initial-cluster-state existing"

// The codes of waits and refusals. Each is named after its remedy.
const (
	restartEtcd        problem.Code = "restart-etcd"
	rollBack           problem.Code = "roll-back"
	joinEmpty          problem.Code = "join-empty"
	readmit            problem.Code = "readmit"
	addAgain           problem.Code = "add-again"
	joinSuccessor      problem.Code = "join-successor"
	forceEtcd          problem.Code = "force-etcd"
	stopMinority       problem.Code = "stop-minority"
	startOthers        problem.Code = "start-others"
	startOthersOrForce problem.Code = "start-others-or-force" // for a minority that knows of no converted member
	startOthersOrEtcd  problem.Code = "start-others-or-etcd"  // for a majority that etcd could run with
)

// AdviceRestartEtcd is the text of the remedy for restartEtcd.
const AdviceRestartEtcd = "start etcd on it once more, write a key, and stop it with SIGTERM. " +
	"In a cluster, first stop the clients and conclave, and do this on all members together"

var (
	addMemberArgs = []string{"member", "add", "NAME", "--peer-urls=URL"}
	startEmpty    = problem.Then("start this member " + withEmptyDir)
)

// remedies maps each code to the instructions for the operator.
var remedies = map[problem.Code][]problem.Remedy{
	restartEtcd: {problem.Do(AdviceRestartEtcd)},
	rollBack: {
		problem.Do("no member has served clients as conclave, so stop conclave on all hosts, and roll back each directory that contains " +
			"member.etcd (docs/replace-etcd.md)"),
		problem.Then("start etcd on all members, write a key, stop them with SIGTERM, and start conclave again"),
	},
	joinEmpty: {
		problem.Do("keep it, because it may have writes that the cluster lacks, and do not change the other members. " +
			"To join without those writes, start this member " + withEmptyDir),
	},
	readmit:  {problem.Do("on the cluster").Run("member", "readmit", "NAME"), startEmpty},
	addAgain: {problem.Do("on the cluster").Run(addMemberArgs...), startEmpty},
	joinSuccessor: {
		problem.Do("keep it, because it may have writes that the new cluster lacks. To join without them, on the cluster").Run(addMemberArgs...),
		startEmpty,
	},
	forceEtcd: {
		problem.Do("if the other members are permanently lost, start etcd on it with --force-new-cluster, which discards " +
			"the entries that it does not know to be committed"),
		problem.Then("write a key, stop etcd with SIGTERM, and start conclave without that flag"),
	},
	stopMinority: {
		problem.Do("keep using it. If you went back to etcd after an earlier takeover, stop that minority, and keep its " +
			"directories, which may have the writes made with conclave"),
		problem.Then("start conclave on the majority again, and once it serves, start each member of the minority " + withEmptyDir),
	},
	startOthers: {problem.Do("start conclave on the other members, with their data directories. If those are lost, see docs/etcd.md")},
	startOthersOrForce: {
		problem.Do("start conclave on the other members, with their data directories"),
		problem.Do("only if a majority of the directories is permanently lost, stop all members, and start the one with the newest data " +
			"once with --force-new-cluster, which may lose writes"),
		problem.Then("add each other host").Run(addMemberArgs...),
	},
	startOthersOrEtcd: {
		problem.Do("start conclave on the other members"),
		problem.Do("if you cannot, the directory is unchanged: " + AdviceRestartEtcd),
	},
}

// Problem explains a Wait or a Refuse.
func (s Step) Problem() problem.Problem {
	return problem.Problem{Code: s.Remedy, Message: s.Reason}.With(remedies[s.Remedy]...)
}

func (r Report) converted() bool   { return r.progress() > 0 }
func (r Report) unconverted() bool { return r.Position != nil && r.Start == nil }

func (c comparison) anyConverted() bool { return slices.ContainsFunc(c.all, Report.converted) }

// extraWritesStep returns the step for a member that has writes which a converted peer lacks. The remedy depends on which
// side has a majority, so the member waits while unreachable voters could still change the outcome.
func (c comparison) extraWritesStep(reason string) Step {
	majorityKnown := c.isMajority(filter(c.all, Report.converted)) || c.isMajority(filter(c.eligible, Report.unconverted))
	if unreachable := c.missingVoters(c.all); len(unreachable) > 0 && !majorityKnown {
		return Step{Action: Wait, Reason: fmt.Sprintf("%s; no response from %v", reason, unreachable), Remedy: startOthers}
	}
	return c.refuse(reason)
}

// refuse chooses the remedy of a refusal. A cluster has taken no write if a majority of its voters has never run.
func (c comparison) refuse(reason string) Step {
	step := Step{Action: Refuse, Reason: reason, Remedy: joinEmpty}
	unconverted := filter(c.all, Report.unconverted)
	hasRun := func(r Report) bool { return r.HasRun }
	switch {
	case !c.anyConverted():
		step.Remedy = restartEtcd
	case c.isMajority(unconverted) && !slices.ContainsFunc(c.all, hasRun):
		step.Remedy = rollBack
	case c.isMajority(filter(c.eligible, Report.unconverted)):
		var minority []string
		for _, r := range filter(c.all, Report.converted) {
			minority = append(minority, c.name(r.ID))
		}
		step.Reason += fmt.Sprintf("; a majority of the voters has etcd's data, and only a minority without a quorum is converted (%s)",
			strings.Join(minority, ", "))
		step.Remedy = stopMinority
	}
	return step
}

func (c comparison) unreachableRemedy() problem.Code {
	if c.anyConverted() {
		return startOthers
	}
	return startOthersOrEtcd
}

// noMajorityStep returns the step for a member that has usable etcd reports from fewer than a majority of the voters.
// It waits, unless all voters have responded and some are converted. It then exits, because converted members do not
// form a cluster while a peer responds without opening a session.
func (c comparison) noMajorityStep() Step {
	missing := c.missingVoters(c.eligible)
	unreachable := c.missingVoters(c.all)
	reason := fmt.Sprintf("%d of %d voters must report from their etcd data directories, but %v do not", c.quorum(), c.voterCount(), missing)
	if len(unreachable) < len(missing) {
		reason += " (a directory that is empty or was restored separately does not count)"
	}
	switch {
	case !c.anyConverted():
		return Step{Action: Wait, Reason: reason, Remedy: startOthersOrForce}
	case len(unreachable) == 0:
		return c.refuse(reason)
	}
	return Step{Action: Wait, Reason: reason, Remedy: startOthers}
}

// A Conflict describes two initial members that have different starting states, at least one of them from etcd.
// Decide avoids it, except with directories that were restored or empty, or converted by an earlier version.
type Conflict struct {
	Self, Peer string
	Order      int  // positive if this member's state is newer than the peer's, negative if it is older
	Formed     bool // this member's cluster may have taken writes
	Leaderless bool // it has no leader now, so the peer may be the one with a majority
}

// Resolve returns the end of the error message with which this member rejects the peer. If advice is empty, the
// member with the older state exits and the other waits; yield reports whether this member is the one to exit.
func (c Conflict) Resolve() (advice string, yield bool) {
	switch {
	case c.Formed && c.Order >= 0:
		return fmt.Sprintf("like its cluster: start %s %s", c.Peer, withEmptyDir), false
	case c.Formed && c.Leaderless:
		return fmt.Sprintf("which is older, and it has no leader: keep both directories. If %s serves clients, do not change it: "+
			"%s is left from an earlier takeover, so stop it and start it %s. Otherwise, start the remaining members first",
			c.Peer, c.Self, withEmptyDir), false
	case c.Formed:
		return fmt.Sprintf("like its cluster, which may have taken writes since: keep the directory of %s, because it may have writes "+
			"that the cluster lacks. To join without them, start that member %s", c.Peer, withEmptyDir), false
	case c.Order == 0:
		return "and neither is newer: choose one, and start the other members " + withEmptyDir + " while it is running. " +
			"One of them may be damaged, so if a majority has the same state, stop the others and start that majority", false
	}
	return "", c.Order < 0
}
