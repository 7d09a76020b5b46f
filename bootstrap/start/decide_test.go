package start_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	. "github.com/conclave-kv/conclave/bootstrap/start" //nolint:staticcheck,revive // the table consists of its names
	"github.com/conclave-kv/conclave/internal/storage/copies"
)

const urlA, urlB, urlC, urlD = "https://10.0.0.1:2380", "https://10.0.0.2:2380", "https://10.0.0.3:2380", "https://10.0.0.4:2380"

var (
	ourCluster, otherCluster = Cluster{ClusterID: 1, Incarnation: "ours"}, Cluster{ClusterID: 2, Incarnation: "theirs"}
	membersABC               = []bootstrap.Member{{ID: 1, Name: "a", PeerURLs: []string{urlA}}, {ID: 2, Name: "b", PeerURLs: []string{urlB}}, {ID: 3, Name: "c", PeerURLs: []string{urlC}}}
	recoveredAt              = time.Unix(1000, 0)
)

// emptyHost returns the evidence of host a with a static list and no data. b and c are silent.
func emptyHost() Evidence {
	return Evidence{
		Settings:  Settings{Name: "a", PeerURLs: []string{urlA}, Timeout: time.Minute, NoPeerTimeout: time.Second, ElectionTimeout: time.Second},
		Discovery: Discovery{Flag: "--initial-cluster", URLs: []string{urlA, urlB, urlC}},
		Peers:     []Peer{{URL: urlB}, {URL: urlC}},
	}
}

// member is blank with the data directory of member 1 of our cluster.
func member() Evidence {
	e := emptyHost()
	e.Dir = Directory{Content: Member, Cluster: ourCluster, Member: 1, Peers: membersABC[1:], Starts: "s1"}
	return e
}

// leaderless is member while it runs without a leader.
func leaderless() Evidence {
	e := member()
	e.Running = &Running{}
	return e
}

// recovering is member during a recovery, with a, b and c as the voters.
func recovering() Evidence {
	e := member()
	e.Recovery = &Recovery{Log: Position{Term: 2, Index: 10}, Voters: [][]bootstrap.Member{membersABC}}
	return e
}

// servingPeer returns a peer that responds as a serving member of cluster c.
func servingPeer(url string, id uint64, c Cluster) Peer {
	return Peer{URL: url, Reach: Responding, Answer: Answer{Status: formation.Status{Phase: formation.Member}, Cluster: c, Member: id, Members: membersABC, HasRun: true, Serving: true}}
}

// withListedMember returns p with seat as the member that its cluster lists at this host's address.
func withListedMember(p Peer, seat bootstrap.Member) Peer {
	p.ListedAs = seat
	return p
}

// successor returns peer b as a member of a cluster that was recovered from ours.
func successor() Peer {
	p := servingPeer(urlB, 2, Cluster{ClusterID: 3, Incarnation: "next", Ancestors: []string{"ours"}})
	p.Recovered = bootstrap.Recovered{From: []uint64{1}, At: recoveredAt.Format(time.RFC3339)}
	return p
}

// restoredAtD returns peer d as the only member of a cluster that was restored from ours.
func restoredAtD() Peer {
	p := servingPeer(urlD, 4, Cluster{ClusterID: 3, Incarnation: "next", Ancestors: []string{"ours"}})
	p.Members = []bootstrap.Member{{ID: 4, Name: "d", PeerURLs: []string{urlD}}}
	return p
}

// A decisionCase is a change to some evidence, and the step that must follow.
type decisionCase struct {
	name   string
	base   func() Evidence
	change func(*Evidence)
	action Action
	cause  Cause // of the problem, or of the first conflict
	fix    Fix   // one of its remedies, or 0
}

func (d decisionCase) check() error {
	e := d.base()
	d.change(&e)
	step := Decide(e)
	p := step.Problem
	if len(step.Conflicts) > 0 {
		p = step.Conflicts[0]
	}
	hasFix := d.fix == 0 || slices.ContainsFunc(p.Remedies, func(r Remedy) bool { return r.Fix == d.fix })
	if step.Action != d.action || p.Cause != d.cause || !hasFix || strings.Contains(p.Error(), "%!") {
		return fmt.Errorf("got action %d and cause %q, want %d and %q with fix %d: %w", step.Action, p.Cause, d.action, d.cause, d.fix, p)
	}
	return nil
}

var decisions = slices.Concat(localDecisions, fileDecisions, recordDecisions, bootstrapDecisions, traceDecisions, memberDecisions, healingDecisions, recoveryDecisions)

var localDecisions = []decisionCase{
	{"files of an etcd", emptyHost, func(e *Evidence) { e.Dir.Content = Etcd }, TakeOver, "", 0},
	{"removed", member, func(e *Evidence) { e.Dir.Content = Removed }, Refuse, WasRemoved, SetAside},
	{"removed, with autopilot", member, func(e *Evidence) { e.Dir.Content, e.Settings.CanRejoin = Removed, true }, Wait, NoMember, StartHosts},
	{"recovery of a removed member", recovering, func(e *Evidence) { e.Dir.Content, e.Settings.Auto = Removed, true }, Refuse, WasRemoved, SetAside},
	{"database and log lost", member, func(e *Evidence) { e.Dir.Content = Lost }, Refuse, WrongData, SetAside},
	{"restore into a founder's directory", member, func(e *Evidence) { e.Dir.Content, e.Settings.Restore = Founding, true }, Refuse, WrongData, FixSettings},
	{"empty discovery flag", emptyHost, func(e *Evidence) { e.Settings.EmptyDiscovery = []string{"discovery"} }, Refuse, NoDiscovery, FixSettings},
	{"empty discovery flag of a member", member, func(e *Evidence) { e.Settings.EmptyDiscovery = []string{"discovery"} }, Resume, "", 0},
	{"empty --data-dir", emptyHost, func(e *Evidence) { e.Settings.EmptyDataDir = true }, Refuse, EmptySetting, FixSettings},
	{"empty --data-dir of a member", member, func(e *Evidence) { e.Settings.EmptyDataDir = true }, Resume, "", 0},
	{"empty --backup-to", emptyHost, func(e *Evidence) { e.Settings.EmptyBackupTo = true }, Refuse, EmptySetting, FixSettings},
	{"empty --backup-to of a member", member, func(e *Evidence) { e.Settings.EmptyBackupTo = true }, Resume, "", 0},
	{"empty --backup-to and a restore", unmounted, func(e *Evidence) {
		e.Settings.EmptyBackupTo = true
		e.Settings.Restore = true
	}, Restore, "", 0},
	{"empty --backup-to of a host that joins", emptyHost, func(e *Evidence) {
		e.Settings.EmptyBackupTo = true
		e.Settings.NeedsConsent = true
		e.Peers[0] = servingPeer(urlB, 2, ourCluster)
	}, Wait, NotAdded, AddHost},
	{"empty key of a sample file", emptyHost, func(e *Evidence) { e.Settings.EmptyPlaceholders = []string{"discovery"} }, Form, "", 0},
	{"empty key on one of several hosts", emptyHost, func(e *Evidence) {
		e.Settings.EmptyPlaceholders = []string{"discovery"}
		e.Settings.ExpectsPeers = true
	}, Refuse, NoDiscovery, FixSettings},
	{"forgotten secret", emptyHost, func(e *Evidence) { e.Settings.UnprotectedDiscovery = "discovery-dns" }, Refuse, NoSecret, FixSettings},
	{"member without a secret", member, func(e *Evidence) { e.Settings.UnprotectedDiscovery = "discovery-dns" }, Resume, "", 0},
}

// restoringAlone returns a change to a host that lists only itself, and has a request for a cluster with these voters.
func restoringAlone(voters string) func(*Evidence) {
	return func(e *Evidence) {
		e.Settings.Restore, e.Settings.Request = true, &Request{Voters: voters}
		e.Discovery.URLs, e.Peers = []string{urlA}, nil
		e.Ticket.Size = 1
	}
}

var bootstrapDecisions = []decisionCase{
	{"restore of several voters alone", emptyHost, restoringAlone("a=" + urlA + ",b=" + urlB), Refuse, WrongData, FixSettings},
	{"restore of a single member", emptyHost, restoringAlone(""), Restore, "", 0},
	{"no evidence", emptyHost, func(*Evidence) {}, Form, "", 0},
	{"a peer is taking over", emptyHost, func(e *Evidence) { e.Peers[0].Reach, e.Peers[0].Failure = Unresponsive, TakingOverText }, Wait, WrongData, OnlyJoin},
	{"halfway back to etcd", emptyHost, func(e *Evidence) { e.Dir.EtcdFiles = "member.etcd" }, Refuse, WrongData, FixSettings},
	{"added, with etcd's files", emptyHost, func(e *Evidence) {
		e.Dir.EtcdFiles = "member.etcd"
		e.Peers[0] = withListedMember(servingPeer(urlB, 2, ourCluster), bootstrap.Member{ID: 9})
	}, Join, "", 0},
	{"join token", emptyHost, func(e *Evidence) { e.Settings.JoinToken = true }, Join, "", 0},
	{"added", emptyHost, func(e *Evidence) {
		e.Peers[0] = withListedMember(servingPeer(urlB, 2, ourCluster), bootstrap.Member{ID: 9})
	}, Join, "", 0},
	{"added under a refused ID", emptyHost, func(e *Evidence) {
		e.Peers[0] = withListedMember(servingPeer(urlB, 2, ourCluster), bootstrap.Member{ID: 9})
		e.RefusedID = 9
	}, Wait, NoMember, 0},
	{"added, with another list", emptyHost, func(e *Evidence) {
		e.Peers[0] = withListedMember(servingPeer(urlB, 2, ourCluster), bootstrap.Member{ID: 9})
		e.Peers[0].Mismatch = "member count is unequal"
	}, Wait, NotAdded, FixSettings},
	{"not added", emptyHost, func(e *Evidence) { e.Peers[0] = servingPeer(urlB, 2, ourCluster) }, Wait, NotAdded, AddHost},
	{"started before", emptyHost, func(e *Evidence) { e.Peers[0] = withListedMember(servingPeer(urlB, 2, ourCluster), membersABC[0]) }, Refuse, NotAdded, AddHost},
	{"removed, and added to another cluster", member, func(e *Evidence) {
		e.Dir.Content = Removed
		e.Settings.Auto = true
		e.Peers[0] = withListedMember(servingPeer(urlB, 2, otherCluster), bootstrap.Member{ID: 9})
	}, Refuse, OtherCluster, SetAside},
	{"a member is loading", emptyHost, func(e *Evidence) {
		e.Peers[0] = servingPeer(urlB, 2, ourCluster)
		e.Peers[0].Members = nil
	}, Wait, NoMember, 0},
	{"existing, and silence", emptyHost, func(e *Evidence) { e.Settings.Existing = true }, Wait, NoMember, RestoreBackup},
	{"a request, and the old cluster runs", emptyHost, func(e *Evidence) {
		e.Settings.Restore = true
		e.Settings.Request = &Request{Replaces: []Cluster{ourCluster}}
		e.Peers[0] = withListedMember(servingPeer(urlB, 2, ourCluster), bootstrap.Member{ID: 9})
	}, Wait, OtherCluster, RequestRestore},
	{"a request, and added to another cluster", emptyHost, func(e *Evidence) {
		e.Settings.Restore = true
		e.Settings.Request = &Request{Replaces: []Cluster{otherCluster}}
		e.Peers[0] = withListedMember(servingPeer(urlB, 2, ourCluster), bootstrap.Member{ID: 9})
	}, Join, "", 0},
	{"a canceled request, and alone", emptyHost, func(e *Evidence) {
		e.Settings.Existing = true
		e.Settings.Request = &Request{Withdrawn: true}
		e.Peers = nil
	}, Refuse, WrongData, RestoreBackup},
	{"existing, and all ports closed", emptyHost, func(e *Evidence) {
		e.Settings.Existing = true
		e.Peers[0].Reach = ConnRefused
		e.Peers[1].Reach = ConnRefused
	}, Wait, NoPeer, StartHosts},
	{"existing, and alone", emptyHost, func(e *Evidence) { e.Settings.Existing, e.Peers = true, nil }, Refuse, WrongData, FixSettings},
	{"existing, and rejected", emptyHost, func(e *Evidence) { e.Settings.Existing, e.Peers[0].Reach = true, TLSRejected }, Wait, NoMember, FixSettings},
	{"own record, and silence", emptyHost, func(e *Evidence) { e.Record = &Record{Cluster: ourCluster} }, Wait, SilentHosts, StartHosts},
	{"a peer's record, and silence", emptyHost, func(e *Evidence) {
		e.Peers[0].Reach = Responding
		e.Peers[0].Record = &Record{Cluster: ourCluster}
	}, Wait, SilentHosts, RestoreBackup},
	{"record, and a mute host", emptyHost, func(e *Evidence) { e.Record, e.Peers[0].Reach = &Record{Cluster: ourCluster}, Unresponsive }, Wait, SilentHosts, FixSettings},
	{"record, and only IPv6 addresses are silent", emptyHost, func(e *Evidence) {
		const v6 = "https://[2001:db8::2]:2380"
		e.Record = failedFirstStart()
		e.Peers[0].Reach = Responding
		e.Peers[1].Reach = Responding
		e.Discovery.URLs = append(e.Discovery.URLs, v6)
		e.Peers = append(e.Peers, Peer{URL: v6})
	}, Form, "", 0},
	{"restore, and silence", emptyHost, func(e *Evidence) { e.Settings.Restore = true }, Wait, SilentHosts, UnlistHosts},
	{"restore by a majority", emptyHost, func(e *Evidence) { e.Settings.Restore, e.Settings.RestoreMajority = true, true }, Restore, "", 0},
	{"refused by the founders", emptyHost, func(e *Evidence) { e.Refusal = "the lists differ" }, Refuse, Disagreement, 0},
	{"only another cluster responds", emptyHost, func(e *Evidence) {
		e.Settings.NeedsConsent = true
		e.Record = &Record{Cluster: ourCluster}
		e.Peers[0] = servingPeer(urlB, 2, otherCluster)
	}, Wait, OtherCluster, UnlistHosts},
	{"forgotten --data-dir", emptyHost, func(e *Evidence) {
		e.Peers[0].Reach = Responding
		e.Peers[1].Reach = Responding
		e.Peers[1].Record = &Record{Cluster: ourCluster, Unused: "/data"}
	}, Wait, WrongData, FixSettings},
	{"a restored copy responds, and listed peers are silent", emptyHost, func(e *Evidence) {
		e.Settings.NeedsConsent = true
		e.Record = &Record{Cluster: ourCluster, Peers: membersABC[1:]}
		e.Discovery.URLs = append(e.Discovery.URLs, urlD)
		e.Peers = append(e.Peers, restoredAtD())
	}, Wait, OtherCluster, UnlistHosts},
	{"a restored copy responds, and a peer has forgotten its --data-dir", emptyHost, func(e *Evidence) {
		e.Settings.NeedsConsent = true
		e.Record = &Record{Cluster: ourCluster, Peers: membersABC[1:]}
		e.Peers[0].Reach = Responding
		e.Peers[1].Reach = Responding
		e.Peers[1].Record = &Record{Cluster: ourCluster, Unused: "/data"}
		e.Discovery.URLs = append(e.Discovery.URLs, urlD)
		e.Peers = append(e.Peers, restoredAtD())
	}, Wait, OtherCluster, FixSettings},
	{"a former peer was recovered, and another is silent", emptyHost, func(e *Evidence) {
		e.Settings.NeedsConsent = true
		e.Record = &Record{Cluster: ourCluster, Peers: membersABC[1:]}
		e.Peers[0] = successor()
		e.Peers[0].Members = membersABC[1:2]
	}, Wait, NotAdded, AddHost},
	{"a former peer was recovered, and the cluster has had a quorum since", emptyHost, func(e *Evidence) {
		e.Settings.NeedsConsent = true
		e.Settings.Autopilot = true
		e.Record = &Record{Cluster: ourCluster, Peers: membersABC[1:]}
		e.Peers = []Peer{successor(), servingPeer(urlC, 3, ourCluster)}
		e.Peers[0].Members = membersABC[1:2]
		e.Peers[1].Serving = false
		e.Peers[1].QuorumAt = recoveredAt.Add(time.Second)
	}, Wait, NotAdded, StartHosts},
	{"a restored cluster responds, and the lost peers are unlisted", emptyHost, func(e *Evidence) {
		e.Settings.NeedsConsent = true
		e.Record = &Record{Cluster: ourCluster, Peers: membersABC[1:]}
		e.Discovery.URLs = []string{urlA, urlD}
		e.Peers = append(e.Peers, restoredAtD())
	}, Wait, NotAdded, AddHost},
	{"its cluster runs, but only another is listed", emptyHost, func(e *Evidence) {
		e.Settings.NeedsConsent = true
		e.Record = &Record{Cluster: ourCluster}
		e.Peers = []Peer{servingPeer(urlB, 2, otherCluster), servingPeer(urlD, 4, ourCluster)}
	}, Wait, OtherCluster, ForgetCluster},
	{"two clusters respond", emptyHost, func(e *Evidence) {
		e.Settings.NeedsConsent = true
		e.Peers = []Peer{servingPeer(urlB, 2, ourCluster), servingPeer(urlC, 3, otherCluster)}
	}, Wait, OtherCluster, UnlistHosts},
}

var memberDecisions = []decisionCase{
	{"nothing against it", member, func(*Evidence) {}, Resume, "", 0},
	{"damaged", member, func(e *Evidence) { e.Dir.Content = Damaged }, Repair, "", 0},
	{"its own certificate is rejected", leaderless, func(e *Evidence) { e.Settings.OwnCertificates, e.Peers[0].Reach = true, TLSRejected }, Wait, Rejected, FixSettings},
	{"formed before discovery was set", member, func(e *Evidence) { e.Dir.LateDiscoveryFlag, e.Dir.Peers = "discovery-srv", nil }, Resume, OtherCluster, StartOver},
	{"formed before discovery was set, and rejected", leaderless, func(e *Evidence) {
		e.Dir.LateDiscoveryFlag = "discovery-srv"
		e.Dir.Peers = nil
		e.Peers[0].Reach = TLSRejected
	}, Resume, OtherCluster, StartOver},
	{"recovered beside its cluster", member, func(e *Evidence) {
		e.Dir.Cluster = successor().Cluster
		e.Dir.FormerPeers = membersABC[1:]
		e.Discovery = Discovery{}
		e.Peers[1] = servingPeer(urlC, 3, ourCluster)
	}, Resume, OtherCluster, StopHosts},
	{"restored for other members", member, func(e *Evidence) { e.Dir.Content, e.Discovery.Differs = Restored, true }, Refuse, WrongData, StartHosts},
	{"restored beside its cluster", member, func(e *Evidence) {
		e.Dir.Content = Restored
		e.Discovery.Differs = true
		e.Peers[0] = servingPeer(urlB, 2, otherCluster)
	}, Refuse, WrongData, SetAside},
	{"rejected as a copy", leaderless, func(e *Evidence) {
		e.Peers[0] = servingPeer(urlB, 2, ourCluster)
		e.Peers[0].Copies = []copies.Rejection{{Member: 1, Copy: "s1", Original: "s0"}}
	}, Refuse, Copy, KeepStopped},
	{"once rejected, and only a stale member responds", member, func(e *Evidence) {
		e.Dir.RejectedAs = "s1"
		e.Peers[0] = servingPeer(urlB, 2, ourCluster)
		e.Peers[0].Serving = false
	}, Refuse, Copy, StartHosts},
	{"once rejected, and accepted since", member, func(e *Evidence) { e.Dir.RejectedAs, e.Peers[0] = "s1", servingPeer(urlB, 2, ourCluster) }, Resume, "", 0},
	{"once rejected, and accepted by the only other member", member, func(e *Evidence) {
		e.Dir.RejectedAs = "s1"
		e.Peers[0] = servingPeer(urlB, 2, ourCluster)
		e.Peers[0].Serving = false
		e.Peers[0].Members = membersABC[:2]
	}, Resume, "", 0},
	{"a rejected copy calls the original a copy", leaderless, func(e *Evidence) {
		e.Dir.Copies = []copies.Rejection{{Member: 2, Copy: "x", Original: "y"}}
		e.Peers[0] = servingPeer(urlB, 2, ourCluster)
		e.Peers[0].Starts = "x"
		e.Peers[0].Removed = true
		e.Peers[0].Copies = []copies.Rejection{{Member: 1, Copy: "s1", Original: "s0"}}
	}, Resume, "", 0},
	{"a rejected copy of this member serves", leaderless, func(e *Evidence) {
		e.Dir.Copies = []copies.Rejection{{Member: 1, Copy: "x", Original: "s1"}}
		e.Peers[0] = servingPeer(urlB, 1, ourCluster)
		e.Running.HasLeader = true
		e.Peers[0].Starts = "x"
	}, Resume, Copy, StopHosts},
	{"duplicate without a leader", leaderless, func(e *Evidence) { e.Running.DuplicateError = "ID in use" }, Refuse, Copy, AcceptCopy},
	{"another process answers at the member's name", leaderless, func(e *Evidence) {
		e.Peers[0] = servingPeer(urlA, 1, ourCluster)
		e.Peers[0].Starts = "s2"
		e.Peers[0].Serving = false
		e.Peers[0].QuorumAt = time.Unix(1, 0)
	}, Refuse, Copy, AcceptCopy},
	{"the member's name was pointed to an old copy", leaderless, func(e *Evidence) {
		e.Peers[0] = servingPeer(urlA, 1, ourCluster)
		e.Peers[0].Starts = "s2"
		e.Peers[0].Serving = false
		e.Peers[0].QuorumAt = time.Unix(1, 0)
		e.Running.QuorumAt = time.Unix(2, 0)
	}, Resume, Copy, StopHosts},
	{"duplicate with a leader", leaderless, func(e *Evidence) { e.Running.DuplicateError, e.Running.HasLeader = "ID in use", true }, Resume, Copy, StopHosts},
	{"removed meanwhile", leaderless, func(e *Evidence) {
		e.Peers[0] = servingPeer(urlB, 2, ourCluster)
		e.Peers[0].Removed = true
	}, Leave, WasRemoved, SetAside},
	{"superseded", leaderless, func(e *Evidence) { e.Peers[0] = successor() }, Refuse, Superseded, SetAside},
	{"superseded while it serves", leaderless, func(e *Evidence) { e.Running.Ready, e.Peers[0] = true, successor() }, Wait, Superseded, SetAside},
	{"continued since the recovery", leaderless, func(e *Evidence) {
		e.Running.QuorumAt = recoveredAt.Add(time.Second)
		e.Peers[0] = successor()
	}, Resume, Superseded, SetOthersAside},
	{"superseded earlier, and old members serve", member, func(e *Evidence) {
		e.Dir.SupersededFile = "superseded"
		e.Peers[0] = servingPeer(urlB, 2, ourCluster)
	}, Refuse, Superseded, ForgetSuccessor},
	{"recovering a member that was superseded", recovering, func(e *Evidence) { e.Dir.SupersededFile = "superseded" }, Refuse, Superseded, ForgetSuccessor},
	{"all peers are foreign", leaderless, func(e *Evidence) { e.Running.ClusterMismatches = []string{"b", "c"} }, Refuse, OtherCluster, SetAside},
	{"half of the peers are foreign", leaderless, func(e *Evidence) { e.Running.ClusterMismatches = []string{"b"} }, Resume, "", 0},
	{"certificate rejected", leaderless, func(e *Evidence) { e.Peers[0].Reach = TLSRejected }, Wait, Rejected, SetAside},
	{"discovery lists another cluster", leaderless, func(e *Evidence) { e.Peers[0] = servingPeer(urlB, 2, otherCluster) }, Resume, OtherCluster, UnlistHosts},
	{"that cluster may have replaced this one", leaderless, func(e *Evidence) { e.Peers[0] = servingPeer(urlB, 2, otherCluster) }, Resume, OtherCluster, SetAside},
	{"the same cluster runs with other members", leaderless, func(e *Evidence) {
		e.Running.HasLeader = true
		e.Running.Voters = membersABC
		e.Discovery.URLs = []string{urlB}
		e.Peers[0] = servingPeer(urlB, 4, ourCluster)
		e.Peers[0].Members = []bootstrap.Member{{ID: 4, PeerURLs: []string{urlB}}}
	}, Resume, OtherCluster, StopHosts},
	{"discovery omits a voter", leaderless, func(e *Evidence) { e.Running.Voters, e.Discovery.URLs = membersABC, []string{urlA, urlB} }, Resume, Unlisted, ListHosts},
}

// withSurvivors gives the cluster five voters, so that two members are not a quorum.
func withSurvivors(e *Evidence, all ...Survivor) {
	e.Recovery.Survivors = all
	e.Recovery.Voters[0] = slices.Concat(membersABC, []bootstrap.Member{{ID: 4}, {ID: 5}})
}

var recoveryDecisions = []decisionCase{
	{"majority lost", recovering, func(*Evidence) {}, Recover, "", 0},
	{"flag forgotten", recovering, func(e *Evidence) { e.Dir.Discovery, e.Discovery = "discovery-exec", Discovery{} }, Refuse, NoDiscovery, PassDiscovery},
	{"discovery fails", recovering, func(e *Evidence) { e.Discovery.Failure = "timeout" }, Refuse, NoDiscovery, PassDiscovery},
	{"discovery skipped", recovering, func(e *Evidence) { e.Discovery.Failure, e.Recovery.SkipDiscovery = "timeout", true }, Recover, "", 0},
	{"an unknown host rejects it", recovering, func(e *Evidence) { e.Peers = append(e.Peers, Peer{URL: urlD, Reach: TLSRejected}) }, Refuse, UnknownMember, StopHosts},
	{"recovery of a copy", recovering, func(e *Evidence) { e.Peers[0] = servingPeer(urlD, 1, ourCluster) }, Refuse, Copy, KeepStopped},
	{"already recovered", recovering, func(e *Evidence) { e.Peers[0] = successor() }, Refuse, Superseded, SetAside},
	{"a name has no address", recovering, func(e *Evidence) { e.Peers[0].Reach = Unresolved }, Refuse, UnknownMember, FixSettings},
	{"only voter", recovering, func(e *Evidence) { e.Recovery.Voters[0] = membersABC[:1] }, Refuse, OnlyVoter, StartMember},
	{"quorum left", recovering, func(e *Evidence) { e.Recovery.Survivors = []Survivor{{Member: 2, URL: urlB, Identified: true}} }, Refuse, HasQuorum, StartMember},
	{"quorum may be left", recovering, func(e *Evidence) { e.Recovery.Survivors = []Survivor{{Member: 2, URL: urlB}} }, Refuse, UnknownMember, StartMember},
	{"a survivor abstains", recovering, func(e *Evidence) {
		e.Recovery.Survivors = []Survivor{{Member: 2, URL: urlB, Identified: true, Abstains: true}}
	}, Refuse, UnknownMember, StopHosts},
	{"a running survivor has a higher term", recovering, func(e *Evidence) {
		withSurvivors(e, Survivor{Member: 2, URL: urlB, Identified: true, Log: Position{Term: 3, Index: 5}})
	}, Refuse, NewerSurvivor, RecoverSurvivor},
	{"a directory has a longer log", recovering, func(e *Evidence) {
		withSurvivors(e, Survivor{Member: 2, Dir: "b", Log: Position{Term: 2, Index: 11}})
	}, Refuse, NewerSurvivor, RecoverSurvivor},
	{"a directory has a lower term", recovering, func(e *Evidence) { withSurvivors(e, Survivor{Member: 2, Dir: "b", Log: Position{Term: 1, Index: 99}}) }, Recover, "", 0},
	{"newer backups", recovering, func(e *Evidence) { e.Recovery.NewerBackups = "revision 9" }, Refuse, NewerBackups, RestoreBackup},
	{"newer backups are given up", recovering, func(e *Evidence) { e.Recovery.NewerBackups, e.Recovery.IgnoreBackups = "revision 9", true }, Recover, "", 0},
	{"newer backups, and a newer survivor", recovering, func(e *Evidence) {
		e.Recovery.NewerBackups = "revision 9"
		withSurvivors(e, Survivor{Member: 2, Dir: "b", Log: Position{Term: 2, Index: 11}})
	}, Refuse, NewerSurvivor, RecoverSurvivor},
	{"a survivor's log is unknown", recovering, func(e *Evidence) {
		withSurvivors(e, Survivor{Member: 2, URL: urlB, Identified: true, Failure: "timeout"})
	}, Refuse, UnknownMember, StopHosts},
}

func TestDecide(t *testing.T) {
	for _, d := range decisions {
		if err := d.check(); err != nil {
			t.Errorf("%s: %v", d.name, err)
		}
	}
}

func TestDecide_recoveryIsCompleteWithAMajorityOfLogs(t *testing.T) {
	e := recovering()
	if Decide(e).Complete {
		t.Error("complete with one log of three")
	}
	if e.Recovery.Survivors = []Survivor{{Member: 2, Dir: "b"}}; !Decide(e).Complete {
		t.Error("incomplete with two logs of three")
	}

	e.Recovery.NewerBackups = "revision 9"
	e.Recovery.IgnoreBackups = true
	if Decide(e).Complete {
		t.Error("complete, although the backups have more")
	}
}

func TestDecide_noTimeoutEndsAWaitForSilentHosts(t *testing.T) {
	for _, change := range []func(*Evidence){
		func(e *Evidence) { e.Record = &Record{Cluster: ourCluster} },
		func(e *Evidence) { e.Settings.Restore = true },
	} {
		e := emptyHost()
		e.Peers[0].SilentFor, e.Peers[1].SilentFor = 1000*time.Hour, 1000*time.Hour
		change(&e)
		if step := Decide(e); step.Action != Wait || step.Limit != 0 {
			t.Errorf("got %+v", step)
		}
	}
}

func TestTimer(t *testing.T) {
	wait := func(c Cause, limit time.Duration) Step {
		return Step{Action: Wait, Problem: Problem{Cause: c}, Limit: limit}
	}

	var timer Timer
	for _, tt := range []struct {
		second int64
		step   Step
		want   bool
	}{
		{0, wait(NoMember, time.Minute), false},
		{60, wait(NoMember, time.Minute), false},
		{61, wait(NoMember, time.Minute), true},
		{62, wait(NotAdded, time.Minute), false}, // another cause starts again
		{100, Step{Action: Resume}, false},
		{130, wait(NotAdded, time.Minute), false}, // and so does an interruption
		{9999, wait(NotAdded, 0), false},
	} {
		if got := timer.Expired(tt.step, time.Unix(tt.second, 0)); got != tt.want {
			t.Errorf("after %d s: got %t", tt.second, got)
		}
	}
}

func TestDecide_longSilenceSuggestsFirewall(t *testing.T) {
	for _, c := range []struct {
		reach  Reachability
		silent time.Duration
		want   bool
	}{{Unreachable, time.Minute, true}, {ConnRefused, time.Minute, true}, {Unreachable, time.Second, false}, {Unresolved, time.Minute, false}} {
		e := emptyHost()
		e.Record = &Record{Cluster: ourCluster}
		e.Peers[0].Reach = c.reach
		e.Peers[0].SilentFor = c.silent
		if text := Decide(e).Problem.Error(); strings.Contains(text, "firewall") != c.want {
			t.Errorf("%+v: %s", c, text)
		}
	}
}

func TestDecide_failingDNSSuggestsNoRestore(t *testing.T) {
	const failure = "lookup m2: DNS server 192.0.2.53:53: timed out"
	e := emptyHost()
	e.Record = &Record{Cluster: ourCluster}
	for i, p := range e.Peers {
		e.Peers[i] = Peer{URL: p.URL, Reach: Unresolved, Failure: failure, DNSFails: true}
	}

	text := Decide(e).Problem.Error()
	if !strings.Contains(text, failure) || strings.Contains(text, "restore") {
		t.Error(text)
	}
}
