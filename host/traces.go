package host

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
)

// LocalTraces returns the traces of an earlier cluster that are on this host: all but the backups.
func (h *Host) LocalTraces() start.Traces {
	traces := start.Traces{Forgotten: h.Dir.MayForm()}
	if secret, _ := h.Secret(); secret != nil { // a start and the doctor report an unusable one
		traces.SecretAge = h.Now().Sub(secret.Created())
	}
	return traces
}

// findBackupTimeout bounds FindBackup, and so the time for which a destination that hangs delays a new cluster.
const findBackupTimeout = 3 * time.Second

// FindBackup returns the name of one backup at --backup-to. It returns "" if there is none, or if that is a command.
func (h *Host) FindBackup(ctx context.Context) (string, error) {
	if !config.HasBackupStore(h.Config) {
		return "", nil
	}

	ctx, cancel := context.WithTimeout(ctx, findBackupTimeout)
	defer cancel()
	store, err := config.BackupStore(ctx, h.Config)
	if err != nil {
		return "", err
	}
	return segment.FindAny(ctx, store.Store)
}
