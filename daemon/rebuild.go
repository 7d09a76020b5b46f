package daemon

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/conclave-kv/conclave/api"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
	"github.com/conclave-kv/conclave/member/repair/merge"
	"github.com/conclave-kv/conclave/member/repair/rebuild"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A repairer finds out that the member's files are damaged, and runs the repair stage in the next attempt.
type repairer struct {
	*attempt
	salvage *merge.Reader // reads what is intact in the state file, without opening it
	note    rebuild.HaltRecord
	// unappliedFrom is an index at or after which this member had never applied an entry when this attempt began; 0: unknown.
	unappliedFrom uint64
	// opening is set once errors come from the files of a member that has started; see needsRepair.
	opening atomic.Bool
	stage   atomic.Pointer[rebuild.Stage]

	repairsOnce sync.Once
	repairLog   *repairlog.History // use repairs
}

// damage describes the corruption found at startup, for the repair stage.
type damage struct {
	cause      error
	membership rebuild.Membership // of the state file; zero if that did not open
	members    *fsm.Members       // as last applied; nil if the state file did not open
}

// needsRepair reports whether err is damage in the files of a member that has run before. An error of
// the repair stage itself is final.
func (rp *repairer) needsRepair(err error) bool {
	damaged := rebuild.StateDamaged(err) || rebuild.LogDamaged(err)
	return rp.opening.Load() && damaged && !errors.Is(err, raftstore.ErrDiverged)
}

// handOver returns what the next attempt must know. found is nil unless cause needs a repair.
func (rp *repairer) handOver(cause error) (found *damage, unseen uint64) {
	if unseen = rp.unappliedFrom; unseen != 0 && rp.machine != nil {
		unseen = max(unseen, rp.machine.Applied()+1)
	}
	if !rp.needsRepair(cause) {
		return nil, unseen
	}

	found = &damage{cause: cause}
	if rp.machine != nil {
		found.members = rp.machine.View().Members
	}
	if rp.machine != nil && !errors.Is(cause, raftstore.ErrLogAheadOfState) {
		found.membership.Index, found.membership.Conf = rp.machine.Synced().Membership()
	}
	return found, unseen
}

// saveRepairMetadata keeps in the identity what the repair stage must know even without a state file.
func (rp *repairer) saveRepairMetadata(view *fsm.View) {
	recorded := rp.host.Recorded()
	corrupt := rp.member.Damaged()
	former := slices.Clone(recorded.FormerMembers) // a state that is rebuilt from the log may know fewer
	former = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(former, maps.Keys(view.Members.Formers())))))
	if len(former) == len(recorded.FormerMembers) && corrupt == recorded.Corrupt {
		return
	}
	rp.host.TryRecord(func(id *datadir.Identity) { id.FormerMembers, id.Corrupt = former, corrupt },
		"cannot record the removed members and the alarm in the data directory; retrying")
}

// formerMembers returns which members the repair stage must refuse because they were removed, according
// to the identity or the damaged state. Outside that stage it knows none.
func (rp *repairer) formerMembers() (removed func(id uint64) bool) {
	if rp.prev.damage == nil {
		return func(uint64) bool { return false }
	}
	recorded := rp.host.Recorded().FormerMembers
	members := rp.prev.damage.members
	if members == nil {
		if file, err := fsm.Inspect(rp.host.Dir.StatePath()); err == nil {
			members = file.Members
		}
	}
	return func(id uint64) bool { return slices.Contains(recorded, id) || (members != nil && members.Removed(id)) }
}

// checkState returns an error if the member is still halted at an entry, or if the state file is missing
// and the log alone cannot rebuild it.
func (rp *repairer) checkState() (err error) {
	if !rp.ranBefore {
		return nil
	}

	if rp.note, err = rebuild.ReadHaltRecord(rp.host.Dir.StatePath()); err != nil {
		return err
	}
	if unseen, err := rp.note.Pending(); err != nil {
		rp.unappliedFrom = unseen
		return err
	}

	missing := rp.host.Dir.CheckState()
	if missing == nil {
		return nil
	}

	log, err := raftstore.Extent(rp.host.Dir.WAL, rp.host.Dir.StatePath())
	if err != nil {
		return nil //nolint:nilerr // opening the log reports it
	}
	if log.After == 0 && log.Last > 0 {
		return nil // the log is complete, so replaying it rebuilds the state
	}
	return fmt.Errorf("%w: %w", raftstore.ErrLogAheadOfState, missing)
}

// assistRepairs makes the running member respond to members in the repair stage.
func (rp *repairer) assistRepairs() {
	rp.salvage.Serve(rp.mesh)
	if rp.unappliedFrom == 0 { // an earlier process may have applied any entry that is in the log
		rp.unappliedFrom = rp.node.LastIndex() + 1
	}
	rebuild.ServeRunning(rp.mesh, rebuild.Running{Self: rp.host.ID.MemberID, Node: rp.node, Machine: rp.machine, HaltRecord: rp.note, UnappliedFrom: rp.unappliedFrom})
}

// haltMember stops the member for a repair.
func (rp *repairer) haltMember(cause error) {
	if rebuild.StateDamaged(cause) {
		rp.machine.Halt(cause)
	}
	rp.log.Warn().Err(cause).Msg("stopping this member for a repair")
	rp.stopMemberFirst()
}

// repair is the repair stage. It does nothing unless the previous start found damage. It ends this attempt:
// with errRestart, or with the reason why the member cannot continue.
func (rp *repairer) repair(ctx context.Context) error {
	if rp.step.Action != start.Repair {
		return nil
	}

	stage := rebuild.New(rp.stageOptions())
	rp.stage.Store(stage)
	rp.salvage.Serve(rp.mesh)

	o := api.Options{Listeners: rp.clients, Registry: rp.registry, Log: rp.log}
	if s := rp.security.settings; s != nil {
		o.TLS = s.ClientServer()
		o.Revoked = s.ClientRevoked
	}
	rp.wg.Go(func() {
		if err := api.ServeRepairing(rp.ctx, o, rp.repairMessage); err != nil {
			rp.fail(err)
		}
	})

	if err := stage.Run(ctx); err != nil {
		return err
	}
	rp.host.RecordRebuild()
	return fmt.Errorf("the damaged data was repaired; %w", errRestart)
}

// repairMessage says what the repair stage is doing. It returns "" outside that stage.
func (rp *repairer) repairMessage() string {
	if stage := rp.stage.Load(); stage != nil {
		return "this member is repairing damaged data: " + stage.Progress()
	}
	return ""
}

func (rp *repairer) stageOptions() rebuild.Options {
	return rebuild.Options{
		Cause: rp.prev.damage.cause, WAL: rp.host.Dir.WAL, State: rp.host.Dir.StatePath(), Quota: config.StateFileBound(rp.host.Config),
		Self: rp.host.ID.MemberID, Incarnation: rp.host.ID.Incarnation, Diverged: rp.host.ID.Diverged,
		Mesh: rp.mesh, History: rp.repairs(), Salvage: rp.salvage.Value, Merge: rp.merge, Logger: rp.log,
		Initial: rebuild.Membership{Conf: rp.host.ID.Configuration()}, Last: rp.prev.damage.membership, UnappliedFrom: rp.unappliedFrom,
		RestoreAdvice: rp.host.RestoreAdvice(rp.security.renewer != nil && !rp.host.Adopting()), Corrupt: rp.corrupt(),
	}
}
