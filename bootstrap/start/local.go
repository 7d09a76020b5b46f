package start

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
)

func takeOver(e Evidence) Step {
	if e.Dir.Content == Etcd {
		return Step{Action: TakeOver}
	}
	return Step{}
}

// removedEarlier refuses a member that knows of its removal, unless its host may join again.
func removedEarlier(e Evidence) Step {
	mayRejoin := e.Recovery == nil && (e.Settings.Auto || e.Settings.CanRejoin)
	if e.Dir.Content != Removed || mayRejoin {
		return Step{}
	}
	return RemovedMember(e).refuse()
}

// misplacedLog refuses a --wal-dir that was forgotten, now or earlier. The log would otherwise count as lost.
func misplacedLog(e Evidence) Step {
	log := e.Dir.Log
	lastUse := "last ran"
	if log.PreviousPath == "" {
		return Step{}
	}
	if log.New {
		lastUse = "was restored"
	}
	if log.External {
		return newProblem(WrongData, "--wal-dir %q has no log, because the member %s without --wal-dir", log.Path, lastUse).
			or(FixSettings, "remove that flag, or move the files in %s to %s", log.PreviousPath, log.Path).refuse()
	}
	return newProblem(WrongData, "--data-dir %q has no log, because its member %s with --wal-dir %s", e.Dir.Path, lastUse, log.PreviousPath).
		or(FixSettings, "pass that flag").refuse()
}

// lostData refuses a member that may have voted, and has nothing left of it.
func lostData(e Evidence) Step {
	if e.Dir.Content != Lost {
		return Step{}
	}
	return newProblem(WrongData, "--data-dir %q has lost the database of member %s (%x), and its log", e.Dir.Path, e.Settings.Name, e.Dir.Member).
		or(FixSettings, "check that its volume is mounted").
		orReadmit(e, "if the files are lost").refuse()
}

// foundedEmpty keeps a host that is told to restore from continuing to form an empty cluster.
func foundedEmpty(e Evidence) Step {
	if e.Dir.Content != Founding || !e.Settings.Restore {
		return Step{}
	}
	return newProblem(WrongData, "--data-dir %q was initialized for a new, empty cluster", e.Dir.Path).
		or(FixSettings, "to restore, first reset it, with this member's flags").runOnHost("reset").
		or(FixSettings, "otherwise start without --restore-from").refuse()
}

// emptyDataDir keeps a new member out of the working directory, which the operator has not chosen.
func emptyDataDir(e Evidence) Step {
	if !e.Settings.EmptyDataDir || !e.startsEmpty() {
		return Step{}
	}

	return newProblem(EmptySetting, "--data-dir is empty, so this host would start without data in %s", e.Dir.AbsolutePath).
		or(FixSettings, adviceSetValue).
		or(FixSettings, "to use that directory, remove the flag").refuse()
}

const adviceSetValue = "set the value, and check the command or variable that provides it"

// emptyDiscovery refuses a discovery setting whose value got lost, as after a failed command in a script. Each host
// would form its own cluster. etcd's sample files have empty variables and keys, so those count only if other
// settings suggest that there are several hosts.
func emptyDiscovery(e Evidence) Step {
	s := e.Settings
	empty := s.EmptyDiscovery
	if s.ExpectsPeers {
		empty = slices.Concat(empty, s.EmptyPlaceholders)
	}
	if len(empty) == 0 || !e.startsEmpty() {
		return Step{}
	}

	return newProblem(NoDiscovery, "--%s is empty, so this host would form a separate cluster", strings.Join(empty, " or --")).
		or(FixSettings, adviceSetValue).
		or(FixSettings, "for a single-member cluster, remove each empty flag, variable and key for finding peers").refuse()
}

// forgottenSecret keeps hosts from forming a cluster that is open to everybody. The other sources of peers have URLs,
// whose scheme says whether that is intended.
func forgottenSecret(e Evidence) Step {
	s := e.Settings
	if s.UnprotectedDiscovery == "" || !e.startsEmpty() {
		return Step{}
	}

	return newProblem(NoSecret, "--%s would start a member without TLS, because this host has no cluster secret", s.UnprotectedDiscovery).
		or(FixSettings, "copy the cluster's secret to %s, or set --cluster-secret-file", s.DefaultSecret).
		or(FixSettings, "to give everybody on the network full access instead, set --listen-peer-urls and --listen-client-urls to http URLs").refuse()
}

// startsEmpty reports whether the host is starting, and its data directory has no trace of a member.
func (e Evidence) startsEmpty() bool {
	return e.Dir.Content == Empty && e.Running == nil && e.Recovery == nil
}

// anotherMember refuses settings that have both the name and an address of another member, as after two volumes
// were swapped. One of the two is not enough, because members can be renamed, and can exchange their addresses.
func anotherMember(e Evidence) Step {
	s := e.Settings
	d := e.Dir
	other, ok := find(d.Peers, func(m bootstrap.Member) bool {
		return m.Name == s.Name && slices.ContainsFunc(m.PeerURLs, e.isSelf)
	})
	newName := s.NameSet && s.Name != d.Name
	if !ok || !newName || e.NeedsBootstrap() {
		return Step{}
	}
	if d.Content == Member && len(d.MovedFrom) == 0 { // it already has that address
		return Step{}
	}
	return newProblem(WrongData, "--data-dir %q belongs to member %s, but the settings are for %s (%s)",
		d.Path, d.Name, other.Name, strings.Join(other.PeerURLs, ",")).
		or(FixSettings, "start %s with its own directory", other.Name).
		or(FixSettings, "to move %s to this address, start it with --name %[1]s, and rename it afterwards", d.Name).
		orReadmit(e, "if the directory of "+other.Name+" is lost and this one is only a copy").refuse()
}

// foreignLog refuses the log of another data directory. A restored database begins at index 1 again, so the
// indexes cannot reveal the log from before a restore.
func foreignLog(e Evidence) Step {
	log := e.Dir.Log
	foreign := log.Owner != e.Dir.Instance
	if log.Owner == "" {
		foreign = log.New && log.Used
	}
	if !foreign {
		return Step{}
	}

	p := newProblem(WrongData, "the log in %s belongs to another data directory, for example from before a restore or a readmission", log.Path).
		or(FixSettings, "check --data-dir, --wal-dir and their mounts")
	if log.New && log.External {
		p = p.or(FixSettings, "if the restore ran without this --wal-dir, reset this member, with its flags").runOnHost("reset").
			then("repeat the restore with that --wal-dir")
	}
	if e.NeedsBootstrap() {
		return p.or(SetAside, "if this host is meant to start without data, reset it, with its flags").runOnHost("reset").refuse()
	}
	return p.orReadmit(e, "if this member's log is lost and the other members have a quorum").refuse()
}

// foreignDatabase refuses a database that has replaced the member's own. The member would apply its log to data
// that the log does not continue.
func foreignDatabase(e Evidence) Step {
	db := e.Dir.Database
	incarnation := e.Dir.Cluster.Incarnation
	var owner string
	switch {
	case !db.Known, incarnation != "" && db.Incarnation == incarnation:
		return Step{}
	case incarnation != "" && db.Incarnation != "":
		owner = fmt.Sprintf("another cluster: its incarnation is %s, and this member's is %s", db.Incarnation, incarnation)
	case db.NeedsIncarnation:
		owner = "another cluster, or an old copy: it lacks this member's incarnation ID"
	case !e.Dir.Joined && !db.ListsMember:
		owner = "another cluster: it does not list this member"
	default:
		return Step{}
	}

	return newProblem(WrongData, "%s is the database of %s", db.Path, owner).
		or(FixSettings, "put the member's own file back").
		orReadmit(e, "if that is lost and the other members have a quorum").
		or(RestoreBackup, "to restore a snapshot instead, stop all members, and reset this one").
		restoreInPlace(e, e.Dir.InitialCluster).refuse()
}

// CheckDatabase applies the rule for e.Dir.Database alone, for a caller that has opened the database.
func CheckDatabase(e Evidence) error {
	if step := foreignDatabase(e); step.Action == Refuse {
		return step.Problem
	}
	return nil
}
