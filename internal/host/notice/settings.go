package notice

import (
	"errors"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/internal/host/config"
)

// Settings returns the notes about a member's configuration. It checks files, so call it once, at the start.
func Settings(c config.Config) (notes []*Notice) {
	restoreLacksKey := c.RestoreFrom != "" && len(c.BackupEncryptTo) > 0 && c.RestoreKeyFile == ""
	for _, rule := range []struct {
		applies    bool
		code, text string
	}{
		{!c.AutoRepair, "auto-repair", "automatic repair is off, so damaged data waits for an operator (docs/damage.md)"},
		{!c.StrictReconfigCheck, "strict-reconfig-check", "--strict-reconfig-check is off, so a membership change can cost the quorum"},
		{c.AuditLog != "" && c.AuditLevel == audit.None.String(), "audit-log", "--audit-log has no effect, because --audit-level is none"},
		{
			int(c.BcryptCost) < token.MinCost || int(c.BcryptCost) > token.MaxCost,
			"bcrypt-cost", "--bcrypt-cost has no effect, because it is out of range; the default applies",
		},
		{c.ForceNewCluster, "force-new-cluster", "--force-new-cluster applies only once to a data directory: remove it"},
		{
			config.RestoreFile(c) != "", "restore-from",
			"--restore-from names a single snapshot file, so hosts that all start empty could return to that old state: " +
				"remove it, or set it to the location of the current backups",
		},
		{restoreLacksKey, "restore-key-file", "--restore-from cannot read the encrypted backups until you set --restore-key-file"},
	} {
		if rule.applies {
			notes = append(notes, Note(rule.code, "%s", rule.text))
		}
	}
	return append(notes, unreadableFiles(c)...)
}

// unreadableFiles checks the files that a member first reads when it needs them. It opens none, because a
// file may be a pipe.
func unreadableFiles(c config.Config) (notes []*Notice) {
	for _, f := range []struct{ flag, path, use string }{
		{"restore-key-file", c.RestoreKeyFile, "--restore-from"},
		{"login-key-token-file", c.LoginKeyTokenFile, "a login with --login-key-url"},
		{"login-key-ca-file", c.LoginKeyCAFile, "a login with --login-key-url"},
	} {
		if f.path == "" {
			continue
		}
		if err := unix.Access(f.path, unix.R_OK); err != nil {
			notes = append(notes, Note(f.flag, "--%s was not readable at startup (%v); %s fails without it", f.flag, err, f.use))
		}
	}
	return notes
}

// NoRecord returns the note for a host that cannot write its host record to path.
func NoRecord(path string, err error) *Notice {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = errno // without the file name, which differs between members
	}
	return Note(CodeHostRecord, "the host record cannot be written to %s (%v), so an old copy of the data directory "+
		"would not be detected. That is expected with the Helm chart and the Compose files; "+
		"elsewhere, mount or create a persistent, writable directory there",
		filepath.Dir(path), err)
}
