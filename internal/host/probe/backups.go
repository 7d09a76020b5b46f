package probe

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/host/config"
)

// destinationTimeout bounds a look at the backup directory. One that hangs does not stop a start.
const destinationTimeout = time.Second

// checkFirstBackups returns why the destination would stop any start without data. Unlike a start, it writes no file.
func checkFirstBackups(ctx context.Context, c config.Config) error {
	if c.BackupTo == "" {
		return nil
	}
	o, err := config.BackupOptions(c)
	if err == nil && backup.Directory(o.Store) != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, destinationTimeout)
		defer cancel()
		o.Store, _, err = backup.Find(c.BackupTo, "") // as a reader, for which Validate does not create it
	}
	if err == nil {
		if err = o.Validate(ctx); err != nil {
			err = fmt.Errorf("--backup-to: %w", err)
		}
	}
	if config.Unavailable(err) {
		return nil
	}
	return err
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
