package datadir

import (
	"slices"
	"time"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/copies"
	"github.com/conclave-kv/conclave/internal/storage/etcdwal"
)

// Format is the version of the data directory's layout.
const Format = 1

// ChecksumFormat is the version of a data directory whose state file may be checksummed. Earlier
// versions would report such a file as damaged, and advise replacing the member. This makes them
// refuse the directory before they open the file.
const ChecksumFormat = 2

// Identity says which member a data directory belongs to. It is in member/identity.json. The
// member writes it once a majority has accepted the plan. From then on the directory belongs
// to that member.
type Identity struct {
	Format     int                `json:"format"`
	Instance   string             `json:"instance"` // random ID of this directory
	ClusterID  uint64             `json:"cluster_id"`
	MemberID   uint64             `json:"member_id"`
	Name       string             `json:"name"`
	PeerURLs   []string           `json:"peer_urls"`
	ClientURLs []string           `json:"client_urls"`
	Token      string             `json:"token"`
	Members    []bootstrap.Member `json:"first_members"`
	// Incarnation is a copy of the incarnation ID in the state, empty until there is one.
	Incarnation string `json:"incarnation,omitempty"`
	// StateHasIncarnation: the ID has reached the state file, and not only the log.
	StateHasIncarnation bool `json:"state_has_incarnation,omitempty"`
	// Awaited is a copy of the IDs of the members that have never started, for a start at which the state is not open yet.
	Awaited []uint64 `json:"awaited,omitempty"`
	// Predecessor is the incarnation ID of the snapshot that the member was restored from, if it had one.
	Predecessor string `json:"predecessor,omitempty"`
	// Ancestors are the incarnations that its cluster replaces, as far as they are known.
	Ancestors []string `json:"ancestors,omitempty"`
	// Starts has the IDs of the latest processes in this directory, and Copies the cluster's rejections
	// for a start at which the state is not open yet. See package copies.
	Starts string             `json:"starts,omitempty"`
	Copies []copies.Rejection `json:"copies,omitempty"`
	// StartCount counts the starts since the first, so that the host record can reveal an older copy.
	StartCount uint64 `json:"start_count,omitempty"`
	// Unaudited: the member has run without an audit log file, and no such file has recorded that yet.
	Unaudited bool `json:"unaudited,omitempty"`
	// AuditUnsent: the member could not send audit records to syslog or standard output, and has not reported that there yet.
	AuditUnsent bool `json:"audit_unsent,omitempty"`
	// WALDir is the absolute --wal-dir of the last start, if it had one.
	WALDir string `json:"wal_dir,omitempty"`
	// NewLog: a restore has created the log, and the member has not opened it yet.
	NewLog bool `json:"new_log,omitempty"`
	// RejectedAs is the start at which this directory was found to be a copy, until the cluster accepts it.
	// RejectedBy are the cluster's members at that time.
	RejectedAs string             `json:"rejected_as,omitempty"`
	RejectedBy []bootstrap.Member `json:"rejected_by,omitempty"`
	// QuorumAt is a time at which the cluster had a quorum, although a peer claimed to succeed it.
	QuorumAt time.Time `json:"quorum_at,omitzero"`
	// Discovery is how the member last found its peers.
	Discovery config.Discovery `json:"discovery,omitzero"`
	// BackupTo is the --backup-to of the last start, without secrets. With it, a recovery finds the backups without a flag.
	BackupTo string `json:"backup_to,omitempty"`
	// Unconfigured: the member formed its cluster alone, because no source of peers was set.
	Unconfigured bool `json:"unconfigured,omitempty"`
	// Learners are those of Members that have no vote, and may never have started. Only a
	// cluster that was taken over from an etcd begins with some.
	Learners []uint64 `json:"first_learners,omitempty"`
	// Started: the state file was created, so this member may have voted.
	Started bool `json:"started"`
	// Etcd is the position of the etcd directory that was taken over. Members that convert later need it.
	Etcd *etcdwal.Position `json:"etcd_position,omitempty"`
	// Joining: the member was Added, or fetches the starting state of a takeover. Its log begins with what the
	// leader sends; it never writes a first entry itself.
	Joining bool `json:"joining,omitempty"`
	// Removed is the time at which this member learned of its removal, empty before that.
	Removed string `json:"removed,omitempty"`
	// Diverged: the member has stopped with raftstore.ErrDiverged. The log has the record that keeps
	// it from starting; this copy is for commands that do not open the log.
	Diverged bool `json:"diverged,omitempty"`
	// FormerMembers are the IDs of removed members, and Corrupt says that this member has the CORRUPT
	// alarm. Both are copies from the state, for a start at which that is unreadable.
	FormerMembers []uint64 `json:"former_members,omitempty"`
	Corrupt       bool     `json:"corrupt,omitempty"`
	// Moving: the member may have proposed other peer URLs than PeerURLs, so its next start must publish its own.
	Moving bool `json:"moving,omitempty"`
	// PeerFlag is the value of --initial-advertise-peer-urls that belongs to PeerURLs. It is nil after a restore,
	// a takeover, or a start with version 0.5.0 or older.
	PeerFlag *string `json:"peer_flag,omitempty"`
	// RenamedTo is the host name in the member's peer URL, if an operator has changed it.
	RenamedTo string `json:"renamed_to,omitempty"`
	// MovedTo is the host in the member's peer URL, if the membership has changed it. MovedFrom is the one before,
	// until the next start.
	MovedTo   string `json:"moved_to,omitempty"`
	MovedFrom string `json:"moved_from,omitempty"`
	// PublishedPorts are the plaintext client ports for which this host has had an SRV record. With them, a restart
	// does not depend on DNS.
	PublishedPorts []string `json:"published_ports,omitempty"`
	// LeavesPlaintext: the member changed from http to https, and others may not have done so
	// yet.
	LeavesPlaintext bool `json:"leaves_plaintext,omitempty"`
	// BuiltInCA says whether the member last started with the built-in CA, outside an adoption. It is nil if that
	// was with version 0.4.0 or older.
	BuiltInCA *bool `json:"built_in_ca,omitempty"`
	// OldPeersClosed: an adoption of the built-in CA has permanently ended the member's old peer transport.
	OldPeersClosed bool `json:"old_peers_closed,omitempty"`
	// Recovered: the member was made from a survivor of a cluster that lost its quorum.
	Recovered *Succession `json:"recovered,omitempty"`
	// Restore is set if the member was restored from a location of backups, and not from a file.
	Restore *Restoration `json:"restore,omitempty"`
	// Origin says where the cluster's branch of backups came from, after a restore or a recovery.
	Origin *branch.Record `json:"origin,omitempty"`
	// Forced is the time at which --force-new-cluster was applied to this directory, empty for never.
	Forced string `json:"forced,omitempty"`
}

// Succession is recorded by a member that was made from a survivor, or that joined a survivor's
// cluster. The latter has no Member and no Kept.
type Succession struct {
	// Clusters are the former clusters, oldest first. Their members stop when they meet
	// this member.
	Clusters []uint64 `json:"clusters"`
	Member   uint64   `json:"member"` // the member's ID in the last of these clusters
	At       string   `json:"at"`
	// Kept is the directory, within the data directory, with everything from before.
	Kept string `json:"kept"`
	// Peers are the other members of the last of these clusters.
	Peers []bootstrap.Member `json:"peers,omitempty"`
}

// Added reports whether the member was added to a running cluster, and so is not an initial member.
func (id Identity) Added() bool { return id.Joining && !InitialStateOf(id.Instance).FromEtcd }

// Cluster identifies the member's cluster.
func (id Identity) Cluster() start.Cluster {
	c := start.Cluster{ClusterID: id.ClusterID, Incarnation: id.Incarnation, Ancestors: id.Ancestors}
	if id.Predecessor != "" && !slices.Contains(c.Ancestors, id.Predecessor) {
		c.Ancestors = append(slices.Clone(c.Ancestors), id.Predecessor)
	}
	return c
}

// Plan returns the initial members that the directory knows, or the members at the time when this
// one was to join.
func (id Identity) Plan() bootstrap.Plan {
	return bootstrap.Plan{
		Token: id.Token, ClusterID: id.ClusterID, Self: id.MemberID, Members: id.Members,
		Name: id.Name, PeerURLs: id.PeerURLs, ClientURLs: id.ClientURLs,
	}
}

// Configuration returns the initial members as a raft configuration.
func (id Identity) Configuration() *conclavepb.Configuration {
	conf := &conclavepb.Configuration{}
	for _, m := range id.Members {
		conf.Servers = append(conf.Servers, &conclavepb.Server{Id: m.ID, PeerUrls: m.PeerURLs})
	}
	return conf
}

// InitialName returns the name of an initial member, or "".
func (id Identity) InitialName(member uint64) string {
	if i := slices.IndexFunc(id.Members, func(m bootstrap.Member) bool { return m.ID == member }); i >= 0 {
		return id.Members[i].Name
	}
	return ""
}
