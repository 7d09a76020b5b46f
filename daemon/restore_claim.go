package daemon

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/mesh"
)

// checkRestorePeer refuses sessions while this host is empty, and members of the cluster that this
// one was restored from. Those may have the same IDs, and a longer log.
func (r *restorer) checkRestorePeer(h mesh.Hello) error {
	if r.published.Load() != nil {
		return stateConflict{"this host is still restoring a backup"}
	}
	if from := r.host.ID.Restore; from != nil && h.Incarnation == cmp.Or(r.host.ID.Predecessor, from.Claim.Predecessor) {
		return fmt.Errorf("member %s belongs to incarnation %s, which this cluster was restored from; stop it, run \"conclave reset\" on its host, and start it again", r.memberLabel(h.From), h.Incarnation)
	}
	return nil
}

// restoredByAll reports whether --restore-from has restored this member on the condition that all hosts take part.
func (r *restorer) restoredByAll() bool {
	return r.host.ID.Restore.ByAgreement() && !r.host.Config.RestoreMajority
}

// claimRestore stores the claim of a restore at --backup-to before this member first votes. The source
// is never written. If not all hosts took part, only the claim keeps the others from restoring again, so
// the first start waits for it. Later starts store it again if it is missing.
func (r *restorer) claimRestore(ctx context.Context) error {
	from := r.host.ID.Restore
	if origin := r.host.ID.Origin; from == nil || (origin != nil && origin.Copy) {
		return nil
	}

	firstStart := !r.host.ID.Started
	onlyMajority := firstStart && from.ByAgreement() && !r.restoredByAll()
	c := r.host.Config
	if !config.HasBackupStore(c) {
		if !r.host.Request.Waits() && (c.RestoreTo != "" || c.RestoreIncarnation != "") {
			r.log.Warn().Msg("remove --restore-to and --restore-incarnation now: without a directory or bucket as --backup-to, nothing keeps them from applying to the next restore")
		}
		return nil
	}

	putOnce := func(ctx context.Context) error {
		store, err := config.BackupStore(ctx, c)
		if err != nil {
			return err
		}
		return from.Claim.Put(ctx, store)
	}
	put := func(ctx context.Context) error {
		for retry := (wait.Backoff{Min: time.Second, Max: time.Minute}); ; {
			err := putOnce(ctx)
			if err == nil || ctx.Err() != nil {
				return err
			}
			r.log.Warn().Err(err).Msg("cannot record the restore in the backup store; retrying")
			if !wait.For(ctx, retry.Next()) {
				return ctx.Err()
			}
		}
	}

	if onlyMajority {
		return put(ctx)
	}

	probeCtx, cancel := context.WithTimeout(ctx, host.ProbeTimeout)
	defer cancel()
	if !firstStart || putOnce(probeCtx) != nil {
		r.background(func(ctx context.Context) { _ = put(ctx) }) // it fails only when the member stops
	}
	return nil
}
