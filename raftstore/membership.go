package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

// ErrRemoved: a peer says that this member was removed from the cluster.
var ErrRemoved = mesh.ErrRemoved

// ErrMembershipChanged: the membership is not the one that the change was meant for, or another
// change is in progress. Nothing was changed.
var ErrMembershipChanged = errors.New("raftstore: membership has changed meanwhile")

// ChangeOp is a kind of membership change.
type ChangeOp int

// The kinds of membership changes.
const (
	// OpAdd adds a voter. It has no vote at first, so that the quorum does not need it before it
	// runs. It gets its vote automatically: see promotePendingLoop.
	OpAdd ChangeOp = 1 + iota
	// OpAddLearner adds a member without a vote.
	OpAddLearner
	// OpPromote gives a member its vote.
	OpPromote
	// OpUpdate changes the peer URLs of a member.
	OpUpdate
	// OpRemove removes a member.
	OpRemove
)

// Change is one change of the membership.
type Change struct {
	Op       ChangeOp
	ID       uint64
	PeerURLs []string // of OpAdd, OpAddLearner and OpUpdate
	// Absent: OpRemove is meant for a member that does not run. The leader checks that.
	Absent bool
	// Automatic: autopilot makes the change. It runs on the leader, so this is never sent to another member.
	Automatic bool
}

// membership holds the newest applied membership, and whether this member was removed from it.
type membership struct {
	self uint64

	mu      sync.Mutex
	index   uint64
	conf    *conclavepb.Configuration
	changed chan struct{} // closed when the next membership is applied
	removed chan struct{} // closed when this member was removed
}

func newMembership(self uint64, machine Machine) *membership {
	m := &membership{self: self, conf: &conclavepb.Configuration{}, changed: make(chan struct{}), removed: make(chan struct{})}
	if index, conf := machine.Synced().Membership(); conf != nil {
		m.index = index
		m.conf = conf
	}
	return m
}

// commit sets the membership from an applied entry or an installed state. If this member was in
// the last membership and is not in the new one, it was removed. If it never was in one, it is
// still joining.
func (m *membership) commit(index uint64, conf *conclavepb.Configuration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if serverOf(m.conf, m.self) != nil && serverOf(conf, m.self) == nil {
		m.markRemoved()
	}
	m.index = index
	m.conf = conf
	close(m.changed)
	m.changed = make(chan struct{})
}

// markRemoved records that this member was removed. m.mu is held.
func (m *membership) markRemoved() {
	if !wait.IsClosed(m.removed) {
		close(m.removed)
	}
}

func (m *membership) current() (uint64, *conclavepb.Configuration, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.index, m.conf, m.changed
}

// serverOf returns a member of a membership, or nil.
func serverOf(conf *conclavepb.Configuration, id uint64) *conclavepb.Server {
	for _, s := range conf.GetServers() {
		if s.Id == id {
			return s
		}
	}
	return nil
}

// Membership returns the newest applied membership and the index of its entry. The caller must
// not change it.
func (n *Node) Membership() (index uint64, conf *conclavepb.Configuration) {
	index, conf, _ = n.members.current()
	return index, conf
}

// Gone returns a channel that is closed when this member was removed from the cluster. Either
// the applied membership lacks it, or the other voters say that it was removed.
func (n *Node) Gone() <-chan struct{} { return n.members.removed }

// monitorRemoval learns from the peers whether this member was removed. Its own log may never
// tell, because the leader stops sending it entries as soon as the removal is in the leader's
// log.
func (n *Node) monitorRemoval() {
	for {
		connections := n.cfg.Mesh.Changed()
		if n.votersConfirmRemoval() {
			n.members.mu.Lock()
			n.members.markRemoved()
			n.members.mu.Unlock()
		}
		select {
		case <-connections:
		case <-n.ctx.Done():
			return
		}
	}
}

// votersConfirmRemoval reports whether enough voters say that this member was removed. It usually takes a
// majority, because one voter may have been forced into a cluster of its own. One is enough if the removal is
// in this member's log: the others may have been removed too, and then never respond.
func (n *Node) votersConfirmRemoval() bool {
	confirming := 0
	voters := n.otherVoters()
	for _, p := range n.cfg.Mesh.Peers() {
		if slices.Contains(voters, p.ID) && errors.Is(p.LastError, ErrRemoved) {
			confirming++
		}
	}
	if confirming > len(voters)/2 {
		return true
	}
	return confirming > 0 && n.logHasRemoval()
}

// logHasRemoval reports whether an entry that is not applied yet removes this member.
func (n *Node) logHasRemoval() bool {
	_, applied := n.Membership()
	isSelf := func(s raft.Server) bool { return s.ID == serverID(n.cfg.Self) }
	return serverOf(applied, n.cfg.Self) != nil && !slices.ContainsFunc(n.configuration().Servers, isSelf)
}

// Change changes the membership, and returns the index of the entry once that is committed. prev
// is the index of the membership for which the change is meant. Only the leader can change the
// membership. A leader that is one of two voters cannot remove itself, because the other one has
// to lead first. Change then returns ErrNotLeader. After errUnknownOutcome the change may still
// be made, but not after any other error.
func (n *Node) Change(ctx context.Context, prev uint64, c Change) (uint64, error) {
	index, conf := n.Membership()
	if index != prev {
		return 0, ErrMembershipChanged
	}
	if n.raft().State() != raft.Leader {
		return 0, ErrNotLeader
	}
	if c.Op == OpRemove && c.ID == n.cfg.Self && len(n.otherVoters()) == 1 {
		// Suppose this leader is cut off while only its own log has the entry. Then the cluster
		// could never elect a leader again. This member cannot stand for election, because its
		// log has removed it. The other one needs this member's vote, and does not get it,
		// because its log is shorter. If the other one leads, it can do the removal alone.
		return 0, ErrNotLeader
	}

	r := n.raft()
	future, err := n.requestChange(r, prev, conf, c)
	if err != nil {
		return 0, err
	}

	err = r.awaitFuture(ctx, future)
	n.checkStuckTransfer(err)
	switch {
	case err == nil:
		return future.Index(), nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return 0, ErrNotLeader
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return 0, ErrMembershipChanged // raft accepts no change while another is in progress
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown), errors.Is(err, raft.ErrAbortedByRestore), ctx.Err() != nil:
		return 0, fmt.Errorf("%w: %w", errUnknownOutcome, err)
	}
	// The library has no sentinel error for an old prev, and none for an invalid membership. This
	// error means an old prev, because the caller has checked the change against the membership at
	// prev.
	return 0, fmt.Errorf("%w: %w", ErrMembershipChanged, err)
}

func (n *Node) requestChange(r *instance, prev uint64, conf *conclavepb.Configuration, c Change) (raft.IndexFuture, error) {
	id := serverID(c.ID)
	timeout := n.cfg.ElectionTimeout
	existing := serverOf(conf, c.ID)

	urls := c.PeerURLs
	if c.Op == OpPromote && existing != nil {
		urls = existing.PeerUrls
	}
	address := raft.ServerAddress(strings.Join(urls, ","))
	if c.Op == OpPromote && existing != nil && existing.Pending {
		// The mark has no meaning for a voter. It stays, because removing it would change the
		// address, which the library's replication reads while its main loop writes it.
		address += pendingSuffix
	}

	switch {
	case c.Op == OpAdd && existing == nil:
		return r.AddNonvoter(id, address+pendingSuffix, prev, timeout), nil
	case c.Op == OpAddLearner && existing == nil:
		return r.AddNonvoter(id, address, prev, timeout), nil
	case existing == nil || c.Op == OpAdd || c.Op == OpAddLearner:
		return nil, fmt.Errorf("%w: member %x", ErrMembershipChanged, c.ID)
	case c.Op == OpPromote:
		return r.AddVoter(id, address, prev, timeout), nil
	case c.Op == OpUpdate && existing.Pending:
		return r.AddNonvoter(id, address+pendingSuffix, prev, timeout), nil
	case c.Op == OpUpdate && existing.Learner:
		return r.AddNonvoter(id, address, prev, timeout), nil
	case c.Op == OpUpdate:
		return r.AddVoter(id, address, prev, timeout), nil
	case c.Op == OpRemove:
		return r.RemoveServer(id, prev, timeout), nil
	}
	return nil, fmt.Errorf("raftstore: unknown membership change %d", c.Op)
}
