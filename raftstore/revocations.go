package raftstore

import "github.com/hashicorp/raft"

// RevokedAfter reports whether this member's log has an entry after index that may revoke a client's credentials,
// committed or not. A leader's applied state cannot answer that, because a follower may apply and acknowledge the
// entry first. The answer errs towards true, and never changes from true to false while the Node is open.
func (n *Node) RevokedAfter(index uint64) bool { return n.newestRevocation.Load() > index }

// Applied returns the index of the newest entry in the Machine's published state.
func (n *Node) Applied() uint64 { return n.cfg.Machine.Applied() }

// revocationLog is the log of an instance of raft. It notes the entries for RevokedAfter before it stores them.
type revocationLog struct {
	guardedLog
	node *Node
}

// trackRevocations wraps the log for a new instance of raft. It does not read the entries that exist already, or
// that an installed state has replaced: each of them counts as a revocation.
func (n *Node) trackRevocations(log guardedLog) raft.LogStore {
	_, last, _ := log.Span()
	n.noteRevocation(max(last, n.Applied()))
	return revocationLog{log, n}
}

// StoreLog stores one entry.
func (l revocationLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries.
func (l revocationLog) StoreLogs(entries []*raft.Log) error {
	for _, entry := range entries {
		if entry.Type == raft.LogCommand && l.node.cfg.Machine.MayRevoke(entry.Data) {
			l.node.noteRevocation(entry.Index)
		}
	}
	return l.guardedLog.StoreLogs(entries)
}

// noteRevocation is called by raft's main loop, or while raft is stopped. The index never goes back, not even if a
// leader replaces the end of the log.
func (n *Node) noteRevocation(index uint64) {
	n.newestRevocation.Store(max(n.newestRevocation.Load(), index))
}
