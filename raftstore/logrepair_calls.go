package raftstore

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// The calls of a LogRepair. A Node answers them, and so does a member that is being repaired.
const (
	// kindLogStatus asks a member for its logStatus.
	kindLogStatus mesh.Kind = 52
	// kindLogEntries asks a member for the entries of an entriesRequest.
	kindLogEntries mesh.Kind = 53
)

// entriesTimeout allows for a response of maxAppendBytes at 100 kB/s.
const entriesTimeout = 45 * time.Second

var errTermChanged = errors.New("raftstore: the term changed during the request")

// entryID identifies an entry. The time tells apart terms whose numbers were used twice: see termSpan.
type entryID struct {
	Index    uint64 `json:"index"`
	Term     uint64 `json:"term"`
	Appended int64  `json:"appended"`
}

func idOf(l *raft.Log) entryID { return entryID{l.Index, l.Term, unixNanos(l.AppendedAt)} }

// logStatus describes a member's term and log.
type logStatus struct {
	Term uint64 `json:"term"`
	// VoteLost: the member has lost its term and vote, and does not take part in raft.
	VoteLost bool `json:"voteLost,omitempty"`
	// Membership is the index of its applied membership.
	Membership uint64 `json:"membership"`

	// Repairing: raft does not run.
	Repairing bool `json:"repairing,omitempty"`
	// Last is the last entry of its log, zero if that is unknown.
	Last entryID `json:"last,omitzero"`

	// The other fields are set only while raft runs.
	Begin uint64 `json:"begin,omitempty"`
	// Synced is the position of the state file, and SyncedMembership the index of the membership there.
	Synced           uint64 `json:"synced,omitempty"`
	SyncedMembership uint64 `json:"syncedMembership,omitempty"`
	Leads            bool   `json:"leads,omitempty"`
	// Settled is the membership of a leader that has committed an entry in its term, and is not
	// changing the voters.
	Settled raft.Configuration `json:"settled,omitzero"`
}

// entriesRequest asks for the intact entries from Last down to First, as many as fit into an append.
// A member returns them only if its log has one of the anchors, none of which is below Last.
type entriesRequest struct {
	Anchors []entryID `json:"anchors"`
	First   uint64    `json:"first"`
	Last    uint64    `json:"last"`
}

// serveEntries answers an entriesRequest from a log.
func serveEntries(payload []byte, read func(uint64, *raft.Log) error) ([]byte, error) {
	var req entriesRequest
	if err := json.Unmarshal(payload, &req); err != nil {
		return nil, err
	}

	hasAnchor := func(id entryID) bool {
		var l raft.Log
		return id.Index >= req.Last && read(id.Index, &l) == nil && idOf(&l) == id
	}
	anchor := slices.IndexFunc(req.Anchors, hasAnchor)
	if anchor < 0 {
		return nil, nil
	}

	var answer raft.AppendEntriesRequest
	for index, size := req.Last, 0; index >= max(req.First, 1); index-- {
		l := new(raft.Log)
		if read(index, l) != nil {
			continue
		}
		if size += wal.Size(l); size > maxAppendBytes && len(answer.Entries) > 0 {
			break
		}
		answer.Entries = append(answer.Entries, l)
	}

	if !hasAnchor(req.Anchors[anchor]) { // a leader has replaced entries meanwhile
		return nil, nil
	}
	return encodeAppend(nil, &answer), nil
}

// handleLogEntries answers an entriesRequest within one term. In one term, an anchor that was
// replaced does not return.
func (n *Node) handleLogEntries(_ context.Context, _ uint64, payload []byte) ([]byte, error) {
	term := n.Term()
	answer, err := serveEntries(payload, n.logs.GetLog)
	if n.Term() != term {
		return nil, errTermChanged
	}
	return answer, err
}

func (n *Node) handleLogStatus(context.Context, uint64, []byte) ([]byte, error) {
	if n.guard.err() != nil {
		return nil, ErrDiverged
	}

	r := n.raft()
	s := logStatus{Term: r.CurrentTerm(), Begin: n.logs.Begin()}
	s.Leads = r.State() == raft.Leader
	opened := n.openTerm.Load() == s.Term

	synced := n.cfg.Machine.Synced()
	s.Synced, _ = synced.Position()
	s.SyncedMembership, _ = synced.Membership()
	var last raft.Log
	if _, index, _ := n.logs.Span(); n.logs.GetLog(index, &last) == nil {
		s.Last = idOf(&last)
	}

	index, conf := n.Membership()
	s.Membership = index
	applied := encodeConfiguration(conf)
	if s.Leads && opened && slices.Equal(voters(applied), slices.Sorted(slices.Values(voters(n.configuration())))) {
		s.Settled = applied
	}

	if n.Term() != s.Term {
		return nil, errTermChanged
	}
	return json.Marshal(s)
}

// Serve answers the requests of other members' repairs from this member's intact entries, until stop
// is called. Call stop before raft starts.
func (r *LogRepair) Serve() (stop func()) {
	r.Mesh.Handle(kindLogStatus, func(context.Context, uint64, []byte) ([]byte, error) {
		own, err := r.examine()
		if err != nil {
			return nil, err
		}
		s := logStatus{Term: own.term, VoteLost: own.voteLost || own.term == 0, Membership: own.membership, Repairing: true}
		var last raft.Log
		if own.endKnown && own.readForPeer(own.Last, &last) == nil {
			s.Last = idOf(&last)
		}
		return json.Marshal(s)
	})

	r.Mesh.Handle(kindLogEntries, func(_ context.Context, _ uint64, payload []byte) ([]byte, error) {
		own, err := r.examine()
		if err != nil {
			return nil, err
		}
		return serveEntries(payload, own.readForPeer)
	})

	return func() {
		r.Mesh.Handle(kindLogStatus, nil)
		r.Mesh.Handle(kindLogEntries, nil)
	}
}

// readForPeer reads an entry for another member.
func (d *damagedLog) readForPeer(index uint64, l *raft.Log) error {
	if index < d.Unmixed {
		return raft.ErrLogNotFound
	}
	return d.GetLog(index, l)
}

// statuses asks all connected peers for their status, and returns the responses.
func (r *LogRepair) statuses(ctx context.Context) map[uint64]logStatus {
	all := map[uint64]logStatus{}
	for _, p := range r.Mesh.Peers() {
		var s logStatus
		if answer, err := r.call(ctx, p.ID, kindLogStatus, nil); err == nil && json.Unmarshal(answer, &s) == nil {
			all[p.ID] = s
		}
	}
	return all
}

// entries returns the entries that a peer supplies for a request, none if the call fails.
func (r *LogRepair) entries(ctx context.Context, peer uint64, req entriesRequest) []*raft.Log {
	payload, err := json.Marshal(req)
	if err == nil {
		payload, err = r.call(ctx, peer, kindLogEntries, payload)
	}
	if err != nil {
		return nil
	}
	answer, err := decodeAppend(payload)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(answer.Entries, func(l *raft.Log) bool { return l.Index < req.First || l.Index > req.Last })
}

func (r *LogRepair) call(ctx context.Context, peer uint64, kind mesh.Kind, payload []byte) ([]byte, error) {
	timeout := appendTimeout
	if kind == kindLogEntries {
		timeout = entriesTimeout
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return r.Mesh.Call(ctx, peer, kind, payload)
}
