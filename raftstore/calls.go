package raftstore

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

// These are the calls that a Node or a Claims handles. The numbers are part of the peer protocol. Other
// packages define more of them, and a test in test/floorplan lists them all.
const (
	// kindConfirm asks a voter for its current term.
	kindConfirm mesh.Kind = 1
	// kindReadIndex asks the leader for a confirmed read index. The request carries the sender's term.
	kindReadIndex mesh.Kind = 2
	// kindClaim asks a peer to record with which data directory a member starts.
	kindClaim mesh.Kind = 3
	// kindLevel asks a member for its Progress.
	kindLevel mesh.Kind = 5
	// kindHung tells a follower that its leader cannot write or deliver entries.
	kindHung mesh.Kind = 7
	// kindSpace asks the leader whether the voters with free disk space are a quorum.
	kindSpace mesh.Kind = 54
	// kindCandidacy tells a voter that the sender will soon ask for votes in a term.
	kindCandidacy mesh.Kind = 82
)

func (n *Node) registerHandlers() {
	n.cfg.Mesh.HandleQuickly(kindConfirm, n.handleConfirm)
	n.cfg.Mesh.HandleQuickly(kindHung, n.handleHung)
	n.cfg.Mesh.HandleQuickly(kindReadIndex, n.handleReadIndexInline)
	n.cfg.Mesh.Handle(kindReadIndex, n.handleReadIndex)
	n.cfg.Mesh.HandleQuickly(kindCandidacy, n.handleCandidacy)
	n.cfg.Mesh.Handle(kindProbeLog, n.probeHandler(n.logs.Probe))
	n.cfg.Mesh.Handle(kindProbeState, n.probeHandler(n.probeState))
	n.cfg.Mesh.Handle(kindLevel, n.handleProgress)
	n.cfg.Mesh.Handle(kindSpace, n.handleSpace)
	n.cfg.Mesh.Handle(kindLogStatus, n.handleLogStatus)
	n.cfg.Mesh.Handle(kindLogEntries, n.handleLogEntries)
	n.registerPullHandlers()
}

// handleConfirm answers with this member's term. It runs outside raft's main loop, so that a
// read waits for no fsync. The term is durable by then, because raft stores a term before it
// returns it.
func (n *Node) handleConfirm(uint64, []byte) ([]byte, bool) { return encodeConfirm(n.Term()), true }

// handleReadIndex responds to a follower's read with a confirmed index. The term in the request counts as the
// follower's confirmation.
func (n *Node) handleReadIndex(ctx context.Context, asker uint64, payload []byte) ([]byte, error) {
	lead, ok := n.checkReadTerm(payload)
	if !ok {
		return nil, ErrNotLeader
	}
	index, err := n.confirmLeadership(ctx, lead.Term, asker)
	if err != nil {
		return nil, err
	}
	return n.readIndexFor(asker, index)
}

// handleReadIndexInline answers a follower's read if that needs no confirmation by other
// members, as in a cluster of three.
func (n *Node) handleReadIndexInline(asker uint64, payload []byte) ([]byte, bool) {
	lead, ok := n.checkReadTerm(payload)
	if !ok {
		return nil, false
	}
	index, _, need, err := n.beginConfirm(lead.Term, asker)
	if err != nil || need > 0 || n.checkTerm(lead.Term) != nil {
		return nil, false
	}
	answer, err := n.readIndexFor(asker, index)
	return answer, err == nil
}

// readIndexFor encodes a read index. The follower must apply up to it, so it also gets any commit
// that was delayed.
func (n *Node) readIndexFor(asker, index uint64) ([]byte, error) {
	n.raft().transport.commits.markAwaited(asker, index)
	return proto.Marshal(&conclavepb.ReadIndex{Index: index})
}

// checkReadTerm returns the current leadership. ok is true if this member leads in the term of the request. A
// follower in an earlier term could not check that its log matches the leader's.
func (n *Node) checkReadTerm(payload []byte) (lead Leadership, ok bool) {
	lead = n.leadership()
	return lead, lead.Leader == n.cfg.Self && confirmsTerm(payload, lead.Term)
}
