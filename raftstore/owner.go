package raftstore

import (
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/raftstore/wal"
)

// A restored state begins at index 1 again, so the indexes cannot show that a log is from before the restore.
// Therefore a log names its data directory.

// keyOwner is the key in the stable store of Config.Owner. Versions up to 0.3.0 do not write it.
var keyOwner = []byte("Owner")

// LogOwner returns the Config.Owner that the log in dir has recorded, or "" if it has none or cannot be read.
func LogOwner(dir string) string {
	owner, _ := wal.Peek(dir, keyOwner) // opening the log reports the error
	return string(owner)
}

// CheckLogOwner returns an error if the log in dir belongs to another data directory. owner and isNew are as
// Config.Owner and Config.NewLog. A log that cannot be read passes, because its reader reports that.
func CheckLogOwner(dir, owner string, isNew bool) error {
	logs, err := wal.Open(dir, wal.Options{ReadOnly: true})
	if err != nil {
		return nil //nolint:nilerr // see above
	}
	_, err = checkOwner(Config{Dir: dir, Owner: owner, NewLog: isNew}, logs)
	return errors.Join(err, logs.Close())
}

// checkOwner returns an error if the log belongs to another data directory. unowned means that cfg.Owner can claim it.
func checkOwner(cfg Config, logs *wal.Log) (unowned bool, err error) {
	owner, err := logs.Get(keyOwner)
	_, last, _ := logs.Span()
	unexpectedEntries := cfg.NewLog && last > 1
	switch {
	case err != nil || cfg.Owner == "" || string(owner) == cfg.Owner:
		return false, err
	case len(owner) > 0 || unexpectedEntries:
		return false, fmt.Errorf("the log in %s belongs to another data directory, for example from before a restore or a readmission: "+
			"check --data-dir, --wal-dir and their mounts; if this member is meant to start without data, set that log aside with `conclave reset`", cfg.Dir)
	}
	return true, nil
}

// claimLog refuses the log of another data directory, and records the owner of any other.
func claimLog(cfg Config, logs *wal.Log) error {
	unowned, err := checkOwner(cfg, logs)
	if !unowned {
		return err
	}
	if err = logs.Set(keyOwner, []byte(cfg.Owner)); err != nil && !cfg.NewLog { // a full disk must not keep a member from starting
		cfg.Log.Warn().Err(err).Msg("cannot record the owner of the log; retrying at the next start")
		return nil
	}
	return err
}
