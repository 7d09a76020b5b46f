package start

import "strings"

// TakingOverText is the response of a host that has not converted etcd's files yet. It is part of the protocol
// between hosts.
const TakingOverText = "this host has the data of an etcd member, and is waiting to take it over"

// awaitTakeOver keeps a host from forming a cluster beside one that has etcd's data.
func awaitTakeOver(e Evidence) Step {
	p, ok := find(e.Peers, func(p Peer) bool { return strings.Contains(p.Failure, TakingOverText) })
	if !ok {
		return Step{}
	}
	return newProblem(WrongData, "--data-dir %q has no member, but conclave at %s is waiting to take over an etcd", e.Dir.Path, p.URL).withPeers(p).
		or(FixSettings, "start this host with its etcd data directory").
		or(OnlyJoin, "if that is lost, see the log of that host, and once it serves, join with --initial-cluster-state existing").
		wait(e.waitLimit())
}

// keepEtcdFiles refuses to form an empty cluster in a directory that is halfway back to etcd.
func keepEtcdFiles(e Evidence) Step {
	if e.Dir.EtcdFiles == "" || e.Settings.Restore {
		return Step{}
	}
	p := newProblem(WrongData, "not forming an empty cluster: --data-dir %q has no member, but %s has etcd's data from before a takeover",
		e.Dir.Path, e.Dir.EtcdFiles).
		or(FixSettings, `if you have moved the directory "member" aside, move it back`).
		or(FixSettings, `to return to etcd's data on all hosts, rename member.etcd to "member" (docs/replace-etcd.md)`).
		or(OnlyJoin, "to join a running cluster, start with --initial-cluster-state existing").
		or(SetAside, "to start empty").runOnHost("reset")
	if mayJoin := e.Settings.NeedsConsent || e.Settings.Auto; mayJoin && len(e.Peers) > 0 { // its cluster may be restarting
		return p.wait(e.waitLimit())
	}
	return p.refuse()
}
