package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/backup/branch"
	"github.com/conclave-kv/conclave/internal/backup/restore"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/internal/host/validity"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
	"github.com/conclave-kv/conclave/raftstore/mesh"
)

// restoreRequest turns the flags into a request.
func restoreRequest(ctx context.Context, h *host.Host) (r restore.Request, err error) {
	c := h.Config
	r = restore.Request{Request: branch.Request{Selector: c.RestoreIncarnation, To: c.RestoreTo, Copy: c.RestoreCopy}, Margin: restore.Margin, KeyFile: c.RestoreKeyFile}
	r.File = config.RestoreFile(c)
	r.Former = formerCluster(h)
	r.KeepCAs = func(built restore.Result) (bool, error) { return keepCAs(h, built) }

	if c.RestoreTo != "" {
		r.Time, r.BadTime = timeline.Parse(c.RestoreTo, h.Now())
	}
	if c.RestoreKeyFile != "" {
		if _, err := os.Stat(c.RestoreKeyFile); err != nil {
			return r, fmt.Errorf("--restore-key-file: %w", err)
		}
	}

	source, err := config.RestoreSource(c)
	if err != nil {
		return r, err
	}
	r.Stores = []branch.Store{source}
	if !config.HasBackupStore(c) {
		return r, nil
	}
	destination, err := config.BackupStore(ctx, c)
	r.Stores = append(r.Stores, destination)
	return r, err
}

// formerCluster returns the cluster in the host record. A start has already refused a host record that is unreadable,
// and a dry run must also work for a user who may not read it.
func formerCluster(h *host.Host) *branch.Former {
	r, _ := h.Membership(cmp.Or(h.ID.Name, h.Config.Name))
	if r == nil {
		return nil
	}
	return &branch.Former{Incarnation: r.Incarnation, Ancestors: r.Ancestors, Empty: r.Empty, Path: r.Path}
}

// withKeyHint adds the flag to an error about a missing key.
func withKeyHint(err error) error {
	if errors.Is(err, backup.ErrNoKey) {
		return fmt.Errorf("%w\nSpecify the private keys with --restore-key-file FILE; the file may have several", err)
	}
	return err
}

// keepCAs keeps the built-in CAs of a backup, unless that could undo revocations without the
// operator's choice.
func keepCAs(h *host.Host, built restore.Result) (bool, error) {
	const replace = "pass --restore-cas " + config.RestoreCAsNew + " to replace the CAs, after which all clients need new certificates"
	const newSecret = "give all hosts a secret from conclave cluster-secret new, and "

	if h.Config.RestoreCAs == config.RestoreCAsNew {
		if h.HasOtherSecretOf(built.Trust) {
			return false, errors.New("--cluster-secret-file is not the secret that the cluster had at the end of the backup, so it may have been withdrawn by an eviction or a rotation; " + newSecret + "start again")
		}
		return false, nil
	}
	if h.Config.RestoreCopy && h.Config.RestoreCAs == "" { // its certificates would be valid in the original
		return false, nil
	}

	if err := validity.CheckRestored(built.Trust, h.Now(), replace); err != nil {
		return false, err
	}
	if err := h.CheckSecretDecrypts(built.Trust); err != nil {
		return false, fmt.Errorf("cannot keep the built-in CAs of the backup: %w; set --cluster-secret-file to the secret that the cluster had at %s.\n"+
			"That is the end of the backup, whatever time you restore: it needs the new secret of a rotation before then, and the old secret of a later one.\n"+
			"If you have a recovery key or a host key instead, use conclave snapshot restore --keep-cas: see docs/recovery.md.\n"+
			"Only if you have none of these, or if that secret has leaked or a host was evicted after the backup, %s",
			err, built.KnownUntil(time.UTC), newSecret+replace)
	}
	if built.Unknown != "" && h.Config.RestoreCAs != config.RestoreCAsKeep {
		return false, fmt.Errorf("certificates that were revoked after %s would be valid again, because %s; pass --restore-cas %s to accept that, or %s",
			built.KnownUntil(time.UTC), built.Unknown, config.RestoreCAsKeep, replace)
	}
	return true, nil
}

// PreviewRestore builds the state of Config.RestoreFrom in a temporary directory, and describes it.
// It contacts no other host, and changes neither the data directory nor the store.
func PreviewRestore(ctx context.Context, cfg Config) (facts, warnings []string, err error) {
	h, err := host.New(cfg, zerolog.Nop())
	if err != nil {
		return nil, nil, err
	}
	if err := h.CheckSecretDates(); err != nil { // the hosts could not connect to each other
		return nil, nil, err
	}

	request, err := restoreRequest(ctx, h)
	if err != nil {
		return nil, nil, err
	}
	plan, err := restore.Choose(ctx, request)
	if err != nil {
		return nil, nil, withKeyHint(err)
	}

	dir, err := os.MkdirTemp("", "conclave-restore-")
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	built, err := plan.Build(ctx, filepath.Join(dir, "db"))
	if err != nil && built.Trust == nil {
		return nil, nil, withKeyHint(err)
	}
	if err != nil { // only the choice of CAs is missing
		built.Trust = nil
	}

	facts, warnings = describeRestore(h, built)
	return facts, warnings, err
}

// describeRestore returns what a restore logs, and its dry run prints.
func describeRestore(h *host.Host, built restore.Result) (facts, warnings []string) {
	facts, warnings = built.Describe(time.Local)
	if warning := validity.ClientWarning(built.Trust, h.Now()); built.KeptCAs && warning != "" {
		warnings = append(warnings, warning)
	}
	return facts, warnings
}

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
	return r.host.ID.Restore.ByAgreement() && r.host.Config.RestoreIncarnation == ""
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
		if c.RestoreTo != "" || c.RestoreIncarnation != "" {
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
