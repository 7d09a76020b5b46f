package rebuild

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/repair"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

const (
	// connectGrace is how long the other members have to connect. They dial at least once a second.
	connectGrace = 3 * time.Second
	// roundInterval is the time between rounds while the stage waits. After a failed repair it
	// grows to maxRetryInterval.
	roundInterval    = 200 * time.Millisecond
	maxRetryInterval = 5 * time.Second
	// valueTimeout bounds the wait for another member's copy of a value.
	valueTimeout = 30 * time.Second
	// adviceInterval is the time between log lines with advice.
	adviceInterval = 30 * time.Second
)

// ErrUnrecoverable is wrapped by the error of a repair that cannot succeed, whatever the other members do.
var ErrUnrecoverable = errors.New("no intact copy is left")

// Options configure a Stage.
type Options struct {
	// Cause is the damage that was found.
	Cause error
	// WAL is the directory of the log, and State the path of the state file. Both are closed.
	WAL, State string
	// Quota is that of fsm.Options.
	Quota int64
	Self  uint64
	// Incarnation is the cluster's incarnation ID, empty if it is not known.
	Incarnation string
	// RestoreAdvice is the advice for making a new single-member cluster from State.
	RestoreAdvice string
	// Corrupt: the member has the CORRUPT alarm, and supplies no values.
	Corrupt bool
	// Diverged: the member has stopped with raftstore.ErrDiverged. A damaged log may not say so.
	Diverged bool
	// Initial is the membership in the member's identity, and Last the one in its state file when the
	// member halted. Last is zero if the member did not run.
	Initial, Last Membership
	// UnappliedFrom is an index at or after which this member has never applied an entry, 0 if none is known.
	UnappliedFrom uint64
	Mesh          *raftstore.Mesh
	History       *repairlog.History
	// Salvage returns a verified record from any page of the state file, even if that does not open, or
	// nil. It may be slow. May be nil.
	Salvage func(ctx context.Context, id []byte) []byte
	// Merge writes a new state file to out, from this member's damaged file and those of others. It
	// is called until it returns nil or ErrUnrecoverable. May be nil.
	Merge  func(ctx context.Context, s *Stage, out string) error
	Logger zerolog.Logger
}

// Stage repairs one member once.
type Stage struct {
	Options
	membership atomic.Pointer[Membership]
	progress   atomic.Pointer[string]
	haltRecord atomic.Pointer[HaltRecord]
	stuck      atomic.Bool // see status.Stuck
	values     valueFile

	log            raftstore.LogExtent
	logRepair      *raftstore.LogRepair
	logDamaged     bool
	membersKnown   bool // see facts
	mergeExhausted bool
	confirmed      bool // see entryFacts
	failures       map[uint64]int
}

// StateDamaged reports whether err says that the state file is damaged, or too old for the log.
func StateDamaged(err error) bool {
	return errors.Is(err, kv.ErrCorrupt) || errors.Is(err, raftstore.ErrLogAheadOfState)
}

// LogDamaged reports whether err says that the log is damaged, or too old for the state file.
func LogDamaged(err error) bool {
	return errors.Is(err, wal.ErrCorrupt) || errors.Is(err, raftstore.ErrLogBehindState)
}

// New returns a Stage that responds to other members.
func New(o Options) *Stage {
	s := &Stage{Options: o, failures: map[uint64]int{}, mergeExhausted: o.Merge == nil}
	s.membership.Store(&o.Initial)
	s.haltRecord.Store(&HaltRecord{})
	s.updateMembership(o.Last)
	s.setProgress("starting")
	o.Mesh.Handle(kindRepairStatus, s.handleStatus)
	return s
}

// Progress says what the stage is doing. The text names no keys. Safe for concurrent use.
func (s *Stage) Progress() string { return *s.progress.Load() }

func (s *Stage) setProgress(progress string) { s.progress.Store(&progress) }

// MinIndex returns the lowest position of a state that fits the log.
func (s *Stage) MinIndex() uint64 { return s.log.After }

// Run returns nil once a repair is complete. It returns an error if ctx ends, or if no repair is
// possible or allowed.
func (s *Stage) Run(ctx context.Context) error {
	if err := s.examine(); err != nil {
		return err
	}
	s.Cause = withoutAdvice{s.Cause}
	if s.Diverged { // a repair would replace what may be the only copy of some writes
		return s.refuse(raftstore.ErrDiverged)
	}

	defer s.values.close()
	if err := s.recordHalt(); err != nil {
		return s.refuse(err)
	}
	if err := s.History.Allow(); err != nil {
		return s.refuse(err)
	}

	defer s.logRepair.Serve()()
	repair.Serve(s.Mesh, valueReader{ctx, s}, func() bool { return s.Corrupt })
	s.Logger.Error().Err(s.Cause).Msg("found damaged data; not serving clients until it is repaired")

	retry := wait.Backoff{Min: roundInterval, Max: maxRetryInterval}
	begun := time.Now()
	advised := begun.Add(2*connectGrace - adviceInterval) // so that the first advice is logged after 2*connectGrace
	for {
		peers, removed := s.queryPeers(ctx)
		result, err := s.round(ctx, facts{
			minIndex: s.log.After, replayable: s.log.After == 0 && s.log.Last > 0, mayMerge: !s.mergeExhausted, removed: removed,
			graceElapsed: time.Since(begun) > connectGrace, membersKnown: s.membersKnown, peers: peers, valueOnly: repair.ValueDamage(s.Cause) != nil,
		})

		pause := roundInterval
		switch {
		case err == nil:
			s.History.Record(result)
			return s.updateHaltRecord(nil)
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, new(finalError)):
			return s.refuse(err)
		case errors.As(err, new(attemptError)):
			s.Logger.Warn().Err(err).Msg("repair attempt failed; retrying")
			pause = retry.Next()
		}

		if time.Since(advised) > adviceInterval {
			advised = time.Now()
			s.Logger.Error().AnErr("damage", s.Cause).AnErr("reason", err).Str("advice", s.advice()).Msg("cannot repair the damaged data yet")
		}
		if !wait.For(ctx, pause) {
			return ctx.Err()
		}
	}
}

// A finalError ends the stage, and an attemptError delays the next round.
type (
	finalError   struct{ error }
	attemptError struct{ error }
)

func (e finalError) Unwrap() error { return e.error }

// examine reads what is left of the log and the state file.
func (s *Stage) examine() (err error) {
	s.log, err = raftstore.Extent(s.WAL, s.State)
	s.logRepair = &raftstore.LogRepair{Dir: s.WAL, State: s.State, Self: s.Self, Mesh: s.Mesh}
	s.logDamaged = LogDamaged(s.Cause)

	switch {
	case errors.Is(err, raftstore.ErrDiverged):
		return err
	case err != nil && !s.logDamaged:
		s.Cause = errors.Join(s.Cause, err)
		s.logDamaged = true
		if !LogDamaged(err) {
			return s.Cause
		}
	}

	for index, conf := range s.log.Memberships {
		s.updateMembership(Membership{index, conf})
	}
	s.membersKnown = s.Last.Conf != nil || len(s.log.Memberships) > 0

	minLastIndex := uint64(1) // an intact log reaches at least this index
	if file, err := fsm.Inspect(s.State); err == nil && file.Membership != nil {
		s.logRepair.Synced = inspected{file}
		s.updateMembership(Membership{file.MembershipIndex, file.Membership})
		s.membersKnown = s.membersKnown || file.Index >= s.log.After
		minLastIndex = max(minLastIndex, file.Index)
	}

	if !s.logDamaged && s.log.Last < minLastIndex { // a new state would hide that entries and the vote are lost
		s.Cause = errors.Join(s.Cause, raftstore.ErrLogBehindState)
		s.logDamaged = true
	}
	return nil
}

// round decides on an action and carries it out. Its error says why the member is not repaired yet.
func (s *Stage) round(ctx context.Context, f facts) (repairlog.Repair, error) {
	if s.logDamaged && !f.removed {
		return s.repairLog(ctx)
	}

	h := s.haltRecord.Load().Halt
	for _, p := range f.peers { // first, so that no replay ever passes such an entry without its loss
		if err := s.updateHaltRecord(h, p.Losses...); err != nil {
			return repairlog.Repair{}, err
		}
	}
	if h != nil {
		if fixed, done, err := s.fetchValue(ctx, h, &f); done || err != nil {
			return fixed, err
		}
	}

	a := decide(f)
	s.confirmed = f.allStuck()
	if err := s.setStuck(f.stuck()); err != nil {
		return repairlog.Repair{}, err
	}
	return s.execute(ctx, a)
}

func (s *Stage) execute(ctx context.Context, a action) (result repairlog.Repair, err error) {
	result = repairlog.Repair{Kind: repairlog.State, Damage: s.damage()}

	switch a.kind {
	case markMissing:
		err = s.markMissing()
	case declareLost:
		h := s.haltRecord.Load().Halt
		if err = s.updateHaltRecord(h, h.Entry); err == nil {
			result = s.reportLoss(h)
		}
	case pull:
		s.setProgress("copying the database from member " + hex(a.peer))
		result.Source = "member " + hex(a.peer)
		if result.Aside, err = s.pull(ctx, a.peer, a.minIndex); err != nil {
			s.failures[a.peer]++
			err = attemptError{fmt.Errorf("copy the database of member %s: %w", hex(a.peer), err)}
		}
	case replay:
		result.Source = "the log of this member"
		s.values.close()
		if result.Aside, err = raftstore.SetAside(s.State); err != nil {
			err = finalError{err}
		}
	case merge:
		result.Source = "the intact parts of damaged databases"
		result.Aside, err = s.merge(ctx)
	case stop:
		err = finalError{errors.New(a.reason)}
	case await:
		s.setProgress(a.reason)
		err = errors.New(a.reason)
	}
	return result, err
}

// damage describes the cause for the history of repairs, which must name no keys.
func (s *Stage) damage() string {
	if errors.Is(s.Cause, raftstore.ErrLogAheadOfState) {
		return "the database is missing or older than the log"
	}
	return "the database is damaged"
}
