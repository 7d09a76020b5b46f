package raftstore

import (
	"errors"
	"fmt"
	"runtime"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/raftstore/wal"
)

// ScrubLog verifies the log, the term and the vote on disk. It calls pace after each read, and stops
// with its error. Damage is reported as wal.ErrCorrupt.
//
// If repair is true, ScrubLog fixes the first damage in place, and describes what it did. Scrub again
// afterwards. If it needs an entry that only peers have, the log fails, and Config.Fatal is called.
func (n *Node) ScrubLog(pace func(bytes int) error, repair bool) (repaired string, err error) {
	damage := n.logs.Scrub(pace)
	if !repair || !errors.Is(damage, wal.ErrCorrupt) {
		return "", damage
	}

	select {
	case n.restartSem <- struct{}{}: // so that no install replaces the state meanwhile
		defer func() { <-n.restartSem }()
	case <-n.ctx.Done():
		return "", errStopped
	}

	synced, _ := n.cfg.Machine.Synced().Position()
	return n.logs.Repair(damage, min(synced, n.raft().AppliedIndex())) // see truncation
}

// GetLog reads an entry. Raft panics if it cannot read one that it must apply. By then the log has
// failed and has reported the damage to Config.Fatal, so raft's main loop ends instead, as in
// termStore. The library's other callers must get the error: its replication would not shut down
// after such an exit.
func (l guardedLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.Log.GetLog(index, entry)
	if !errors.Is(err, wal.ErrCorrupt) {
		return err
	}

	// processLogs is the function of hashicorp/raft that would panic.
	var caller [1]uintptr
	frame, _ := runtime.CallersFrames(caller[:runtime.Callers(2, caller[:])]).Next()
	if strings.HasSuffix(frame.Function, ".processLogs") {
		runtime.Goexit()
	}
	return err
}

// newRaft starts raft. The library panics if it cannot read an entry at its start. newRaft returns
// that as an error.
func (n *Node) newRaft(in *instance, fsm raft.FSM) (r *raft.Raft, err error) {
	defer func() {
		cause := recover()
		if damage, ok := cause.(error); ok && errors.Is(damage, wal.ErrCorrupt) {
			err = damage
		} else if cause != nil {
			panic(cause)
		}
	}()

	votes := &voteStore{Log: n.logs, beginTerm: func(term uint64) []byte { return n.beginTerm(in, term) }}
	log := n.trackRevocations(guardedLog{n.logs, n.guard})
	return raft.NewRaft(n.raftConfig(), fsm, log, termStore{votes}, n.snapshotStore(in.quit), in.transport)
}

// checkStoredTerm returns wal.ErrCorrupt if the log has an entry from a later term than the stored one.
// The term is written first, so the disk has lost a write of the term, and perhaps of a vote.
func checkStoredTerm(logs *wal.Log) error {
	term, err := logs.GetUint64(keyCurrentTerm)
	if _, last, _ := logs.Span(); err == nil && termAt(logs, last) > term {
		return outdatedTermError(term, termAt(logs, last))
	}
	return err
}

func outdatedTermError(stored, used uint64) error {
	return fmt.Errorf("%w: the stored term is %d, but an entry is from term %d", wal.ErrCorrupt, stored, used)
}
