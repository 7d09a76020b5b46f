package raftstore

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// Salvaged describes the log that Salvage has applied.
type Salvaged struct {
	// Agreed is the index of the newest entry that is known to be committed. AgreedAt is when
	// its leader wrote it, zero if the log does not have the time.
	Agreed   uint64
	AgreedAt time.Time
	// Last is the index of the newest entry.
	Last uint64
}

// Salvage applies all entries of the log in dir to machine, for the recovery of a cluster whose other members
// are lost. That includes entries that are not known to be committed, because clients may have seen them
// acknowledged. It calls committed after the last entry that is known to be committed. It changes nothing in
// dir. No other process may use dir meanwhile.
func Salvage(dir string, machine Machine, committed func(), log zerolog.Logger) (s Salvaged, err error) {
	logs, err := wal.Open(dir, wal.Options{ReadOnly: true, Logger: log})
	if err != nil {
		return s, fmt.Errorf("log of %s: %w", dir, err)
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	return salvage(logs, machine, committed, log)
}

func salvage(logs *wal.Log, machine Machine, committed func(), log zerolog.Logger) (s Salvaged, err error) {
	synced, _ := machine.Synced().Position()
	if err := checkLogMatchesState(synced, logs); err != nil {
		return s, err
	}

	_, last, _ := logs.Span()
	s.Last = max(last, synced)
	s.Agreed = max(synced, min(logs.Committed(), last))
	var entry raft.Log
	if err := logs.GetLog(s.Agreed, &entry); err == nil {
		s.AgreedAt = entry.AppendedAt
	} else if !errors.Is(err, raft.ErrLogNotFound) {
		return s, err
	}

	r := newReplayer(machine, logs, func(uint64, *conclavepb.Configuration) {}, log)
	if err := r.run(synced+1, s.Agreed); err != nil {
		return s, err
	}
	committed()
	return s, r.run(s.Agreed+1, s.Last)
}
