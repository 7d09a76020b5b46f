package daemon

import (
	"context"
	"strconv"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/join"
	"github.com/conclave-kv/conclave/host/recovery"
)

// openDirectory locks the data directory and reads its identity.
func (a *attempt) openDirectory(ctx context.Context) error {
	h := a.host
	if err := h.Lock(); err != nil {
		return err
	}
	a.onClose("data directory", a.logOnError("data directory", h.Dir.Close))
	a.status.publishTo(h.Dir.Publish)
	a.onClose("data directory", func() { a.status.publishTo(nil) })

	if _, err := h.Dir.ResumeRecovery(a.log); err != nil {
		return err
	}
	requestChanged, err := h.RequestChanged()
	if err != nil {
		return err
	}
	if requestChanged || h.Dir.AdoptionStage(h.Config) != config.StageOf(h.Config) {
		return errRestart // the directory has changed since the settings were derived from it
	}
	if err := h.CheckAdoption(); err != nil {
		return err
	}

	if start.Local(h.Evidence()).Action == start.TakeOver {
		a.status.setWaiting("the takeover from etcd")
		if err := h.TakeOver(ctx, host.TakeOverOptions{Listen: a.listenForPeers, OnWaiting: a.status.setMissing}); err != nil {
			return err
		}
	}

	if h.Config.RestoreFrom != "" {
		if err := h.Dir.AbortStaged(); err != nil {
			return err
		}
	}
	if err := h.Load(); err != nil {
		return err
	}
	if h.Request == nil && h.Dir.HasRequestFiles() {
		a.log.Warn().Msg("deleting the files of a restore request that does not apply; this start restores nothing")
	}
	a.dropVoidRequest()

	if err := a.repairer.repairFiles(); err != nil {
		// Readers use the intact copy, and fail themselves if there is none.
		a.log.Warn().Err(err).Msg("cannot verify or repair a file of the data directory")
	}

	if h.Config.ForceNewCluster {
		return recovery.Force(ctx, h)
	}
	return a.prepareFirstState()
}

// dropVoidRequest deletes a restore request that has acted, or whose command was interrupted before the data moved.
func (a *attempt) dropVoidRequest() {
	if err := a.host.Dir.DropVoidRequest(); err != nil {
		a.log.Warn().Err(err).Msg("cannot delete a restore request that no longer applies; it may contain the key of the backups")
	}
}

// decide gathers the evidence until start.Decide says how the member starts. Then its identity is complete.
func (a *attempt) decide(ctx context.Context) error {
	evidence := a.host.Inspect()
	if step := start.Local(evidence); step.Action == start.Refuse {
		return step.Problem
	}
	if a.host.Dir.MemberDeleted() {
		return a.finishDeletion()
	}

	// Check the secret first. Otherwise a host with an unusable one could wait for its peers, and only then
	// fail.
	if _, err := a.host.Secret(); err != nil {
		return err
	}

	if evidence.MayHeal() {
		return a.heal(ctx, evidence)
	}
	if a.prev.refusal != nil {
		evidence.Refusal = a.prev.refusal.Error()
		if !evidence.NeedsBootstrap() { // it is too late to join a cluster instead
			return a.prev.refusal
		}
	} else if !evidence.NeedsBootstrap() {
		return a.resume(ctx)
	}

	if a.host.Config.AdoptCA {
		a.status.setAdvice(config.EmptyHostAdvice)
	}
	a.status.setWaiting("peer discovery and the other hosts")
	if evidence.Settings.Existing || evidence.UsesToken() {
		a.status.setWaiting("a member of the running cluster")
	}
	a.status.openEnded.Store(evidence.Settings.AwaitsAddition())
	defer a.status.openEnded.Store(false)
	if evidence.Dir.Content == start.Removed && evidence.Settings.AwaitsAddition() {
		defer a.serveStandbyProbes(ctx)()
	}

	a.candidate = join.New(join.Options{
		Host: a.host, Refusal: a.prev.refusal, RefusedID: a.prev.refusedID, Plan: a.prev.plan, FirstState: a.firstState.Digest,
		Listen: a.listenForPeers, OnWaiting: a.status.setMissing, OnStandby: a.process.markStarted,
	})
	var err error
	a.step, err = a.candidate.Run(ctx)
	return err
}

// finishDeletion sets aside what a deleted member has left. Another attempt follows, because the defaults of the
// settings depend on the certificates in the data directory.
func (a *attempt) finishDeletion() error {
	if _, err := a.host.PlanAside(); err != nil { // it refuses to move the host's keys
		return err
	}
	aside, err := a.host.Dir.FinishDeletion()
	if err != nil {
		return err
	}
	a.log.Info().Str("kept", aside.Data).Msg("the member directory is gone; set the member's other files aside, and starting without data")
	return errRestart
}

// markTicketUsed lets a later start recognize a deleted member. A failure does not keep this one from serving.
func (a *attempt) markTicketUsed(context.Context) error {
	if err := a.host.Dir.MarkTicketUsed(); err != nil {
		a.log.Warn().Err(err).Msg("cannot record in formation.json that the member has started")
	}
	return nil
}

// resume continues as the member in the data directory, unless start.Decide refuses.
func (a *attempt) resume(ctx context.Context) error {
	e, err := a.host.PrepareResume(ctx, a.status.setMissing)
	if err != nil {
		return err
	}

	if a.prev.damage != nil {
		e.Dir.Content = start.Damaged
	}
	if step := start.Decide(e); step.Action == start.Refuse {
		return a.refuse(step)
	}

	if err := a.host.RecordRejection("", nil); err != nil {
		return err
	}
	e.Dir.RejectedAs, e.Discovery, e.Peers = "", start.Discovery{}, nil // the watcher acts on the peers' other reports, such as a removal
	a.step.Step = start.Decide(e)

	if a.host.Config.RestoreFrom != "" && !a.host.Restored() {
		a.log.Info().Str("data-dir", a.host.Dir.Path).Msg("ignoring --restore-from: the data directory already has a member")
	}
	a.urlUpdater.loadConfiguredPeers()
	a.urlUpdater.beginTLSMigration()
	return nil
}

// refuse returns the error with which a member exits.
func (a *attempt) refuse(step start.Step) error {
	var err error
	switch {
	case step.RejectedAs != "":
		err = a.host.RecordRejection(step.RejectedAs, step.RejectedBy)
	case step.Problem.Cause == start.Superseded && a.host.Recorded().Started:
		err = a.host.Dir.MarkSuperseded(step.Problem.Error())
	}
	if err != nil {
		a.log.Warn().Err(err).Msg("cannot record in the data directory why this member exits")
	}
	return step.Problem
}

func hex(id uint64) string { return strconv.FormatUint(id, 16) }
