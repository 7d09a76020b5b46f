package raftstore

import (
	"errors"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/raftstore/wal"
)

// Seed creates an empty log in dir that continues after an existing state. The state is at
// index, in term. No log has its entries, so a member that lacks them receives the state. dir
// must not have a log yet.
func Seed(dir string, index, term uint64, log zerolog.Logger) error {
	logs, err := wal.Open(dir, wal.Options{Logger: log})
	if err != nil {
		return err
	}
	if last, err := logs.LastIndex(); err != nil || last > 0 || logs.Start() > 0 {
		return errors.Join(errNotEmpty, err, logs.Close())
	}

	// The term first: see bootstrap.
	if err := logs.SetUint64(keyCurrentTerm, term); err != nil {
		return errors.Join(err, logs.Close())
	}
	return errors.Join(logs.Reset(index), logs.Close())
}

var errNotEmpty = errors.New("raftstore: the directory already contains a log")
