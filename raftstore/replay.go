package raftstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// Errors for a log and a state file that do not match, because one of them is an older copy or belongs to
// another member.
var (
	// ErrLogBehindState: the state file has entries beyond the end of the log.
	ErrLogBehindState = errors.New("raftstore: the log ends before the state file")
	// ErrLogAheadOfState: entries between the state file and the log are missing.
	ErrLogAheadOfState = errors.New("raftstore: the log starts after the last entry in the state file")
)

// replayBatchBytes bounds the entries that are replayed between two publications, in bytes.
const replayBatchBytes = 1 << 20

// replay applies entries to the Machine, from the position of the state file up to the highest
// commit index that any entry records. Later entries may not be committed, so they are left to
// raft.
func replay(machine Machine, logs *wal.Log, changed func(uint64, *conclavepb.Configuration), log zerolog.Logger) error {
	synced, _ := machine.Synced().Position()
	_, last, _ := logs.Span()
	if err := checkLogMatchesState(synced, logs); err != nil {
		return err
	}

	committed := min(logs.Committed(), last)
	if err := newReplayer(machine, logs, changed, log).run(synced+1, committed); err != nil {
		return err
	}

	log.Info().Uint64("state-index", synced).Uint64("commit-index", max(committed, synced)).
		Uint64("last-index", last).Msg("replayed the log")
	return nil
}

// checkLogMatchesState returns an error if the log cannot continue from a state at index synced.
func checkLogMatchesState(synced uint64, logs *wal.Log) error {
	first, last, _ := logs.Span()
	if end := max(last, logs.Start()); synced > end {
		return fmt.Errorf("%w: state at index %d, log at %d", ErrLogBehindState, synced, end)
	}
	if begin := max(first, logs.Start()+1); synced+1 < begin {
		return fmt.Errorf("%w: state at index %d, log from %d", ErrLogAheadOfState, synced, begin)
	}
	return nil
}

// replayer applies entries in batches.
type replayer struct {
	*applier
	logs  *wal.Log
	batch []*raft.Log
	bytes int // of batch
}

func newReplayer(machine Machine, logs *wal.Log, changed func(uint64, *conclavepb.Configuration), log zerolog.Logger) *replayer {
	return &replayer{logs: logs, applier: &applier{
		machine:      machine,
		awaitDurable: func(uint64) error { return nil }, // the entries come from the disk
		onCommit:     func(uint64) {},
		onMembership: changed,
		log:          log,
	}}
}

// run applies the entries from first to last, none if last is below first.
func (r *replayer) run(first, last uint64) error {
	for index := first; index <= last; index++ {
		if err := r.add(index); err != nil {
			return err
		}
	}
	return r.publish()
}

func (r *replayer) add(index uint64) error {
	entry := new(raft.Log)
	if err := r.logs.GetLog(index, entry); err != nil {
		return fmt.Errorf("read log entry %d: %w", index, err)
	}

	r.batch = append(r.batch, entry)
	if r.bytes += wal.Size(entry); r.bytes < replayBatchBytes {
		return nil
	}
	return r.publish()
}

// publish applies the batch.
func (r *replayer) publish() error {
	if len(r.batch) == 0 {
		return nil
	}

	r.ApplyBatch(r.batch)
	r.batch = r.batch[:0]
	r.bytes = 0

	if err := r.machine.Halted(); err != nil {
		return err
	}
	return r.machine.CommitDue()
}
