package offline

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/repair/rebuild"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// RecoverOptions say how to create a new cluster from the files of a member that survived its own.
type RecoverOptions struct {
	// OldState and OldLog are the survivor's state file and log directory. Recover only reads
	// them.
	OldState, OldLog string
	// State is the path of the new state file, and Log the directory of the new log. After an
	// error the caller removes what was written there.
	State, Log string
	// Members are the initial members of the new cluster.
	Members *conclavepb.Configuration
	// Bump raises the revision, and marks all earlier revisions as compacted.
	Bump uint64
	// NewCAs: see fsm.ImportOptions.
	NewCAs bool
	// Progress is called from time to time with how many bytes of the state file are copied. May
	// be nil.
	Progress func(done, total int64)
	Logger   zerolog.Logger
}

// Recovered describes a recovered state.
type Recovered struct {
	Restored
	// Agreed is the revision up to which no acknowledged write is missing. Last is the revision
	// of the newest entry of the survivor's log. The new cluster keeps all writes up to there.
	Agreed, Last int64
	// AgreedAt is the time of the write at Agreed. Later writes may be missing. It is zero if
	// the log does not have the time.
	AgreedAt time.Time
}

// Recover creates the state file and the log of a new cluster's member, durably. It uses a
// member's state file and its whole log.
func Recover(o RecoverOptions) (r Recovered, err error) {
	if err := r.copyWithLog(o); err != nil {
		return r, err
	}
	if r.Restored, err = fsm.Import(o.State, fsm.ImportOptions{Members: o.Members, Bump: o.Bump, NewCAs: o.NewCAs}); err != nil {
		return r, fmt.Errorf("recover %s: %w", o.OldState, err)
	}
	if err := durable.SyncDir(filepath.Dir(o.State)); err != nil {
		return r, err
	}
	return r, raftstore.Seed(o.Log, fsm.ImportIndex, fsm.ImportTerm, o.Logger)
}

// CopyWithLog copies the state file of a stopped member to path, and applies the member's whole log to the copy.
// That includes entries that are not known to be committed. It only reads the member's files.
func CopyWithLog(path, state, log string, logger zerolog.Logger) error {
	return new(Recovered).copyWithLog(RecoverOptions{OldState: state, OldLog: log, State: path, Logger: logger})
}

func (r *Recovered) copyWithLog(o RecoverOptions) error {
	copied := RestoreOptions{Snapshot: o.OldState, State: o.State, SkipHash: true, Progress: o.Progress}
	if err := copied.copy(); err != nil && !errors.Is(err, fs.ErrNotExist) { // without one the log has everything
		return err
	}
	if err := r.applyLog(o); err != nil {
		return fmt.Errorf("apply the log in %s: %w", o.OldLog, err)
	}
	return nil
}

// replayHeadroom is how many bytes a state file may grow by while the log is applied. A log is truncated long
// before it reaches that size.
const replayHeadroom = 1 << 30

// applyLog applies the whole log to the copied state.
func (r *Recovered) applyLog(o RecoverOptions) (err error) {
	size := int64(0)
	if info, err := os.Stat(o.State); err == nil {
		size = info.Size()
	}
	note, err := rebuild.ReadHaltRecord(o.OldState) // the log's entries need its losses
	if err != nil {
		return err
	}

	machine, err := fsm.Open(fsm.Options{
		Path: o.State, Quota: size + replayHeadroom, Scale: budget.Scaled, Losses: note.Losses, Log: o.Logger,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, machine.Close()) }()

	found, err := raftstore.Salvage(o.OldLog, machine, func() { r.Agreed = machine.View().KV.Rev() }, o.Logger)
	r.AgreedAt = found.AgreedAt
	r.Last = machine.View().KV.Rev()
	return cmp.Or(machine.Halted(), err)
}
