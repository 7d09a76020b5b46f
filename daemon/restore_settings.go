package daemon

import (
	"fmt"

	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

// emptyStatus returns the first status of a host that restores, with the settings that all hosts must share.
func (r *restorer) emptyStatus() *restore.Status {
	c := r.host.Config
	_, relative := timeline.Ago(c.RestoreTo)
	settings := fmt.Sprintf("cluster ID %x, --restore-incarnation %q, --restore-cas %q and --restore-to %q", r.host.ID.ClusterID, c.RestoreIncarnation, c.RestoreCAs, c.RestoreTo)
	if c.RestoreCopy {
		settings += ", with --restore-copy"
	}
	if c.RestoreMajority {
		settings += ", with --restore-majority"
	}
	if c.RestoreExactAccess {
		settings += ", with --restore-exact-access"
	}
	return &restore.Status{Host: c.Name, Phase: restore.Empty, Settings: settings, Relative: relative}
}
