package config

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/base/logging"
)

// minAnchorInterval limits the number of anchors, since each is an entry of the log.
const minAnchorInterval = 100 * time.Millisecond

// Audited reports whether there is an audit log.
func Audited(c Config) bool { return c.AuditLog != "" && c.AuditLevel != audit.None.String() }

// AuditRotation returns how to rotate the audit log's file.
func AuditRotation(c Config) (*logging.Rotation, error) {
	return logging.ParseRotationOf("--audit-rotation-config-json", c.AuditLogRotation)
}

func (c Config) validateAudit() error {
	if _, err := audit.ParseLevel(c.AuditLevel); err != nil {
		return err
	}
	if _, err := AuditRotation(c); err != nil {
		return err
	}

	switch {
	case c.AuditAnchorInterval < minAnchorInterval:
		return fmt.Errorf("--audit-anchor-interval %v is too short; use %v or more", c.AuditAnchorInterval, minAnchorInterval)
	case c.AuditLog == "":
		if c.AuditFailClosed {
			return errors.New("--audit-fail-closed requires --audit-log: set it to a file, -, or syslog")
		}
		return nil
	case c.AuditLog == audit.Stdout && slices.Contains(c.LogOutputs, "stdout"):
		return fmt.Errorf("--audit-log %s and --log-outputs stdout would interleave their output: send one of them elsewhere", c.AuditLog)
	case slices.Contains(c.LogOutputs, c.AuditLog) && audit.IsFile(c.AuditLog):
		return fmt.Errorf("--audit-log %q is also in --log-outputs: use separate files", c.AuditLog)
	}
	return nil
}
