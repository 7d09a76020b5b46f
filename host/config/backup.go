package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/base/outage"
)

// Defaults of --backup-every and --backup-keep.
const (
	DefaultBackupEvery = time.Hour
	DefaultBackupKeep  = backup.DefaultKeep
)

// The default and the minimum of --backup-max-loss.
const (
	defaultMaxLoss = 5 * time.Second
	minMaxLoss     = time.Second
)

// BackupMaxLoss returns how long a change may take to reach the backups with --backup-continuous.
func BackupMaxLoss(c Config) time.Duration { return cmp.Or(c.BackupMaxLoss, defaultMaxLoss) }

func (c Config) validateBackup() error {
	switch {
	case c.BackupMaxLoss != 0 && !c.BackupContinuous:
		return errors.New("--backup-max-loss requires --backup-continuous")
	case BackupMaxLoss(c) < minMaxLoss:
		return fmt.Errorf("--backup-max-loss %v is too short; use %v or more", c.BackupMaxLoss, minMaxLoss)
	case c.BackupContinuous && backup.Command(c.BackupTo) != "":
		return errors.New("--backup-continuous cannot be used when --backup-to is a command: use a directory or s3://BUCKET/PREFIX")
	}

	if c.BackupTo != "" {
		return c.validateDestination()
	}

	for _, f := range []flagUse{
		{"every", c.BackupEvery != 0}, {"keep", c.BackupKeep != ""}, {"encrypt-to", len(c.BackupEncryptTo) > 0}, {"credentials-file", c.BackupCredentialsFile != "" && c.RestoreFrom == ""},
		{"credentials-source", c.BackupCredentialsSource != "" && c.RestoreFrom == ""}, {"proxy", c.BackupProxy != "" && c.RestoreFrom == ""}, {"continuous", c.BackupContinuous},
	} {
		if f.set {
			return fmt.Errorf("--backup-%s requires --backup-to: set it to the backup destination", f.name)
		}
	}
	return nil
}

// validateDestination accepts the failures despite which a member serves. It takes no backups until they clear.
func (c Config) validateDestination() error {
	if !c.hasMember() {
		_, err := BackupOptions(c)
		if Unavailable(err) && c.mayJoin() {
			return nil
		}
		return err
	}

	ctx := context.Background()
	o, err := LoadBackupOptions(ctx, c, BackupStartTimeout)
	if err == nil && backup.Command(c.BackupTo) != "" {
		if err = o.Validate(ctx); err != nil {
			err = fmt.Errorf("--backup-to: %w", err)
		}
	}
	if BackupOutage(err) {
		return nil
	}
	return err
}

// BackupOutage reports whether a member with data starts despite an error of BackupOptions.
func BackupOutage(err error) bool { return outage.Is(err) || Unavailable(err) }

// Unavailable reports whether an error is about a file or directory that may come back, such as one on a disk that
// is not mounted. A relative path does not count, because it may be a mistyped key.
func Unavailable(err error) bool {
	if file, ok := errors.AsType[*fs.PathError](err); ok && !filepath.IsAbs(file.Path) {
		return false
	}
	inaccessible := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
	return inaccessible || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO)
}

// mayJoin reports whether the settings are meant to let a host without data join a running cluster.
func (c Config) mayJoin() bool {
	byState := c.InitialClusterState == ClusterStateExisting || c.InitialClusterState == ClusterStateAuto
	return byState || c.Autopilot || c.JoinTokenFile != ""
}

func (c Config) hasMember() bool {
	_, err := os.Stat(filepath.Join(c.WithDefaults().DataDir, "member", "identity.json"))
	return err == nil
}

// How long the credentials, and then the public keys, may take to load.
const (
	// BackupStartTimeout applies where a member that can serve without them is starting.
	BackupStartTimeout = 3 * time.Second
	// BackupLoadTimeout applies otherwise. The writer of a pipe may ask for a passphrase.
	BackupLoadTimeout = 5 * time.Minute
)

// BackupOptions checks the settings for backups. It does not contact the destination.
func BackupOptions(c Config) (backup.Options, error) {
	return LoadBackupOptions(context.Background(), c, BackupLoadTimeout)
}

// LoadBackupOptions is BackupOptions with a timeout for its files. It reports a malformed setting before an outage.
func LoadBackupOptions(ctx context.Context, c Config, timeout time.Duration) (o backup.Options, err error) {
	o.Every = cmp.Or(c.BackupEvery, DefaultBackupEvery)
	if o.Every < backup.MinEvery {
		return o, fmt.Errorf("--backup-every %v is too short; use %v or more, such as 1h", c.BackupEvery, backup.MinEvery)
	}

	var storeErr error
	o.Store, o.Own, storeErr = c.openDestination(ctx, timeout)
	if storeErr != nil && !BackupOutage(storeErr) {
		return o, storeErr
	}

	if o.Keep, err = backup.ParseKeep(cmp.Or(c.BackupKeep, DefaultBackupKeep)); err != nil {
		return o, fmt.Errorf("--backup-keep %q: %w", c.BackupKeep, err)
	}
	if c.BackupKeep != "" && backup.Command(c.BackupTo) != "" {
		return o, errors.New("--backup-keep cannot be used when --backup-to is a command: remove the flag, and delete old backups in the command")
	}

	o.To, err = outage.Within(ctx, timeout, "a file of public keys", func() ([]backup.Recipient, error) { return backup.ParseRecipients(c.BackupEncryptTo) })
	if storeErr != nil && BackupOutage(err) {
		return o, storeErr
	} else if err != nil {
		return o, fmt.Errorf("--backup-encrypt-to: %w", err)
	}
	return o, cmp.Or(c.checkBackupDir(backup.Directory(o.Store)), storeErr)
}

// openDestination reads the files that give access to --backup-to.
func (c Config) openDestination(ctx context.Context, timeout time.Duration) (s backup.Store, own bool, err error) {
	o, err := outage.Within(ctx, timeout, "a file with its credentials or CAs", func() (o backup.Options, err error) {
		o.Store, o.Own, err = c.storeAccess().OpenStore(c.BackupTo)
		return o, err
	})
	if err != nil {
		return nil, false, fmt.Errorf("--backup-to: %w", err)
	}
	return o.Store, o.Own, nil
}

// checkBackupDir refuses a directory that would be lost together with the data.
func (c Config) checkBackupDir(dir string) error {
	dataDir, err := filepath.Abs(c.WithDefaults().DataDir)
	if err != nil || dir == "" {
		return err
	}
	if rel, err := filepath.Rel(dataDir, dir); err == nil && rel != ".." && !strings.HasPrefix(rel, "../") {
		return fmt.Errorf("--backup-to %s is inside --data-dir %s and would be lost with it: choose another directory, preferably on another disk", dir, dataDir)
	}
	return nil
}
