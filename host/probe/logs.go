package probe

import (
	"errors"
	"fmt"
	"time"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/health"
)

// logTimeout is how long the disk of a log may take to respond.
const logTimeout = time.Second

// checkLogs returns why the member could not write its logs. That is a warning if it would start anyway.
func checkLogs(c config.Config, user access.User) error {
	errs := []error{checkLog("audit-log", c.AuditLog, host.NeedsAuditLog(c), func() error {
		if config.Audited(c) && audit.IsFile(c.AuditLog) {
			return mostSevere(user.CheckAuditLog(c.AuditLog), host.CheckAuditLog(c), warnIfFull("audit-log", c.AuditLog))
		}
		return host.CheckAuditLog(c)
	})}

	for _, path := range access.LogFiles(c) {
		errs = append(errs, checkLog("log-outputs", path, host.NeedsLogs(c), func() error {
			return mostSevere(user.CheckLog(path), checkLogFile(path))
		}))
	}
	return mostSevere(errs...)
}

// checkLog runs the check of one output, which may hang.
func checkLog(flag, output string, needed bool, check func() error) error {
	err := outage.Run(logTimeout, output, check)
	if errors.Is(err, outage.ErrHung) {
		err = fmt.Errorf("--%s %w; check its disk", flag, err)
	}

	if err == nil || needed {
		return err
	}
	return health.LogUnwritable.From(fmt.Errorf("the member starts, but cannot write a log: %w", err))
}

func checkLogFile(path string) error {
	if err := logging.CheckWritable(path); err != nil {
		return fmt.Errorf("--log-outputs %q: %w", path, err)
	}
	return warnIfFull("log-outputs", path)
}

// warnIfFull warns about a log that can at most fill its last block, which may be enough for a start.
func warnIfFull(flag, path string) error {
	if err := logging.CheckSpace(path, logging.BlockSize); err != nil {
		return health.LogUnwritable.From(fmt.Errorf("--%s %q: %w", flag, path, err))
	}
	return nil
}

// mostSevere returns the first error that prevents a start, or else the first warning.
func mostSevere(errs ...error) error {
	var warning error
	for _, err := range errs {
		c, ok := errors.AsType[health.Condition](err)
		isWarning := ok && c.Severity == health.Warning
		if err != nil && !isWarning {
			return err
		}
		if warning == nil {
			warning = err
		}
	}
	return warning
}
