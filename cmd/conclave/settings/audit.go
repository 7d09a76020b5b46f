package settings

import (
	"time"

	"github.com/conclave-kv/conclave/daemon"
)

// auditFlags are conclave's own.
func auditFlags() []Flag {
	return []Flag{
		textFlag("audit-log", "audit log destination for client requests: a file, - (stdout) or syslog", func(c *daemon.Config) *string { return &c.AuditLog }).withDefaultText("disabled"),
		textFlag("audit-level", "requests to record: none, denied, writes or all", func(c *daemon.Config) *string { return &c.AuditLevel }),
		boolFlag("audit-fail-closed", "reject requests that cannot be recorded", func(c *daemon.Config) *bool { return &c.AuditFailClosed }),
		textFlag("audit-rotation-config-json", "audit log rotation and retention settings, as JSON", func(c *daemon.Config) *string { return &c.AuditLogRotation }),
		durationFlag("audit-anchor-interval", "interval between anchoring the audit log in the cluster", func(c *daemon.Config) *time.Duration { return &c.AuditAnchorInterval }),
	}
}
