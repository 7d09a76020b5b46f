package probe

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/health"
)

// destinationTimeout bounds a look at the backup directory. One that hangs does not stop a start.
const destinationTimeout = time.Second

// checkFirstBackups returns why the destination would stop any start without data. Unlike a start, it writes no file.
func checkFirstBackups(ctx context.Context, c config.Config) error {
	if c.BackupTo == "" {
		return nil
	}
	if err := validateDestination(ctx, c); !config.Unavailable(err) {
		return err
	}
	return nil
}

// validateDestination validates --backup-to as a reader, for which Validate creates no directory.
func validateDestination(ctx context.Context, c config.Config) error {
	o, err := config.BackupOptions(c)
	if err != nil {
		return err
	}

	if backup.Directory(o.Store) != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, destinationTimeout)
		defer cancel()
		if o.Store, _, err = backup.Find(c.BackupTo, ""); err != nil {
			return err
		}
	}

	if err := o.Validate(ctx); err != nil {
		return fmt.Errorf("--backup-to: %w", err)
	}
	return nil
}

// checkFounderBackups returns what else in the backup settings would stop a founding member.
func checkFounderBackups(ctx context.Context, c config.Config) error {
	if c.BackupTo == "" {
		return nil
	}
	o, err := config.BackupOptions(c)
	if err != nil {
		return err
	}
	dir := backup.Directory(o.Store)
	if dir == "" || !o.Own {
		return nil
	}

	_, err = outage.Within(ctx, destinationTimeout, dir, func() (struct{}, error) { return struct{}{}, spaceAt("backup-to", dir).Err })
	if err != nil && !errors.Is(err, outage.ErrHung) {
		return fmt.Errorf("--backup-to: cannot write to %s: %w; specify a directory that this user can write to", dir, err)
	}
	return nil
}

// checkBackupsResume warns if a member with data would start, but could not take backups.
func checkBackupsResume(ctx context.Context, h *host.Host, user access.User) error {
	if h.Config.BackupTo == "" || h.Fresh {
		return nil
	}

	o, err := config.LoadBackupOptions(ctx, h.Config, destinationTimeout)
	if err != nil && !config.BackupOutage(err) {
		return nil // the check of the settings reports it
	}
	if dir := backup.Directory(o.Store); err == nil && dir != "" {
		err = outage.Run(destinationTimeout, dir, func() error { return checkBackupDir(dir, o.Own, user) })
	}

	if err == nil {
		return nil
	}
	return health.BackupsUnusable.From(fmt.Errorf("the member starts, but cannot write backups: %w", err))
}

// checkBackupDir accepts a missing directory if it is the member's own, because the member creates that.
func checkBackupDir(dir string, own bool, user access.User) error {
	if _, err := os.Stat(dir); err != nil && !own {
		return fmt.Errorf("--backup-to: %w; check that the share is mounted", err)
	}
	if err := user.CheckBackupDir(dir); err != nil {
		return err
	}

	space := spaceAt("backup-to", dir)
	if space.Err == nil && space.Free == 0 {
		space.Err = syscall.ENOSPC
	}
	if space.Err != nil {
		return fmt.Errorf("--backup-to %s: %w", dir, durable.Explain(space.Err, dir))
	}
	return nil
}
