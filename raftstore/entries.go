package raftstore

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/raftstore/wal"
)

const (
	// retainBytes bounds the entries that the log keeps for Config.Retain.
	retainBytes = 512 << 20
	// retainMinFreeBytes is the free space below which it keeps none. It is far above the level at which
	// members refuse writes.
	retainMinFreeBytes = 4 * wal.LowSpaceBytes
)

// LogEntry is an entry as it is in the log.
type LogEntry struct {
	Index, Term uint64
	// Time is when the leader appended it. It may be zero.
	Time time.Time
	// Type is raft's number; 0 is a command. Data must not be changed.
	Type uint8
	Data []byte
}

// AppliedEntry returns an entry that the Machine has applied. ok is false if it is not applied yet,
// or no longer in the log.
func (n *Node) AppliedEntry(index uint64) (e LogEntry, ok bool, err error) {
	if index > n.cfg.Machine.Applied() {
		return e, false, nil
	}
	var l raft.Log
	if err := n.logs.GetLog(index, &l); errors.Is(err, raft.ErrLogNotFound) {
		return e, false, nil
	} else if err != nil {
		return e, false, err
	}
	return LogEntry{Index: l.Index, Term: l.Term, Time: l.AppendedAt, Type: uint8(l.Type), Data: l.Data}, true, nil
}

// applyRetention lowers the index of the first entry that a truncation keeps, for Config.Retain. If the disk is
// nearly full, it retains nothing extra, so that clients can still write.
func (n *Node) applyRetention(keep uint64) uint64 {
	if n.cfg.Retain == nil || n.LowSpace() { // which also updates Left
		return keep
	}
	return retainFrom(n.logs, keep, n.cfg.Retain(), n.logs.Space().Left())
}

// retainFrom lowers keep toward wanted, as far as retainBytes and the free disk space allow. A wanted of 0 retains nothing.
func retainFrom(log truncatableLog, keep, wanted uint64, free int64) uint64 {
	if wanted == 0 || free < retainMinFreeBytes {
		return keep
	}
	return min(keep, max(wanted, log.FirstWithin(retainBytes)))
}
