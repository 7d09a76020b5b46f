package notice

import (
	"context"
	"errors"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/host/config"
)

// Settings returns the notes about a member's configuration. It checks files, so call it once, at the start.
func Settings(c config.Config) (notes []*Notice) {
	restoreLacksKey := c.RestoreFrom != "" && len(c.BackupEncryptTo) > 0 && c.RestoreKeyFile == ""
	for _, rule := range []struct {
		applies bool
		kind    health.Kind
	}{
		{!c.AutoRepair, health.AutoRepairOff},
		{!c.StrictReconfigCheck, health.ReconfigCheckOff},
		{c.AuditLog != "" && c.AuditLevel == audit.None.String(), health.AuditLogUnused},
		{int(c.BcryptCost) < token.MinCost || int(c.BcryptCost) > token.MaxCost, health.BcryptCostIgnored},
		{c.ForceNewCluster, health.ForceNewClusterLeft},
		{restoresFromFile(c), health.RestoreFromFile},
		{restoreLacksKey, health.RestoreKeyMissing},
	} {
		if rule.applies {
			notes = append(notes, rule.kind.New(nil).Notice())
		}
	}

	return append(notes, unreadableFiles(c)...)
}

// fileTimeout bounds how long a file on a hanging mount delays the start for the sake of a note.
const fileTimeout = time.Second

func restoresFromFile(c config.Config) bool {
	file, err := outage.Within(context.Background(), fileTimeout, "--restore-from", func() (string, error) { return config.RestoreFile(c), nil })
	return err == nil && file != ""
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
		_, err := outage.Within(context.Background(), fileTimeout, f.path, func() (struct{}, error) { return struct{}{}, unix.Access(f.path, unix.R_OK) })
		if err != nil {
			unreadable := health.FileUnreadable.New(health.Args{"flag": f.flag, "error": err, "use": f.use})
			notes = append(notes, withCode(problem.Code(f.flag), unreadable))
		}
	}
	return notes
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
