package offline

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// LedgerFromSnapshot gives the state at path the certificate ledger of a newer snapshot or state file.
func LedgerFromSnapshot(path, snapshot string) error {
	if err := VerifyChecksum(snapshot); err != nil {
		return err
	}
	return fsm.ReplaceLedger(path, snapshot, time.Now().Unix())
}

// LedgerFromMember gives the state at path the certificate ledger of a stopped member. It only
// reads the member's files. The newest revocations may be in the log alone, so it applies the log
// to a temporary copy of the state file, beside path.
func LedgerFromMember(path, state, log string, logger zerolog.Logger) (err error) {
	scratch := path + ".newer"
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	if err := CopyWithLog(scratch, state, log, logger); err != nil {
		return fmt.Errorf("%w; to use the state file without the newest changes in the log, pass %s instead", err, state)
	}
	return fsm.ReplaceLedger(path, scratch, time.Now().Unix())
}

// A Position is the last log entry of a state, or 0 if that is unknown, and its revision.
type Position struct {
	Index    uint64
	Revision int64
}

// BranchPosition returns the branch of a snapshot or of a state file that is not in use, and its position there.
func BranchPosition(path string) (branch fsm.Branch, at Position, err error) {
	snapshot, err := OpenSnapshotFile(path)
	if err != nil {
		return branch, at, err
	}
	branch, at.Index, at.Revision, err = snapshot.Position()
	return branch, at, errors.Join(err, snapshot.Close())
}
