package config

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
)

// The values of Config.RestoreCAs.
const (
	RestoreCAsKeep = "keep"
	RestoreCAsNew  = "new"
)

// validateRestore opens no file and does not parse the time. The flags may stay in the configuration
// of a running member, whose start must not depend on them.
func (c Config) validateRestore() error {
	for _, f := range []flagUse{
		{"to", c.RestoreTo != ""}, {"incarnation", c.RestoreIncarnation != ""}, {"key-file", c.RestoreKeyFile != ""}, {"cas", c.RestoreCAs != ""}, {"dry-run", c.RestoreDryRun},
		{"copy", c.RestoreCopy}, {"exact-access", c.RestoreExactAccess}, {"majority", c.RestoreMajority},
	} {
		if f.set && c.RestoreFrom == "" {
			return fmt.Errorf("--restore-%s requires --restore-from: set it to the location of the backups", f.name)
		}
	}

	switch {
	case strings.Contains(strings.ToUpper(c.RestoreKeyFile), "AGE-SECRET-KEY-"):
		return errors.New("--restore-key-file takes the path of the key file, and not the private key itself")
	case c.RestoreMajority && c.RestoreIncarnation == "": // the ID keeps a leftover flag from applying to the next restore
		return errors.New("--restore-majority requires --restore-incarnation: set it to the ID that a dry run without both flags shows")
	case backup.Command(c.RestoreFrom) != "":
		return errors.New("--restore-from cannot read from a command: use a snapshot file, a directory or s3://BUCKET/PREFIX")
	case !slices.Contains([]string{"", RestoreCAsKeep, RestoreCAsNew}, c.RestoreCAs):
		return fmt.Errorf("--restore-cas %q: use %s or %s", c.RestoreCAs, RestoreCAsKeep, RestoreCAsNew)
	}
	return branch.CheckSelector(c.RestoreIncarnation)
}

func (c Config) storeAccess() backup.Access {
	return backup.Access{CredentialsSource: c.BackupCredentialsSource, CredentialsFile: c.BackupCredentialsFile, Proxy: c.BackupProxy}
}

// HasBackupStore reports whether --backup-to is a directory or a bucket.
func HasBackupStore(c Config) bool { return c.BackupTo != "" && backup.Command(c.BackupTo) == "" }

// BackupStore returns the objects of --backup-to, without contacting the store. It requires HasBackupStore.
func BackupStore(ctx context.Context, c Config) (branch.Store, error) {
	opened, own, err := c.openDestination(ctx, BackupLoadTimeout)
	if err != nil {
		return branch.Store{}, err
	}
	s, err := branch.StoreOf(opened, c.BackupTo)
	s.Own = own
	return s, err
}

// LocalPath returns the path of a backup location that is a file URL, and any other location as it is.
func LocalPath(location string) string {
	if u, err := url.Parse(location); err == nil && u.Scheme == "file" {
		return u.Path
	}
	return location
}

// AbsoluteLocation returns a backup location that does not depend on the working directory.
func AbsoluteLocation(location string) string {
	if location == "" || strings.Contains(location, "://") || backup.Command(location) != "" {
		return location
	}
	absolute, _ := filepath.Abs(location) // it fails only without a working directory
	return absolute
}

// RestoreFile returns the path of --restore-from if that is a single file, and otherwise "".
func RestoreFile(c Config) string {
	path := LocalPath(c.RestoreFrom)
	info, err := os.Stat(path)
	// A missing path counts as a file if it is named like a snapshot: *.db or *.db.age.
	missingFile := err != nil && !strings.Contains(path, "://") && filepath.Ext(strings.TrimSuffix(path, ".age")) == ".db"
	existingFile := err == nil && !info.IsDir()
	if missingFile || existingFile {
		return path
	}
	return ""
}

// RestoreSource returns the objects of --restore-from, without contacting the store. For a single file, they are
// those of its directory.
func RestoreSource(c Config) (s branch.Store, err error) {
	location := c.RestoreFrom
	if file := RestoreFile(c); file != "" {
		location = filepath.Dir(file)
	}

	store, name, err := c.storeAccess().Find(location)
	if err == nil && name != (backup.Name{}) {
		err = errors.New("specify the location of the backups without a file name, and choose a time with --restore-to")
	}
	if err == nil {
		s, err = branch.StoreOf(store, location)
	}
	if err != nil {
		return s, fmt.Errorf("--restore-from: %w", err)
	}
	return s, nil
}
