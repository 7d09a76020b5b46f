package raftstore

import (
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/mesh"
)

// hungShare divides the election timeout. When a write to a leader's log takes longer than that,
// the leader tells the other members, so that they need not wait for their election timers.
const hungShare = 2

// tellHung tells the voters that the disk of this leader hangs. A voter that misses the message notices the
// leader's silence later.
func (n *Node) tellHung(lead Leadership) {
	ids := voters(n.configuration())
	answers := make(chan mesh.Answer, len(ids)) // nobody looks at them
	for _, id := range ids {
		if id == n.cfg.Self {
			continue
		}
		if forget, err := n.cfg.Mesh.StartCall(id, KindHung, confirmation(lead.Term), n.cfg.ElectionTimeout, answers); err == nil {
			forget()
		}
	}
}

// answerHung records that the leader cannot write, so that followLeaderLoss replaces it.
func (n *Node) answerHung(from uint64, payload []byte) ([]byte, bool) {
	var told conclavepb.Confirm
	lead := n.leadership()
	if proto.Unmarshal(payload, &told) == nil && lead.Leader == from && lead.Term == told.Term {
		n.hung.Store(&lead)
		n.leaders.wakeWaiters()
	}
	return confirmation(n.Term()), true
}
