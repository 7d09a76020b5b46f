package raftstore

import (
	"path/filepath"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// Names of roles and of kinds of members in a report.
const (
	roleLeader    = "leader"
	roleFollower  = "follower"
	roleCandidate = "candidate"
	roleLearner   = "learner"
	rolePending   = "pending"
	roleRemoved   = "removed"
	roleJoining   = "joining" // this member has no membership yet that it is in
	roleStopped   = "stopped"
	suffrageVoter = "voter"
)

// Report describes this member and its view of the others, for an operator. It calls no other
// member. While the disk hangs, it leaves out what it would have to read from there. name
// returns the name of a member, "" if it is unknown.
func (n *Node) Report(name func(id uint64) string) *conclavepb.RaftReport {
	in := n.raft()
	lead, since := n.leaders.known()
	stuck := n.logs.Stuck()
	committedIndex, committed := n.Membership()
	newest := committed
	if conf, err := decodeConfiguration(n.configuration()); err == nil {
		newest = conf
	}
	stateIndex, stateTerm := n.cfg.Machine.Synced().Position()

	r := &conclavepb.RaftReport{
		MemberId:      hexID(n.cfg.Self),
		Name:          name(n.cfg.Self),
		Role:          n.role(in, newest),
		Term:          in.CurrentTerm(),
		Leader:        hexID(lead.Leader),
		LeaderSeconds: time.Since(since).Seconds(),
		Log:           n.logReport(stuck == 0),
		CommitIndex:   n.CommitIndex(),
		AppliedIndex:  n.cfg.Machine.Applied(),
		StateIndex:    stateIndex,
		StateTerm:     stateTerm,
		Membership:    membershipReport(0, newest, name),
		Install:       n.installs.report(),
		Disk:          n.diskReport(stuck),

		KubernetesNode: n.cfg.KubernetesNode,
		Zone:           n.cfg.Zone,
		LeaderPriority: n.cfg.LeaderPriority,
	}

	if contact := in.LastContact(); lead.Leader != n.cfg.Self && !contact.IsZero() {
		r.ContactSeconds = time.Since(contact).Seconds()
	}
	if sameMembership(newest, committed) {
		r.Membership.Index = committedIndex
	} else {
		r.AgreedMembership = membershipReport(committedIndex, committed, name)
	}
	if stuck == 0 {
		r.VotedFor, r.VotedTerm = votedFor(n.logs)
	}

	peers := n.cfg.Mesh.Peers()
	for _, p := range peers {
		peer := peerReport(p, in.transport.commits.acked(p.ID))
		if lead.Leader == n.cfg.Self && peer.AckedIndex < r.CommitIndex {
			waited := min(time.Since(in.transport.commits.ackedAt(p.ID)), time.Since(since))
			peer.BehindSeconds = min(waited.Seconds(), peer.ConnectedSeconds)
		}
		r.Peers = append(r.Peers, peer)
	}

	r.Troubles = listProblems(r, peers, n.cfg.ElectionTimeout)
	return r
}

func (n *Node) role(in *instance, newest *conclavepb.Configuration) string {
	if wait.IsClosed(n.Gone()) {
		return roleRemoved
	}

	switch self := serverOf(newest, n.cfg.Self); {
	case self == nil:
		return roleJoining
	case self.Pending:
		return rolePending
	case self.Learner:
		return roleLearner
	}

	switch in.State() {
	case raft.Leader:
		return roleLeader
	case raft.Candidate:
		return roleCandidate
	case raft.Follower:
		return roleFollower
	default:
		return roleStopped
	}
}

// logReport describes the log. Without mayReadDisk, it omits the fields that require disk access.
func (n *Node) logReport(mayReadDisk bool) *conclavepb.RaftLog {
	first, last, bytes := n.logs.Span()
	r := &conclavepb.RaftLog{
		FirstIndex: first, LastIndex: last, Bytes: bytes,
		DurableIndex: n.logs.Durable(), StartIndex: n.logs.Start(),
	}
	if mayReadDisk {
		r.Segments = countSegments(n.cfg.Dir)
		r.LastTerm = termAt(n.logs, last)
	}
	return r
}

// termAt returns the term of an entry, 0 if the log does not have it.
func termAt(logs raft.LogStore, index uint64) uint64 {
	var entry raft.Log
	if index == 0 || logs.GetLog(index, &entry) != nil {
		return 0
	}
	return entry.Term
}

func countSegments(dir string) int32 {
	found, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil {
		return 0
	}
	return int32(len(found))
}

// votedFor returns the newest vote, "" if there is none.
func votedFor(stable raft.StableStore) (id string, term uint64) {
	raw, err := stable.Get(keyLastVoteCand)
	if err != nil || len(raw) == 0 {
		return "", 0
	}
	if term, err = stable.GetUint64(keyLastVoteTerm); err != nil {
		return "", 0
	}
	number, err := memberID(string(raw))
	if err != nil {
		return "", 0
	}
	return hexID(number), term
}

func (n *Node) diskReport(stuck time.Duration) *conclavepb.RaftDisk {
	r := &conclavepb.RaftDisk{StuckSeconds: stuck.Seconds()}
	r.SyncP50Seconds = quantile(n.logs.SyncTimes(), 0.5)
	r.SyncP99Seconds = quantile(n.logs.SyncTimes(), 0.99)
	switch {
	case stuck > 0:
		r.FreeBytes = n.logs.Space().Left() // a new measurement could hang like the write
	case n.cfg.Dir != "":
		r.FreeBytes, _ = durable.Free(n.cfg.Dir) // 0 where it is unknown
	}

	// A nearly full disk may raise no alarm, so report it even if it has only the database.
	if free, known := n.minFreeBytes(); known && free < wal.LowSpaceBytes {
		r.FreeBytes = free
		if stuck > 0 {
			r.FreeBytes = max(free, 1) // during a write, clients read 0 as not measured
		}
	}
	return r
}

// quantile returns the upper bound of the histogram's bucket that q falls into, 0 if nothing was
// observed.
func quantile(h prometheus.Histogram, q float64) float64 {
	var m dto.Metric
	if err := h.Write(&m); err != nil {
		return 0
	}
	count := m.GetHistogram().GetSampleCount()
	buckets := m.GetHistogram().GetBucket()
	for _, b := range buckets {
		if count > 0 && float64(b.GetCumulativeCount()) >= q*float64(count) {
			return b.GetUpperBound()
		}
	}
	if count > 0 && len(buckets) > 0 {
		return buckets[len(buckets)-1].GetUpperBound() // or more
	}
	return 0
}

func membershipReport(index uint64, conf *conclavepb.Configuration, name func(uint64) string) *conclavepb.RaftMembership {
	r := &conclavepb.RaftMembership{Index: index}
	for _, s := range conf.GetServers() {
		suffrage := suffrageVoter
		switch {
		case s.Pending:
			suffrage = rolePending
		case s.Learner:
			suffrage = roleLearner
		}
		r.Servers = append(r.Servers, &conclavepb.RaftServer{Id: hexID(s.Id), Name: name(s.Id), PeerUrls: s.PeerUrls, Suffrage: suffrage})
	}
	return r
}

// sameMembership reports whether two memberships have the same form in raft's log.
func sameMembership(a, b *conclavepb.Configuration) bool {
	return string(raft.EncodeConfiguration(encodeConfiguration(a))) == string(raft.EncodeConfiguration(encodeConfiguration(b)))
}

func peerReport(p mesh.PeerStatus, acked uint64) *conclavepb.RaftPeer {
	r := &conclavepb.RaftPeer{
		Id: hexID(p.ID), Inbound: p.Inbound, Outbound: p.Outbound,
		RoundTripSeconds: p.RTT.Seconds(), ClockSkewSeconds: p.Skew.Seconds(), AckedIndex: acked,
	}
	if !p.Since.IsZero() {
		r.ConnectedSeconds = time.Since(p.Since).Seconds()
	}
	if p.LastError != nil {
		r.Error = p.LastError.Error()
	}
	return r
}

// hexID returns a member id as users see it, "" for 0.
func hexID(id uint64) string {
	if id == 0 {
		return ""
	}
	return strconv.FormatUint(id, 16)
}
