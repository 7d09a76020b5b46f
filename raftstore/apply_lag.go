package raftstore

import (
	"time"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

// maxApplyLag is how many bytes of committed entries may wait for a follower's Machine before the follower delays
// its acknowledgements. The library keeps these entries in memory, and bounds only their number: 128 batches, which
// can be half a gigabyte. Without acknowledgements, the leader sends at most one more pipeline of entries.
var maxApplyLag = budget.Scaled(64 << 20)

// applyLagPoll is how often a delayed acknowledgement checks the lag.
const applyLagPoll = 2 * time.Millisecond

// Flush waits until the stored entries may be acknowledged; see replica.
func (l local) Flush(quit <-chan struct{}) error {
	for l.node.applyLag() > maxApplyLag {
		select {
		case <-time.After(applyLagPoll):
		case <-quit:
			return errTransportClosed
		}
	}
	return l.Log.Flush(quit)
}

// applyLag returns about how many bytes of entries are committed and not applied. Uncommitted entries must not
// count, because their commit may depend on this member's acknowledgement.
func (n *Node) applyLag() int64 {
	return n.logs.BytesBetween(n.cfg.Machine.Applied()+1, n.raft().CommitIndex())
}
