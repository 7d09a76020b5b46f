package start

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// Action identifies the next step of a host.
type Action int

// The actions.
const (
	undecided Action = iota // a rule does not apply
	Wait                    // gather the evidence again
	Refuse                  // exit, and change nothing
	Resume                  // run the member in the data directory
	Form                    // form an empty cluster with the other founders
	Restore                 // restore a backup with the other founders
	Join                    // become the member that a running cluster has added
	TakeOver                // convert the files of an etcd
	Repair                  // repair the member's damaged data
	Leave                   // stop the running member, because its cluster has removed it
	Recover                 // make the stopped member a new cluster
	Heal                    // set the rolled-back member aside, and join its cluster under a new ID
)

// Cause classifies a wait, a refusal or a conflict. Reports contain the values.
type Cause = problem.Code

// The causes.
const (
	Forming        Cause = "forming"         // the founders have not all consented yet
	SilentHosts    Cause = "silent-hosts"    // a host that may have the data does not respond
	EmptySetting   Cause = "empty-setting"   // --data-dir or --backup-to has no value
	EarlierCluster Cause = "earlier-cluster" // a host record, backups or an old cluster secret show that there has been a cluster
	NoMember       Cause = "no-member"       // the host only joins, and no member responds
	NoPeer         Cause = "no-peer"         // the same, and every address refuses connections
	NotAdded       Cause = "not-added"       // a cluster runs, and has not added this host
	OtherCluster   Cause = "other-cluster"   // another cluster is where this one should be
	Disagreement   Cause = "disagreement"    // the other founders have refused this host
	WrongData      Cause = "wrong-data"      // the data directory does not match the settings
	NoSecret       Cause = "no-secret"       // the host has no certificates, and was not told to use plaintext
	WasRemoved     Cause = "removed"         // the cluster has removed the member
	Rejected       Cause = "rejected"        // the other hosts do not accept the member's certificate
	Superseded     Cause = "superseded"      // the cluster was recovered without the member
	Copy           Cause = "copy"            // another process runs as the same member
	OtherVersion   Cause = "other-version"   // a member runs a version that the others do not accept
	Unlisted       Cause = "unlisted-voter"  // discovery omits a voter
	NoDiscovery    Cause = "no-discovery"    // discovery fails, or its flag is missing or empty
	HasQuorum      Cause = "has-quorum"      // the cluster needs no recovery
	OnlyVoter      Cause = "only-voter"      // the same, because the member is its only voter
	NewerSurvivor  Cause = "newer-survivor"  // another member has more of the log
	NewerBackups   Cause = "newer-backups"   // the backups have changes that the member lacks
	UnknownMember  Cause = "unknown-members" // a member may be running
)

// Fix is something that an operator can do. Most apply only under a condition that the host cannot
// check. The text of the Remedy states it.
type Fix int

// The fixes. "The hosts" are those in Problem.URLs.
const (
	StartHosts      Fix = iota + 1 // start the hosts, if they still exist
	StopHosts                      // stop the processes on the hosts, and try again
	StartMember                    // start this member as it is
	ListHosts                      // add the hosts to discovery
	UnlistHosts                    // remove the hosts from discovery, if they are lost or belong to another cluster
	AddHost                        // add or readmit this host, and start it with --initial-cluster-state existing
	SetAside                       // reset this host, then as AddHost
	SetOthersAside                 // reset the hosts
	OnlyJoin                       // start the hosts without data with --initial-cluster-state existing
	RecoverSurvivor                // run conclave recover on a survivor, if a majority of the disks is lost
	RestoreBackup                  // run conclave restore on all hosts, if all disks are lost
	RequestRestore                 // run conclave restore on the hosts, to complete a restore that others have begun
	CancelRestore                  // run conclave restore --cancel on this host
	ForgetCluster                  // reset with --forget-cluster, if the cluster was deleted or the host is to leave it
	SeparateCluster                // give a new cluster its own secret, or its own destination for backups
	ForgetSuccessor                // reset with --forget-successor, if the recovered cluster is lost or abandoned
	StartOver                      // reset all hosts, if no cluster has ever served
	KeepStopped                    // leave this copy stopped, or make it a separate cluster
	AcceptCopy                     // stop the original, and run conclave member accept-copy
	PassDiscovery                  // repeat the command with the discovery flag, or with --skip-discovery
	FixSettings                    // correct a flag, a file or a name in DNS
	CompareData                    // compare snapshots of two clusters, before another fix
	IgnoreBackups                  // repeat conclave recover with --ignore-newer-backups
)

// Remedy is one way to end a wait, a refusal or a conflict.
type Remedy struct {
	Fix   Fix
	Steps []problem.Remedy
}

// Problem is the reason for a wait or a refusal, or a conflict beside which a member keeps running.
type Problem struct {
	Cause  Cause
	Reason string
	// URLs are the peer URLs of the hosts that it concerns.
	URLs []string
	// Remedies are alternatives, the safest first. A wait that has none needs no operator.
	Remedies []Remedy
}

// Plain returns the problem without what only the decisions and their model need.
func (p Problem) Plain() problem.Problem {
	plain := problem.Problem{Code: p.Cause, Message: p.Reason}
	for _, r := range p.Remedies {
		plain = plain.With(r.Steps...)
	}
	return plain
}

// Error returns the reason and the remedies as one line.
func (p Problem) Error() string { return p.Plain().Error() }

// Unwrap returns Plain, for problem.From.
func (p Problem) Unwrap() error { return p.Plain() }

// CauseOf returns the cause of the Problem in err, or "" if there is none.
func CauseOf(err error) Cause {
	p, _ := errors.AsType[Problem](err)
	return p.Cause
}

// Step is the result of Decide.
type Step struct {
	Action Action
	// Problem explains Wait, Refuse and Leave.
	Problem Problem
	// Limit is how long a Wait may last with the same cause before it becomes a refusal. 0 means forever.
	Limit time.Duration
	// Objection is set with Wait if this host has found Traces or a Record. It must publish it, so that the others wait too.
	Objection string
	// Conflicts accompany Resume.
	Conflicts []Problem

	// Cluster has the members of the cluster that this host may join. With Join, the first one lists
	// this host as added. With Wait, the host may ask them to add it. With Heal, it has the leader.
	Cluster []Peer
	// Formation is the decision of package formation. The host must store it before it publishes its ticket
	// again.
	Formation formation.Decision
	// NeedsAll: Found needs every planned member, and not only a majority.
	NeedsAll bool
	// Late is set with Form if the other founders have formed the cluster already.
	Late bool
	// RejectedAs is the start ID under which the cluster has rejected this copy, or "". RejectedBy are the
	// cluster's members, which a later start must ask.
	RejectedAs string
	RejectedBy []bootstrap.Member
	// Complete: Recover has compared the logs of a majority, so no acknowledged write is missing.
	Complete bool
}

func newProblem(cause Cause, format string, args ...any) Problem {
	return Problem{Cause: cause, Reason: fmt.Sprintf(format, args...)}
}

// withPeers returns the problem with the URLs of the peers.
func (p Problem) withPeers(peers ...Peer) Problem {
	for _, peer := range peers {
		p.URLs = append(p.URLs, peer.URL)
	}
	return p
}

func (p Problem) wait(limit time.Duration) Step { return Step{Action: Wait, Problem: p, Limit: limit} }
func (p Problem) refuse() Step                  { return Step{Action: Refuse, Problem: p} }

// Timer turns a wait into a refusal when it has reached its Limit. The zero value is ready.
type Timer struct {
	cause Cause
	since time.Time
}

// Expired reports whether s has waited beyond its Limit. Call it with every step, so that it sees each new
// cause.
func (t *Timer) Expired(s Step, now time.Time) bool {
	if s.Problem.Cause != t.cause {
		t.cause = s.Problem.Cause
		t.since = now
	}
	return s.Action == Wait && s.Limit > 0 && now.Sub(t.since) > s.Limit
}

func describe(peers []Peer) string {
	var texts []string
	for _, p := range peers {
		texts = append(texts, p.describe())
	}
	return strings.Join(texts, ", ")
}
