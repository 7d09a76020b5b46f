package host

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/host/config"
)

// NeedsLogs reports whether a start refuses logs that cannot be opened. A member that has run before starts
// without them, because it would also have kept running.
func NeedsLogs(c config.Config) bool {
	id, _, err := configuredDir(c).Load()
	return err != nil || !id.Started
}

// NeedsAuditLog is NeedsLogs for the audit log.
func NeedsAuditLog(c config.Config) bool { return c.AuditFailClosed || NeedsLogs(c) }

// CheckAuditLog returns why the audit log could not be opened. It changes nothing.
func CheckAuditLog(c config.Config) error {
	if !config.Audited(c) {
		return nil
	}
	if err := audit.Check(c.AuditLog); err != nil {
		return fmt.Errorf("--audit-log %q: %w", c.AuditLog, err)
	}
	return nil
}

// checkAuditDirectory returns an error if the start needs the directory of the audit log, and it is missing.
func checkAuditDirectory(c config.Config) error {
	if !audit.IsFile(c.AuditLog) || !NeedsAuditLog(c) {
		return nil
	}
	if _, err := os.Stat(filepath.Dir(c.AuditLog)); err != nil {
		return fmt.Errorf("--audit-log %q: %w; create the directory, and make it writable for this process", c.AuditLog, err)
	}
	return nil
}
