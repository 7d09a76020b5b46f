package notice

import (
	"context"
	"errors"
	"path/filepath"
	"syscall"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/health"
)

// Settings returns the notes about a member's configuration. It checks files, so call it once, at the start.
// joined says that this start has joined a running cluster.
func Settings(c config.Config, joined bool) (notes []*Notice) {
	restoreLacksKey := c.RestoreFrom != "" && len(c.BackupEncryptTo) > 0 && c.RestoreKeyFile == ""
	for _, rule := range []struct {
		applies bool
		kind    health.Kind
	}{
		{!c.AutoRepair, health.AutoRepairOff},
		{!c.StrictReconfigCheck, health.ReconfigCheckOff},
		{c.AuditLog != "" && c.AuditLevel == audit.None.String(), health.AuditLogUnused},
		{int(c.BcryptCost) < token.MinCost || int(c.BcryptCost) > token.MaxCost, health.BcryptCostIgnored},
		{config.EmptySettingsOf(c).BackupTo, health.BackupToEmpty},
		{c.ForceNewCluster, health.ForceNewClusterLeft},
		{restoresFromFile(c), health.RestoreFromFile},
		{c.RestoreFrom != "" && joined, health.RestoreFromUnused},
		{restoreLacksKey, health.RestoreKeyMissing},
	} {
		if rule.applies {
			notes = append(notes, rule.kind.New(nil).Notice())
		}
	}

	return notes
}

func restoresFromFile(c config.Config) bool {
	file, err := outage.Within(context.Background(), fileTimeout, "--restore-from", func() (string, error) { return config.RestoreFile(c), nil })
	return err == nil && file != ""
}

// NoRecord returns the note for a host that cannot write its host record to path. mayFormAgain is set if the host
// would form a new cluster after losing its data.
func NoRecord(path string, err error, mayFormAgain bool) *Notice {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = errno // without the file name, which differs between members
	}

	args := health.Args{"directory": filepath.Dir(path), "error": err, "state": ""}
	if mayFormAgain {
		args["state"] = "auto"
	}
	return health.HostRecordUnwritable.New(args).Notice()
}
