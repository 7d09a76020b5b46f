package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/member/offline"
)

// backupsTimeout bounds the time for which a destination that hangs delays a recovery.
const backupsTimeout = 20 * time.Second

// decideWithBackups adds the backups to the evidence, decides again, and completes r. The member's revision
// is known only once its log has been applied, so this cannot be part of the first decision.
func decideWithBackups(ctx context.Context, e start.Evidence, o Options, r *Result) error {
	bounded, cancel := context.WithTimeout(ctx, cmp.Or(o.backupsTimeout, backupsTimeout))
	defer cancel()
	newer, err := findNewerBackups(bounded, o.Backups, r.Recovered, e.Recovery.Log)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		r.BackupsUnchecked = err.Error()
	}

	e.Recovery.NewerBackups = newer
	step := start.Decide(e)
	if step.Action != start.Recover {
		return step.Problem
	}

	r.NewerBackups = newer
	r.Whole = step.Complete && !r.Diverged
	return nil
}

// findNewerBackups describes the backups at --backup-to with changes that the member lacks, or returns "".
func findNewerBackups(ctx context.Context, c config.Config, member offline.Recovered, log start.Position) (string, error) {
	if c.BackupTo == "" {
		return "", nil
	}
	tree, err := readBackups(ctx, c)
	if err != nil {
		return "", err
	}

	id := cmp.Or(member.Branch.ID, member.Predecessor)
	newer := tree.Newer(id, branch.Mark{Index: log.Index, Revision: member.Last})
	if newer == nil {
		return "", nil
	}

	reach := fmt.Sprintf("the member has revision %d, and the backups in %s reach %s", member.Last, config.LocalPath(c.BackupTo), newer.End)
	switch {
	case newer.ID != id:
		return fmt.Sprintf("%s, in incarnation %s, which has replaced the member's", reach, newer.ID), nil
	case newer.End.Revision <= member.Last:
		return fmt.Sprintf("%s, with log entries %d to %d, which may change users, certificates or leases", reach, log.Index+1, newer.End.Index), nil
	}
	return reach, nil
}

// readBackups lists --backup-to. A directory must exist, because a missing one may be on a disk that is not mounted.
func readBackups(ctx context.Context, c config.Config) (*branch.Tree, error) {
	if !config.HasBackupStore(c) {
		return nil, errors.New("--backup-to is a command")
	}

	return outage.Call(ctx, "--backup-to", func() (*branch.Tree, error) {
		store, err := config.BackupStore(ctx, c)
		if err != nil {
			return nil, err
		}
		if store.Directory != "" {
			if _, err := os.Stat(store.Directory); err != nil {
				return nil, fmt.Errorf("--backup-to: %w", err)
			}
		}
		return branch.Read(ctx, store)
	})
}
