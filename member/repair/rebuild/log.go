package rebuild

import (
	"context"
	"errors"

	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// inspected is a raftstore.Synced for a closed state file.
type inspected struct{ file fsm.Inspected }

func (i inspected) Position() (index, term uint64) { return i.file.Index, i.file.Term }

func (i inspected) Membership() (uint64, *conclavepb.Configuration) {
	return i.file.MembershipIndex, i.file.Membership
}

// withoutAdvice strips the advice to replace the member from a log corruption error. Stage gives its own advice.
type withoutAdvice struct{ error }

func (e withoutAdvice) Error() string {
	if p, ok := problem.From(e.error); ok {
		return p.Message
	}
	return e.error.Error()
}

func (e withoutAdvice) Unwrap() error { return e.error }

// repairLog makes one attempt to repair the log and the vote.
func (s *Stage) repairLog(ctx context.Context) (repairlog.Repair, error) {
	repair, err := s.logRepair.Try(ctx)
	switch {
	case errors.Is(err, raftstore.ErrLogLost):
		return repair, finalError{err}
	case err != nil:
		s.setProgress("restoring the log: " + err.Error())
	case repair.Kind == "": // it counts as a repair, so that a disk that fails only at times reaches the limit
		repair = repairlog.Repair{Kind: repairlog.Log, Damage: "the log could not be read", Source: "a second read of the log"}
	}
	return repair, err
}
