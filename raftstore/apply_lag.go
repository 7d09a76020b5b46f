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

// awaitStored waits until the entries up to last may be acknowledged: they are on stable storage, and the Machine
// is not far behind. If it also waited for later entries, a busy follower would send one response for each sync.
func (t *Transport) awaitStored(last uint64) error {
	for t.node != nil && t.node.applyLag() > maxApplyLag {
		select {
		case <-time.After(applyLagPoll):
		case <-t.done:
			return errTransportClosed
		}
	}
	return t.local.Flush(last, t.done)
}

// applyLag returns about how many bytes of entries are committed and not applied. Uncommitted entries must not
// count, because their commit may depend on this member's acknowledgement.
func (n *Node) applyLag() int64 {
	return n.logs.BytesBetween(n.cfg.Machine.Applied()+1, n.raft().CommitIndex())
}
