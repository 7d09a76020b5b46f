package fsm

import "github.com/conclave-kv/conclave/kv"

// Bounds on a Machine's memory, in bytes, before Options.Scale. They decide when changes are written, and never
// what the result of an entry is.
const (
	// inlineBytes is kv.Options.InlineBudget.
	inlineBytes = 64 << 20
	// maxTxBytes bounds one transaction of the state file, unless it has only one change set. Until it
	// ends, bbolt holds two more copies of its records.
	maxTxBytes = 64 << 20
)

// Options.Scale does not reduce these bounds further, because the sizes of entries do not shrink with it.
const (
	// minBacklog leaves room for the entries that are in flight when proposers stop.
	minBacklog = 40 << 20
	// minDefragPending lets a defragmentation outlast the commit of a full backlog.
	minDefragPending = minBacklog
)

// indexOnly are the options for a file that is loaded only to check it, perhaps beside a running member. They keep
// no values in memory, and the budget limits the buffer for sorting to 7 MiB.
var indexOnly = kv.Options{MaxInline: -1, InlineBudget: 16 << 20}

// scaled applies o.Scale to a size.
func (o *Options) scaled(ample int64) int64 {
	if o.Scale == nil {
		return ample
	}
	return o.Scale(ample)
}

// boundMemory sets the bounds of the Machine's queues.
func (m *Machine) boundMemory(o *Options) {
	m.maxBacklog = max(o.scaled(maxBacklog), minBacklog)
	m.dueBytes = o.scaled(dueBytes)
	m.maxTxBytes = o.scaled(maxTxBytes)
	m.maxPendingRemovals = o.scaled(maxPendingRemovals)
	m.defrag.pendingBytes = max(o.scaled(defaultDefrag.pendingBytes), minDefragPending)
}

// endLargeBatch commits the open batch if it fills a transaction. A short entry can delete many keys, and a
// member that replays its log or catches up applies many entries in one batch. It does not leave that to the
// committer, which does not run during a replay.
func (m *Machine) endLargeBatch() {
	if !m.applyHeld || m.batch == nil {
		return
	}
	if int64(m.batch.Records())*txRecordBytes < m.maxTxBytes {
		return
	}

	m.Publish()
	_ = m.Commit() // the next call returns the same error
}
