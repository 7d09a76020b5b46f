package raftstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// Inspect reports on the log of a stopped member. It changes nothing in dir, and sets only the
// fields that come from the log. Error: fs.ErrNotExist if there is no log.
func Inspect(dir string) (_ *conclavepb.RaftReport, err error) {
	logs, err := wal.Open(dir, wal.Options{ReadOnly: true})
	if errors.Is(err, wal.ErrCorrupt) {
		return &conclavepb.RaftReport{Role: roleStopped, Log: &conclavepb.RaftLog{Segments: countSegments(dir)}, Troubles: []string{err.Error()}}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open log of %s: %w", dir, err)
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	return inspect(dir, logs)
}

func inspect(dir string, logs *wal.Log) (*conclavepb.RaftReport, error) {
	first, last, _ := logs.Span()
	r := &conclavepb.RaftReport{Role: roleStopped, Log: &conclavepb.RaftLog{FirstIndex: first, LastIndex: last, DurableIndex: last, StartIndex: logs.Start(), Segments: countSegments(dir)}}
	var err error
	if r.Term, err = logs.GetUint64(keyCurrentTerm); err != nil {
		return nil, fmt.Errorf("read term of %s: %w", dir, err)
	}
	r.VotedFor, r.VotedTerm = votedFor(logs)

	diverged, err := readDivergence(logs)
	if err != nil {
		return nil, fmt.Errorf("log of %s: %w", dir, err)
	}
	if diverged != nil {
		r.CommitIndex = diverged.Committed
		r.Troubles = append(r.Troubles, diverged.explain("").Error())
	}

	// Scan all entries for the size, the commit index and the newest membership. first is 0 if the log is empty.
	var entry raft.Log
	for index := first; index > 0 && index <= last; index++ {
		if err := logs.GetLog(index, &entry); err != nil {
			r.Troubles = append(r.Troubles, fmt.Sprintf("entry %d of the log in %s cannot be read: %v", index, dir, err))
			return r, nil
		}
		r.Log.LastTerm = entry.Term
		r.Log.Bytes += int64(len(entry.Data))
		r.CommitIndex = max(r.CommitIndex, wal.RecordedCommit(&entry))

		if entry.Type != raft.LogConfiguration {
			continue
		}
		conf, err := decodeConfiguration(raft.DecodeConfiguration(entry.Data))
		if err != nil {
			return nil, fmt.Errorf("read membership in entry %d of %s: %w", index, dir, err)
		}
		r.Membership = membershipReport(index, conf, noName)
	}
	return r, nil
}

// StoppedMembership returns a membership from a state file in the form of reports.
func StoppedMembership(index uint64, conf *conclavepb.Configuration) *conclavepb.RaftMembership {
	return membershipReport(index, conf, noName)
}

// noName returns no name. It is for reports without known names.
func noName(uint64) string { return "" }
