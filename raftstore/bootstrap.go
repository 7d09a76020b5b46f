package raftstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// errEmptyLog: the log is empty, and Config.Bootstrap has no first membership.
var errEmptyLog = errors.New("raftstore: the log is empty and no initial membership is configured")

// keyCurrentTerm is the key of raft's term in the stable store.
var keyCurrentTerm = []byte("CurrentTerm")

// firstTerm is the term of the first entry. It has no leader.
const firstTerm = 1

// bootstrap writes the first entry to an empty log. The entry is the same on every member. A member that
// joins a running cluster writes nothing, because its first entries come from the leader.
//
// bootstrap writes the term before the entry. If it is interrupted in between, the log is still
// empty and the next start repeats it. A log with an entry but no term would continue in term 0.
//
// A state file with content once had a log. If that is lost, bootstrap returns an error instead
// of beginning a new one.
func bootstrap(logs *wal.Log, machine Machine, conf *conclavepb.Configuration, join bool) error {
	last, err := logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	if last > 0 || logs.Start() > 0 {
		return nil
	}

	if synced, _ := machine.Synced().Position(); synced > 0 {
		cause := fmt.Errorf("%w: state at index %d, the log is empty", ErrLogBehindState, synced)
		return problem.WithRemedies(problem.UnusableLog, cause, problem.Do(wal.WayBack))
	}
	if join {
		return nil // the leader fills it
	}
	if conf == nil {
		return errEmptyLog
	}

	if err := logs.SetUint64(keyCurrentTerm, firstTerm); err != nil {
		return fmt.Errorf("write first term: %w", err)
	}
	return logs.StoreLog(&raft.Log{
		Index: 1,
		Term:  firstTerm,
		Type:  raft.LogConfiguration,
		Data:  raft.EncodeConfiguration(encodeConfiguration(conf)),
	})
}
