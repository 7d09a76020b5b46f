package start

import (
	"slices"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/storage/copies"
)

// Evidence is everything that a host knows about its cluster at one moment.
type Evidence struct {
	Settings Settings
	Dir      Directory
	// Record is the host record, or nil. It outlasts the data directory. A running member does not read it.
	Record *Record
	// Traces are gathered only if NeedsTraces.
	Traces    Traces
	Discovery Discovery
	// Peers has an entry for each URL that Targets returns.
	Peers []Peer
	// Ticket is this host's status in package formation. With a fixed list of members, only its Phase is used.
	Ticket formation.Status
	// Refusal is why the other founders refused the previous attempt to start, or "".
	Refusal string
	// RefusedID is the member ID under which the cluster refused the previous attempt to join, or 0.
	RefusedID uint64
	Rollback  Rollback
	// Running is set while the member runs, and Recovery during conclave recover.
	Running  *Running
	Recovery *Recovery
}

// Settings are the flags that matter for the decision.
type Settings struct {
	Name     string
	PeerURLs []string
	// NameSet: Name is set by --name.
	NameSet bool
	// InitialPeers are the other members' URLs in --initial-cluster. They may be newer than Directory.Peers.
	InitialPeers []string
	// Existing and Auto report that --initial-cluster-state is "existing" or "auto".
	Existing, Auto bool
	// AnySecretAge: an old cluster secret may form a cluster, as with an explicit --initial-cluster-state new.
	AnySecretAge bool
	// NeedsConsent: forming a cluster needs the consent of all founders, as with --cluster-size.
	NeedsConsent bool
	Autopilot    bool
	// CanRejoin: the host has credentials with which it can ask autopilot to add it again.
	CanRejoin bool
	JoinToken bool
	// OwnCertificates: the peers use the operator's certificates, and not the built-in CA.
	OwnCertificates bool
	// EmptyDiscovery are the discovery flags that have no value, if the host has no other source of peers.
	// EmptyPlaceholders are the same for variables and keys.
	EmptyDiscovery, EmptyPlaceholders []string
	// EmptyDataDir and EmptyBackupTo: --data-dir or --backup-to is present, but has no value.
	EmptyDataDir, EmptyBackupTo bool
	// ExpectsPeers: the host has a cluster secret, or advertises a peer URL beyond loopback.
	ExpectsPeers bool
	// UnprotectedDiscovery is the flag of a source that lists only addresses, if no setting provides certificates
	// or asks for plaintext. DefaultSecret is where a start looks for the cluster secret.
	UnprotectedDiscovery, DefaultSecret string
	// Restore is set by --restore-from or a Request, and RestoreMajority by --restore-majority.
	Restore, RestoreMajority bool
	// Request is the restore request, or nil. Existing, Auto and Restore already reflect it.
	Request *Request
	// Timeout is --discovery-timeout. NoPeerTimeout bounds a join while every address refuses connections.
	Timeout, NoPeerTimeout time.Duration
	ElectionTimeout        time.Duration
	// MemberFlags completes the commands in remedies. It may be nil.
	MemberFlags problem.MemberFlags
}

// AwaitsAddition reports whether a host that finds a cluster waits until it is added, and does not exit.
func (s Settings) AwaitsAddition() bool { return s.NeedsConsent || s.Autopilot }

// listsOwnMembers reports whether autopilot runs with a discovery URL or token. It then adds only the hosts of
// members again, and no new ones.
func (s Settings) listsOwnMembers() bool { return s.Autopilot && !s.NeedsConsent }

// Content says what a data directory contains.
type Content int

// The contents of a data directory.
const (
	Empty    Content = iota
	Etcd             // the files of an etcd
	Founding         // a founder whose first start was interrupted
	Joining          // an added member whose first start was interrupted
	Restored         // a restored member that has never started
	Member           // a member that has run
	Lost             // a member that has run, without its database and its log
	Damaged          // a member whose previous attempt to start found damaged data
	Removed          // a member that its cluster has removed
)

// Directory describes the data directory.
type Directory struct {
	Path    string
	Content Content
	// AbsolutePath and AbsoluteWAL are --data-dir and --wal-dir for commands, which may run in another directory.
	AbsolutePath, AbsoluteWAL string
	// FormationPath is the file that stores Evidence.Ticket.
	FormationPath string
	// EtcdFiles is the directory in which a takeover has kept etcd's member, or "" if there is none.
	EtcdFiles string
	// Database and Log are zero unless the files were inspected.
	Database Database
	Log      Log

	// The remaining fields describe the member in the directory.
	History
	Cluster Cluster
	Member  uint64
	// Name is the name that the directory has recorded.
	Name string
	// Peers are the other members that the directory lists.
	Peers []bootstrap.Member
	// InitialCluster lists the initial members, for messages.
	InitialCluster string
	// Starts and Copies are described in package copies.
	Starts string
	Copies []copies.Rejection
	// RejectedAs is Step.RejectedAs of an earlier start, unless the member has resumed since.
	RejectedAs string
	// SupersededFile is the file which records that a recovery has stopped this member, or "" if there is none.
	SupersededFile string
	// MovedFrom has the peer URLs of the member's last start, if they have changed since.
	MovedFrom []string
	// Discovery is the flag with which the member last found its peers, without the dashes.
	Discovery string
	// LateDiscoveryFlag is a flag for finding peers that was set only after the member had formed a cluster alone.
	LateDiscoveryFlag string
	// FormerPeers are the other members of the cluster that this member was recovered from.
	FormerPeers []bootstrap.Member
	// RemovedAt is when the member learned of its removal.
	RemovedAt string
}

// Cluster identifies a cluster.
type Cluster struct {
	ClusterID uint64 `json:"cluster_id,omitempty"`
	// Incarnation is empty until the first leader has raised the feature level.
	Incarnation string `json:"incarnation,omitempty"`
	// Ancestors are the incarnations that it replaces, by a restore or a recovery.
	Ancestors []string `json:"ancestors,omitempty"`
}

// Is reports whether c and o are the same cluster. It compares cluster IDs only if an incarnation is unknown,
// because an empty cluster can reproduce a cluster ID.
func (c Cluster) Is(o Cluster) bool {
	if c.Incarnation != "" && o.Incarnation != "" {
		return c.Incarnation == o.Incarnation
	}
	return c.ClusterID == o.ClusterID && !slices.Contains(c.Ancestors, o.Incarnation) && !slices.Contains(o.Ancestors, c.Incarnation)
}

// maxAncestors bounds Cluster.Ancestors.
const maxAncestors = 16

// Lineage returns the Ancestors of a cluster that replaces this one.
func (c Cluster) Lineage() []string {
	all := slices.Clone(c.Ancestors)
	if c.Incarnation != "" {
		all = append(all, c.Incarnation)
	}
	return all[max(0, len(all)-maxAncestors):]
}

// Discovery is the answer of the discovery source.
type Discovery struct {
	// Flag names the source in messages. It is empty if no source was queried.
	Flag string
	// URLs are the peer URLs that it lists, including this host's.
	URLs []string
	// Failure is why the answer is missing or incomplete, or "".
	Failure string
	// DNSFails is set if the failure is that no name server gave a usable answer.
	DNSFails bool
	// Plan is the cluster that the listed hosts would form. With Settings.NeedsConsent, it describes only this host.
	Plan bootstrap.Plan
	// Differs: the members in a restored directory are not those of Plan.
	Differs bool
}

// Reachability is the result of a request to a peer URL.
type Reachability int

// The results. The first three are inconclusive: the host may still exist and have data.
const (
	Unreachable  Reachability = iota // there is no route, or no response
	ConnRefused                      // the host refuses the connection
	Unresolved                       // the host name has no address
	Unresponsive                     // a process accepts the connection, but sends no answer
	TLSRejected                      // one side does not accept the other's certificate
	Responding
)

// Peer holds a host's observations of one peer URL.
type Peer struct {
	URL   string
	Reach Reachability
	// Failure is why there is no Answer, and SilentFor how long the address has been silent.
	Failure string
	// Foreign is set if the peer's certificate is of another trust domain. Failure then ends with the remedy.
	Foreign bool
	// DNSFails is set if the failure is that no name server gave a usable answer.
	DNSFails  bool
	SilentFor time.Duration
	Answer
	// ListedAs is the member that the peer's cluster lists at this host's peer URLs. Its ID is 0 if there is no
	// such member, and its name is empty if that member has never started.
	ListedAs bootstrap.Member
	// Mismatch is why this host's list of members does not match the peer's, or "".
	Mismatch string
}

// Answer is the status that a host reports on its peer port. It is part of the protocol between hosts.
type Answer struct {
	formation.Status
	// Record is the host record of a host without data.
	Record *Record `json:"record,omitempty"`
	// Objection is Step.Objection of a host without data.
	Objection string `json:"objection,omitempty"`

	// The remaining fields are set by members, including those that are starting.
	Cluster
	Member uint64 `json:"member,omitempty"`
	// Members is empty until the member runs. Those that have never started have no name.
	Members []bootstrap.Member `json:"members,omitempty"`
	// HasRun: the sender has run as this member, now or in an earlier process. Founding: it has not, and is
	// waiting for the other founders.
	HasRun   bool `json:"has_run,omitempty"`
	Founding bool `json:"founding,omitempty"`
	// Serving: the sender serves clients, and has a leader.
	Serving bool `json:"serving,omitempty"`
	// Abstains: the sender cannot vote until its damaged log or vote is repaired.
	Abstains bool `json:"abstains,omitempty"`
	// QuorumAt is the last time at which the sender's cluster is known to have had a quorum.
	QuorumAt time.Time          `json:"quorum_at,omitzero"`
	Starts   string             `json:"starts,omitempty"`
	Copies   []copies.Rejection `json:"copies,omitempty"`
	// Removed: the member that sent the request was removed from the cluster.
	Removed bool `json:"removed,omitempty"`
	// Leader is set by the leader, if the request has a Commit.
	Leader *LeaderView `json:"leader,omitempty"`
	// Waiting says why a request to join has not been granted.
	Waiting string `json:"waiting,omitempty"`
	// Standby: the leader has accepted that request, but the cluster has no place for another member.
	Standby bool `json:"standby,omitempty"`

	// Recovered and Directory come from the HTTP headers. Directory is the sender's instance ID. Recovered is
	// set even if the sender rejects the request.
	Recovered bootstrap.Recovered `json:"-"`
	Directory string              `json:"-"`
}

// Running describes a member whose process runs.
type Running struct {
	// Ready: the member has begun to serve clients. HasLeader: it knows a leader now.
	Ready, HasLeader bool
	// QuorumAt is as in Answer.
	QuorumAt time.Time
	// Voters are the voters that are running.
	Voters []bootstrap.Member
	// ClusterMismatches has an error for each of Directory.Peers whose address leads to another cluster.
	ClusterMismatches []string
	// DuplicateError is the error with which the peers keep refusing this process because another one has its ID,
	// or "".
	DuplicateError string
	// DuplicateMembers are the members that run twice, although the cluster has not rejected either process.
	DuplicateMembers []string
}

// NeedsBootstrap reports whether the host has no member to resume, so that it must form or join a cluster.
func (e Evidence) NeedsBootstrap() bool {
	c := e.Dir.Content
	noMember := c == Empty || c == Joining || c == Removed
	refusedFounder := c == Founding && e.Refusal != ""
	return e.Running == nil && (noMember || refusedFounder)
}

// Targets returns the peer URLs that a host must ask before it decides: those that discovery lists,
// and those that it or another host has on record. Call it with the Peers of the previous round.
func (e Evidence) Targets() []string {
	urls := slices.Concat(e.Discovery.URLs, e.Dir.MovedFrom, urlsOf(e.Dir.Peers))
	if e.Recovery == nil {
		urls = append(urls, urlsOf(e.Dir.FormerPeers)...)
	}
	if e.Running != nil || e.Recovery != nil {
		urls = append(urls, e.Settings.InitialPeers...)
	}

	if e.NeedsBootstrap() {
		for _, r := range e.records() {
			urls = append(urls, urlsOf(r.Peers)...)
		}
		for _, t := range e.Ticket.Plan {
			urls = append(urls, t.PeerURLs...)
		}
		for _, p := range e.ownCluster() {
			urls = append(urls, urlsOf(p.Members)...)
		}
	}

	if e.MayHeal() { // the directory's addresses are old, even its own
		return slices.Compact(slices.Sorted(slices.Values(append(urls, urlsOf(e.Record.Peers)...))))
	}
	slices.Sort(urls)
	return slices.DeleteFunc(slices.Compact(urls), e.isSelf)
}

// records returns this host's record, and those of the listed hosts.
func (e Evidence) records() (all []*Record) {
	if e.Record != nil {
		all = append(all, e.Record)
	}
	for _, p := range e.Peers {
		if p.Record != nil && e.inDiscovery(p) {
			all = append(all, p.Record)
		}
	}
	return all
}

func (e Evidence) isSelf(url string) bool  { return hasURL(e.Settings.PeerURLs, url) }
func (e Evidence) inDiscovery(p Peer) bool { return hasURL(e.Discovery.URLs, p.URL) }

// inMembership reports whether the data directory has a member at the peer's address.
func (e Evidence) inMembership(p Peer) bool { return hasURL(urlsOf(e.Dir.Peers), p.URL) }

func (p Peer) unreachable() bool { return p.Reach < Unresponsive }

// isRunning reports whether the peer lists the members of a cluster.
func (p Peer) isRunning() bool { return len(p.Members) > 0 }

// inFormedCluster reports whether the peer lists the members of a cluster that no longer waits for its founders.
func (p Peer) inFormedCluster() bool { return p.isRunning() && !p.Founding }

// isMember reports whether the peer has the data of a cluster. It may still be loading that data.
func (p Peer) isMember() bool { return p.HasRun || p.Incarnation != "" || p.inFormedCluster() }

// isSuccessorOf reports whether the peer's cluster was restored or recovered from c.
func (p Peer) isSuccessorOf(c Cluster) bool {
	return slices.Contains(p.Ancestors, c.Incarnation) || slices.Contains(p.Recovered.From, c.ClusterID)
}

// describe returns the URL, and why there was no answer.
func (p Peer) describe() string {
	if p.Founding {
		return p.URL + " (it is waiting for the other initial members of a new cluster)"
	}
	return p.URL + suffix(p.Failure)
}

func hasURL(urls []string, url string) bool {
	return slices.ContainsFunc(urls, func(u string) bool { return u == url || bootstrap.SameURL(u, url) })
}

func urlsOf(members []bootstrap.Member) (urls []string) {
	for _, m := range members {
		urls = append(urls, m.PeerURLs...)
	}
	return urls
}

func filter(peers []Peer, keep func(Peer) bool) (kept []Peer) {
	for _, p := range peers {
		if keep(p) {
			kept = append(kept, p)
		}
	}
	return kept
}

func find[T any](list []T, match func(T) bool) (first T, ok bool) {
	if i := slices.IndexFunc(list, match); i >= 0 {
		return list[i], true
	}
	return first, false
}
