package start

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/formation"
)

// unreachableGrace is how long hosts without any host record wait for listed addresses that are silent.
const unreachableGrace = 10 * time.Second

// adviceReplaceFounders is the advice for a restore with fewer hosts than --cluster-size.
const adviceReplaceFounders = "add empty hosts in their place, or restart the remaining hosts with their number as --cluster-size"

// respectSilence keeps hosts from replacing a cluster whose data may be on a host that does not respond.
func respectSilence(e Evidence) Step {
	if e.isLateFounder() {
		return Step{} // the other founders have passed this rule, and have formed the cluster
	}

	records := e.records()
	required := slices.Clone(e.Discovery.URLs)
	for _, r := range records {
		if r.Unused != "" {
			return e.unusedDirectory(r).wait(0)
		}
		required = append(required, urlsOf(r.Peers)...)
	}

	missing := e.unaccounted(required)
	if unknown := filter(missing, Peer.stateUnknown); len(records) > 0 && len(unknown) > 0 {
		return e.orForget(unknownState(SilentHosts, unknown), records).wait(0)
	}

	if e.Settings.Restore { // the backups are evidence of a cluster, but the hosts in old host records may be gone
		missing = filter(missing, func(p Peer) bool { return e.inDiscovery(p) && p.unreachable() })
		if len(missing) == 0 || e.Settings.RestoreMajority {
			return Step{}
		}
		extraAdvice := ""
		if e.Settings.NeedsConsent && e.lacksFounders(e.formationView()) {
			extraAdvice = "; in both cases, also " + adviceReplaceFounders
		}
		return newProblem(SilentHosts, "not restoring, because hosts that may still have newer data do not respond; missing %s", describe(missing)).withPeers(missing...).
			or(StartHosts, "start them").
			or(UnlistHosts, "if they are permanently lost, remove them from discovery, or %s%s", e.Settings.adviceMajority(), extraAdvice).wait(0)
	}

	if len(records) == 0 || len(missing) == 0 {
		return Step{}
	}
	p := newProblem(SilentHosts, "not forming an empty cluster: %s has been a member of cluster %x, whose data may be at %s", e.recordOwner(records[0]), records[0].ClusterID, describe(missing)).withPeers(missing...).
		or(StartHosts, "start those hosts, and list them in discovery").
		orRestore("if all disks of that cluster are permanently lost")
	return e.orForget(p, records).wait(0)
}

// isLateFounder reports whether a cluster that has formed awaits this host.
func (e Evidence) isLateFounder() bool {
	return slices.ContainsFunc(e.Peers, func(p Peer) bool { return e.awaitedBy(p) && !p.Founding })
}

// unusedDirectory returns the problem of a host without data whose host record names a directory that has a member.
func (e Evidence) unusedDirectory(r *Record) Problem {
	p := newProblem(WrongData, "%s has a member of cluster %x in %q, but runs with another --data-dir", e.recordOwner(r), r.ClusterID, r.Unused).
		or(FixSettings, "restart it with --data-dir %s", r.Unused).
		or(FixSettings, "to run a second cluster there, give that cluster its own directory for --cluster-secret-file and any "+
			"--host-key-file, because the host record is kept beside the host key")
	if e.Settings.Restore {
		p = p.or(FixSettings, "for a drill beside that member, use another --name")
	}
	return p.or(SetAside, "only if you no longer want that data, on that host and with that member's flags").runOnHost("reset").
		or(SetAside, "to give up its cluster too").runOnHost("reset", "--forget-cluster")
}

// unaccounted returns the peers at the URLs, except those that have reported that they have no data. If a
// member of an unrelated cluster now has a recorded address, the host that had it before is still missing.
func (e Evidence) unaccounted(urls []string) (missing []Peer) {
	slices.Sort(urls)
	for _, u := range slices.Compact(urls) {
		p, queried := find(e.Peers, func(p Peer) bool { return p.URL == u })
		switch {
		case e.isSelf(u), p.unreachable() && e.otherIPFamily(u):
		case !queried:
			missing = append(missing, Peer{URL: u})
		case p.isMember():
			missing = append(missing, Peer{URL: u, Failure: "another cluster has this address now"})
		case p.Reach != Responding:
			missing = append(missing, p)
		}
	}
	return missing
}

// recordOwner names the host that has a host record.
func (e Evidence) recordOwner(r *Record) string {
	if p, ok := find(e.Peers, func(p Peer) bool { return p.Record == r }); ok {
		return "the host at " + p.URL
	}
	return "this host"
}

func (e Evidence) orForget(p Problem, records []*Record) Problem {
	var files []string
	for _, r := range records {
		files = append(files, r.Path+" on "+e.recordOwner(r))
	}
	return p.or(ForgetCluster, "only if you have deleted cluster %x on purpose, "+
		"stop each former member and delete its host record (%s)", records[0].ClusterID, strings.Join(files, ", ")).
		runOnHost("reset", "--forget-cluster")
}

// otherIPFamily reports whether a URL has an IPv6 address while this host uses IPv4, or the reverse. A name
// with A and AAAA records lists each host twice, and a host may only be reachable at one of its addresses.
func (e Evidence) otherIPFamily(peerURL string) bool {
	ownBits := addressBits(e.Settings.PeerURLs[0])
	peerBits := addressBits(peerURL)
	return ownBits != 0 && peerBits != 0 && ownBits != peerBits
}

// addressBits returns the length of the address in a URL, or 0 for a host name.
func addressBits(peerURL string) int {
	_, hostPort, _ := strings.Cut(peerURL, "://")
	addr, _ := netip.ParseAddrPort(hostPort)
	return addr.Addr().BitLen()
}

// emptyBackupTo refuses to form a cluster without the backups that its settings ask for. An existing cluster needs its
// members, so those start, and report it.
func emptyBackupTo(e Evidence) Step {
	if !e.Settings.EmptyBackupTo || !e.beginsEmptyCluster() {
		return Step{}
	}

	return newProblem(EmptySetting, "--backup-to is empty, so the new cluster would have no backups").
		or(FixSettings, adviceSetValue).
		or(FixSettings, "to run without backups, remove the flag, variable or key").refuse()
}

// found forms or restores a cluster: with the listed members, or with those that package formation chooses.
func found(e Evidence) Step {
	s := e.Settings
	autoWithStaticList := s.Auto && !s.NeedsConsent
	step := Step{Action: Form, NeedsAll: e.Record != nil || autoWithStaticList, Late: e.isLateFounder()}
	if s.Restore {
		step.Action = Restore
	}
	if e.Refusal != "" { // no rule has found a cluster that explains it
		return newProblem(Disagreement, "%s", e.Refusal).refuse()
	}
	if !s.NeedsConsent {
		return step
	}

	view := e.formationView()
	d := formation.Decide(e.Ticket, view)
	if e.Discovery.Failure != "" && !e.Ticket.Consented { // a cluster may be among the hosts that are missing
		d = formation.Decision{Reason: e.Discovery.Failure}
	}
	if d.Action != formation.Bootstrap {
		step = e.formationProblem(d, view).wait(e.waitLimit())
	}
	step.Formation = d
	return step
}

// formationProblem turns a decision of package formation into the problem for which the host waits.
func (e Evidence) formationProblem(d formation.Decision, view formation.View) Problem {
	p := newProblem(Forming, "%s", d.Reason)
	p.URLs = view.Unreachable

	joining := filter(e.Peers, func(p Peer) bool { return p.Phase == formation.Joining && !p.Withdrawing() })
	switch {
	case d.Action != formation.Wait, len(view.Unknown) > 0:
	case slices.ContainsFunc(view.Hosts, func(h formation.Status) bool { return h.Phase == formation.Blank && h.Size != e.Ticket.Size }):
		p = p.or(FixSettings, "then restart the hosts whose flags you have changed")
	case e.Settings.requested() && e.planLacksTicket(view):
		p = p.orRestore("if this does not change, because the restore was repeated on only some hosts")
	case e.Ticket.Consented:
		p = p.or(StartHosts, "%s", e.missingConsentAdvice(view)).
			or(StartOver, "if one of them is permanently lost and no cluster has ever served, stop all hosts, and on each").runOnHost("reset").
			then("start them again")
		if len(e.records()) > 0 || e.Settings.Restore { // a cluster has served
			p = p.orRestore("if all disks of the former cluster are lost")
		} else { // a majority may have served without this host
			p = p.orRestore("if the others had formed the cluster, and all its disks are lost")
		}
	case len(joining) > 0:
		p = p.withPeers(joining...).or(RestoreBackup, "hosts that only join cannot form or restore a cluster: see the log at %s", describe(joining))
	case e.lacksFounders(view) && len(view.Unreachable) <= e.Ticket.Size/2: // not a remedy, because this wait is normal
		p.Reason += "; start the other hosts, and list them in discovery"
		if e.Settings.Restore {
			p.Reason += "; if they are permanently lost, " + adviceReplaceFounders
		}
	}
	return p
}

// lacksFounders reports whether all hosts that respond could form a cluster, but are too few.
func (e Evidence) lacksFounders(view formation.View) bool {
	unavailable := func(h formation.Status) bool { return h.Phase != formation.Blank || h.Consented }
	return len(view.Hosts)+1 < e.Ticket.Size && !slices.ContainsFunc(view.Hosts, unavailable)
}

// missingConsentAdvice returns the advice for a missing consent. The host may be running, but without its ticket.
func (e Evidence) missingConsentAdvice(view formation.View) string {
	for _, t := range e.Ticket.Plan {
		if isReplaced(t, view.Hosts) {
			return t.Name + " was reset or has another data directory, and counts as lost unless you start it with the original one"
		}
	}
	return "start that host"
}

// planLacksTicket reports whether a host has consented to a plan, one of whose hosts has lost its ticket since.
func (e Evidence) planLacksTicket(view formation.View) bool {
	all := append(slices.Clone(view.Hosts), e.Ticket)
	return slices.ContainsFunc(all, func(h formation.Status) bool {
		return h.Consented && slices.ContainsFunc(h.Plan, func(t formation.Ticket) bool { return isReplaced(t, all) })
	})
}

// isReplaced reports whether another data directory responds at the address of a ticket.
func isReplaced(t formation.Ticket, hosts []formation.Status) bool {
	return slices.ContainsFunc(hosts, func(h formation.Status) bool { return h.URLs() == t.URLs() && h.Instance != t.Instance })
}

// awaitWithdrawals returns the step of a host that has withdrawn from a plan which may have formed a cluster.
func (e Evidence) awaitWithdrawals() Step {
	view := e.formationView()
	d := formation.Decide(e.Ticket, view)
	p := newProblem(Forming, "%s", d.Reason)
	if d.Action == formation.Wait {
		p.URLs = view.Unreachable
		p.Reason += suffix(strings.Join(view.Unknown, "; "))
		p = e.orStopJoining(p.or(StartHosts, "start them with their data directories, at any address that discovery lists"))
	}
	step := p.wait(e.waitLimit())
	step.Formation = d
	return step
}

// formationView classifies the peers for formation.Decide.
func (e Evidence) formationView() (v formation.View) {
	seen := map[string]bool{e.Ticket.Instance: true}
	v.GraceExpired = true
	var unknown []Peer

	for _, p := range e.Peers {
		planned := slices.ContainsFunc(e.Ticket.Plan, func(t formation.Ticket) bool { return hasURL(t.PeerURLs, p.URL) })
		switch {
		case !e.inDiscovery(p) && !planned, p.unreachable() && e.otherIPFamily(p.URL):
		case p.Phase == formation.Joining && e.Settings.Restore && !e.Ticket.Needs(p.Status): // a standby has no data, and joins afterwards
		case p.unreachable():
			v.Unreachable = append(v.Unreachable, p.URL)
			v.GraceExpired = v.GraceExpired && p.SilentFor > unreachableGrace
		case p.stateUnknown():
			v.Unknown = append(v.Unknown, p.describe())
			unknown = append(unknown, p)
		case p.Phase == formation.Member || !seen[p.Instance]:
			seen[p.Instance] = true
			v.Hosts = append(v.Hosts, p.Status)
		}
	}

	if len(unknown) > 0 {
		v.UnknownReason = unknownState(Forming, unknown).Error()
	}
	return v
}
