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
