package raftstore

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

// undeliveredTimeouts is for how many election timeouts no byte of an entry may reach a quorum before the
// leader resigns. It leaves TCP time for several retransmissions.
const undeliveredTimeouts = 2

// resign asks the voters to elect another leader, if this member leads. Unlike a transfer of leadership, that
// needs neither this member's disk nor the delivery of its entries. The request may be lost, so callers repeat it.
func (n *Node) resign(reason string) {
	lead := n.leadership()
	if lead.Leader != n.cfg.Self {
		return
	}

	if n.resignedTerm.Swap(lead.Term) != lead.Term {
		n.wg.Go(func() { // the process's log may be on the hung disk
			n.cfg.Log.Warn().Uint64("term", lead.Term).Str("reason", reason).Msg("this member is giving up the leadership")
		})
	}
	n.notifyVoters(kindHung, lead.Term)
}

// notifyVoters sends a term to the other voters, and does not wait for responses.
func (n *Node) notifyVoters(kind mesh.Kind, term uint64) {
	ids := n.otherVoters()
	unread := make(chan mesh.Answer, len(ids))
	for _, id := range ids {
		if cancel, err := n.cfg.Mesh.StartCall(id, kind, encodeConfirm(term), n.cfg.ElectionTimeout, unread); err == nil {
			cancel()
		}
	}
}

// handleHung records that the leader has resigned, so that monitorLeaderLoss replaces it.
func (n *Node) handleHung(from uint64, payload []byte) ([]byte, bool) {
	var msg conclavepb.Confirm
	lead := n.leadership()
	if proto.Unmarshal(payload, &msg) == nil && lead.Leader == from && lead.Term == msg.Term {
		n.resigned.Store(&lead)
		n.leaders.wakeWaiters()
	}
	return encodeConfirm(n.Term()), true
}

// monitorDelivery makes this member resign if its heartbeats arrive while its entries do not, as on a path that
// drops large packets. Raft would keep such a leader forever.
func (n *Node) monitorDelivery() {
	const checksPerTimeout = 2
	var checked time.Time
	var committed uint64
	failedChecks := 0

	for now := range wait.Every(n.ctx, n.cfg.ElectionTimeout/checksPerTimeout) {
		index := n.raft().CommitIndex()
		if index == committed && n.undelivered(index+1, checked) {
			failedChecks++
		} else {
			failedChecks = 0
		}
		committed = index
		checked = now

		if failedChecks >= undeliveredTimeouts*checksPerTimeout {
			n.resign("its entries do not reach a quorum")
		}
	}
}

// undelivered reports whether this leader cannot get an entry to a quorum, although enough voters respond to
// elect another leader. A voter that has received any data since the given time is merely slow.
func (n *Node) undelivered(index uint64, since time.Time) bool {
	lead := n.leadership()
	if lead.Leader != n.cfg.Self || n.LastIndex() < index {
		return false
	}

	responding := 0
	reached := 1 // this member
	for _, id := range n.otherVoters() {
		last := n.raft().transport.contacts.get(id, lead.Term)
		if time.Since(last.responded) > n.cfg.ElectionTimeout {
			continue
		}
		responding++
		if last.logEnd >= index || receivedSince(n.cfg.Mesh.Peer(id), since) {
			reached++
		}
	}

	quorum := len(voters(n.configuration()))/2 + 1
	return reached < quorum && responding >= quorum
}

// receivedSince reports whether a peer is known to have received bulk data after a time. p may be nil.
func receivedSince(p *mesh.Peer, since time.Time) bool {
	if p == nil {
		return false
	}
	at, known := p.BulkProgress()
	return known && at.After(since)
}
