package start

import (
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/formation"
)

const day = 24 * time.Hour

// foundingDays is for how many days a cluster secret can form an empty cluster. An older one probably has a cluster.
const foundingDays = 7

// Traces are the signs of an earlier cluster that even a new host can find.
type Traces struct {
	// SecretAge is the time since the cluster secret was generated, by this host's clock. It is 0 without a secret.
	SecretAge time.Duration
	// Backup is the name of one backup at --backup-to, or "" if none was found.
	Backup string
	// Forgotten: an operator has run conclave reset --forget-cluster, and the host has not been a member since.
	Forgotten bool
}

// NeedsTraces reports whether Traces can change the decision. A host that joins does not wait for --backup-to.
func (e Evidence) NeedsTraces() bool {
	step := Decide(e)
	headsForEmptyCluster := step.Action == Form || step.Problem.Cause == Forming || step.Problem.Cause == EarlierCluster
	return headsForEmptyCluster && e.beginsEmptyCluster()
}

// beginsEmptyCluster reports whether a host that reaches the rule found would begin to form an empty cluster, rather
// than restore one, or complete one that has begun.
func (e Evidence) beginsEmptyCluster() bool {
	// A host consents only to a plan that all its hosts have proposed, so this host has passed the rules then.
	consentsWithThisHost := func(p Peer) bool {
		return p.Phase != formation.Joining && p.Consented && p.Plan.Contains(e.Ticket.Ticket)
	}
	begun := e.Ticket.Consented || slices.ContainsFunc(e.Peers, consentsWithThisHost) || e.isLateFounder()
	return !begun && !e.Settings.Restore && e.Refusal == ""
}

// respectRecords keeps hosts from replacing their cluster with an empty one, although all of them respond: their volumes
// may only be unmounted. No setting overrides it, because settings stay in place. Nor does Traces.Forgotten, because
// that command deletes the host record.
func respectRecords(e Evidence) Step {
	r, ok := find(e.records(), (*Record).mayHaveServed)
	if !ok || !e.beginsEmptyCluster() {
		return Step{}
	}

	p := newProblem(EarlierCluster, "%s", suffix(e.Discovery.Failure)).
		or(FixSettings, "stop the hosts, mount their volumes or correct --data-dir, and start them again").
		or(StartHosts, "if that cluster has members on other hosts, start them, and list them in discovery").
		orRestore("if all its disks are lost").
		orAllowForming("only if you have deleted that cluster on purpose")
	return p.object(fmt.Sprintf("%s has no data, but has been a member of cluster %x, according to its host record %s",
		e.recordOwner(r), r.ClusterID, r.Path))
}

// respectBackups keeps a host from forming an empty cluster over the backups of another one.
func respectBackups(e Evidence) Step {
	if e.Traces.Backup == "" || e.Traces.Forgotten || !e.beginsEmptyCluster() {
		return Step{}
	}
	return e.earlierClusterProblem().object("--backup-to has backups of an earlier cluster, such as " + e.Traces.Backup)
}

// respectSecretAge keeps new hosts that reach no member from forming a second cluster with the secret of the first.
func respectSecretAge(e Evidence) Step {
	if !e.secretTooOld() || e.Traces.Forgotten || !e.beginsEmptyCluster() {
		return Step{}
	}
	objection := fmt.Sprintf("the cluster secret is %d days old by this host's clock, so it may already have a cluster "+
		"(a secret forms one only in its first %d days)", e.Traces.SecretAge/day, foundingDays)
	return e.earlierClusterProblem().object(objection)
}

func (e Evidence) secretTooOld() bool {
	return e.Traces.SecretAge >= foundingDays*day && !e.Settings.AnySecretAge
}

// respectObjections makes a host wait with a listed host that has found traces, which may be only on that host.
func respectObjections(e Evidence) Step {
	p, ok := find(e.Peers, func(p Peer) bool { return p.Objection != "" && e.inDiscovery(p) })
	if !ok || !e.beginsEmptyCluster() {
		return Step{}
	}
	problem := newProblem(EarlierCluster, "not forming an empty cluster, because the host at %s reports: %s", p.URL, p.Objection).withPeers(p)
	return problem.or(FixSettings, "follow the advice in the log of that host").wait(0)
}

// object returns the wait of a host that has found signs of an earlier cluster. The problem's reason continues the objection.
func (p Problem) object(objection string) Step {
	p.Reason = "not forming an empty cluster: " + objection + p.Reason

	step := p.wait(0)
	step.Objection = objection
	return step
}

// earlierClusterProblem returns the ways out of the wait because of Traces.
func (e Evidence) earlierClusterProblem() Problem {
	const checkClock = "if the secret was generated in the last %d days, correct this host's clock"

	// The cluster may be running, so no remedy may replace it.
	if unknown := filter(e.Peers, func(p Peer) bool { return p.stateUnknown() && e.inDiscovery(p) }); len(unknown) > 0 {
		p := unknownState(EarlierCluster, unknown)
		p.Reason = "; " + p.Reason
		if e.secretTooOld() {
			p = p.or(FixSettings, checkClock, foundingDays)
		}
		return p
	}

	p := newProblem(EarlierCluster, "%s", suffix(e.Discovery.Failure)).withPeers(filter(e.Peers, Peer.unreachable)...).
		or(StartHosts, "if that cluster exists, start its members, and list them in discovery, so that this host can join")
	if e.secretTooOld() {
		p = p.or(FixSettings, checkClock, foundingDays)
	}

	return p.orRestore("if all its disks are lost").
		or(SeparateCluster, "for a separate cluster, restart all its hosts with %s", e.separateSettings()).
		orAllowForming("only if no cluster has ever existed, or you have deleted it on purpose")
}

// orAllowForming adds the remedy with which the waiting hosts form an empty cluster, without a restart.
func (p Problem) orAllowForming(condition string) Problem {
	return p.or(ForgetCluster, "%s, in this host's shell or container", condition).
		runOnHost("reset", "--forget-cluster", "--keep-data", "--yes").
		then("do the same for the other waiting hosts, with the commands in their logs")
}

// separateSettings names what a new cluster must not share with the earlier one.
func (e Evidence) separateSettings() string {
	const (
		destination = "another --backup-to"
		secret      = `a secret from "conclave cluster-secret new" (keep the old secret, because a restore of its backups needs it)`
	)

	switch {
	case e.Traces.Backup == "":
		return secret
	case e.secretTooOld():
		return destination + " and " + secret
	}
	return destination
}
