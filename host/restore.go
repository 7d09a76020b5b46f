package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
	"github.com/conclave-kv/conclave/pki/validity"
)

// BackupRequest turns the restore settings into a request for backups.
func (h *Host) BackupRequest(ctx context.Context) (r restore.Request, err error) {
	c := h.Config
	r = restore.Request{Margin: restore.Margin, File: config.RestoreFile(c), KeyFile: c.RestoreKeyFile, ExactAccess: c.RestoreExactAccess, KeepCAs: h.keepCAs}
	r.Request = branch.Request{
		Selector: c.RestoreIncarnation, To: c.RestoreTo, Copy: c.RestoreCopy, Manual: h.Request.Waits(), Former: h.formerCluster(),
	}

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

// ChooseBackups is restore.Choose, but refuses other backups than those that were previewed for a restore request.
func (h *Host) ChooseBackups(ctx context.Context, r restore.Request) (restore.Plan, error) {
	var previewed datadir.RestoreRequest
	if h.Request.Waits() {
		previewed = *h.Request
	}

	if file := previewed.File.Path; file != "" {
		if _, err := os.Stat(file); err != nil {
			return restore.Plan{}, backupsChanged("the snapshot of the preview is not available (%w)", err)
		}
		r.File = file
	}

	plan, err := restore.Choose(ctx, r)
	switch {
	case err != nil:
		return plan, h.WithKeyHint(err)
	case previewed.Previewed != "" && previewed.Previewed != plan.Choice.Selector:
		return plan, backupsChanged("the preview showed incarnation %s, and now it would be %s", previewed.Previewed, plan.Choice.Selector)
	case previewed.File.Path != "" && previewed.File != plan.FileID():
		return plan, backupsChanged("%s is not the snapshot that the preview showed", previewed.File.Path)
	}
	return plan, nil
}

func backupsChanged(format string, args ...any) error {
	return fmt.Errorf(`the backups have changed since the restore was requested: %w; stop all hosts, and run "conclave restore" again on each`,
		fmt.Errorf(format, args...))
}

// WithKeyHint adds the flag to an error about a missing key.
func (h *Host) WithKeyHint(err error) error {
	switch {
	case !errors.Is(err, backup.ErrNoKey):
		return err
	case h.Request.Waits():
		return fmt.Errorf("%w\nAdd --decrypt-key-file FILE to \"conclave restore\"; the file may have several private keys", err)
	}
	return fmt.Errorf("%w\nSpecify the private keys with --restore-key-file FILE; the file may have several", err)
}

// formerCluster returns the cluster in the host record. A start has already refused a host record that is unreadable,
// and a dry run must also work for a user who may not read it.
func (h *Host) formerCluster() *branch.Former {
	r, _ := h.Membership(cmp.Or(h.ID.Name, h.Config.Name))
	if r == nil {
		return nil
	}
	return &branch.Former{Incarnation: r.Incarnation, Ancestors: r.Ancestors, Empty: r.Empty, Path: r.Path}
}

// keepCAs keeps the built-in CAs of a backup, unless that could undo revocations without the
// operator's choice.
func (h *Host) keepCAs(built restore.Result) (bool, error) {
	const replace = "pass --restore-cas " + config.RestoreCAsNew + " to replace the CAs, after which all clients need new certificates"
	const newSecret = "give all hosts a secret from conclave cluster-secret new, and "

	if h.Config.RestoreCAs == config.RestoreCAsNew {
		if h.hasOtherSecretOf(built.Trust) {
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
	if err := h.checkSecretDecrypts(built.Trust); err != nil {
		return false, secretAdvice(err, built, newSecret+replace)
	}
	if built.Unknown != "" && h.Config.RestoreCAs != config.RestoreCAsKeep {
		return false, fmt.Errorf("certificates that were revoked after %s would be valid again, because %s; pass --restore-cas %s to accept that, or %s",
			built.KnownUntil(time.UTC), built.Unknown, config.RestoreCAsKeep, replace)
	}
	return true, nil
}

// secretAdvice explains an error of checkSecretDecrypts. lastResort says how to replace the CAs.
func secretAdvice(err error, built restore.Result, lastResort string) error {
	if built.OldAccess.Exists() {
		return fmt.Errorf("cannot keep the built-in CAs: %w; set --cluster-secret-file to the secret that the cluster had at %s.\n"+
			"After an eviction or cluster-secret forget, it had none. With a recovery key or a host key, use conclave snapshot restore --keep-cas --revocations-from OLD_DATA_DIR: see docs/reference/restore.md.\n"+
			"Otherwise, %s", err, built.KnownUntil(time.UTC), lastResort)
	}

	return fmt.Errorf("cannot keep the built-in CAs of the backup: %w.\n"+
		"If the secret was rotated after the backup, and another host still has its data, copy that host's before-reset directory into this host's data directory.\n"+
		"Otherwise, set --cluster-secret-file to the secret that the cluster had at %s.\n"+
		"That is the end of the backup, whatever time you restore: it needs the new secret of a rotation before then, and the old secret of a later one.\n"+
		"If you have a recovery key or a host key instead, use conclave snapshot restore --keep-cas: see docs/recovery.md.\n"+
		"Only if you have none of these, or if that secret has leaked or a host was evicted after the backup, %s",
		err, built.KnownUntil(time.UTC), lastResort)
}

// A Restore is a state from backups, and what this host's old data knows beyond them.
type Restore struct {
	restore.Result
	Survey datadir.Survey
}

// PreviewRestore builds the state that the settings would restore, in a file at path, with only this host's old data.
// It contacts no other host, and changes neither the data directory nor the store. If only a choice of the operator is missing,
// it may return both the result and an error.
func (h *Host) PreviewRestore(ctx context.Context, path string) (*Restore, error) {
	if err := h.CheckSecretDates(); err != nil { // the hosts could not connect to each other
		return nil, err
	}

	request, err := h.BackupRequest(ctx)
	if err != nil {
		return nil, err
	}
	plan, err := h.ChooseBackups(ctx, request)
	if err != nil {
		return nil, err
	}

	built, err := plan.Replay(ctx, path)
	if err != nil {
		return nil, h.WithKeyHint(err)
	}
	survey := configuredDir(h.Config).Survey(&built, h.Now(), zerolog.Nop())

	accessFile := path + ".access"
	if err := os.WriteFile(accessFile, survey.AccessFile, 0o600); err != nil {
		return nil, err
	}
	err = built.Complete(survey.OldData, accessFile)
	if err != nil && built.Trust == nil {
		return nil, err
	}
	if err != nil {
		built.Trust = nil
	}
	return &Restore{built, survey}, err
}

// DescribeRestore returns what a restore logs, and its preview prints.
func (h *Host) DescribeRestore(r Restore) (facts, warnings []string) {
	facts, warnings = r.Describe(time.Local)
	if warning := validity.ClientWarning(r.Trust, h.Now()); r.KeptCAs && warning != "" {
		warnings = append(warnings, warning)
	}

	if r.OldAccess.Exists() {
		source := "another host"
		if r.OldAccess == r.Survey.Access {
			source = r.Survey.Source
		}
		facts = append(facts, fmt.Sprintf("The removals of access that the data in %s records, up to revision %d, stay in effect",
			source, r.OldAccess.Revision))
	}
	if len(r.RevokedLater) > 0 {
		facts = append(facts, "To undo those changes too, as after a mistake or a break-in, pass --restore-exact-access on all hosts")
	}
	return append(facts, r.Survey.Ignored...), append(warnings, r.Survey.Warnings...)
}
