package join

import (
	"context"
	"time"
)

// backupsPoll is the pause between two looks at --backup-to.
const backupsPoll = 10 * time.Second

// gatherTraces updates the traces of an earlier cluster, if they matter. A founder keeps those with which it has begun:
// its secret grows old while it waits for the others, and they may take the first backup.
func (c *Candidate) gatherTraces(ctx context.Context) {
	e := &c.evidence
	if c.founding || !e.NeedsTraces() {
		return
	}

	backup := e.Traces.Backup
	e.Traces = c.h.LocalTraces()
	e.Traces.Backup = backup
	if e.Traces.Forgotten || time.Since(c.backupsListed) < backupsPoll {
		return
	}

	backup, err := c.h.FindBackup(ctx)
	switch {
	case err == nil: // an outage does not erase what was found
		e.Traces.Backup = backup
	case c.backupsListed.IsZero() && ctx.Err() == nil:
		c.h.Log.Warn().Err(err).Msg("cannot check --backup-to for backups of an earlier cluster; continuing without that check")
	}
	c.backupsListed = time.Now()
}
