package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// Restoration says from which backups a member was restored.
type Restoration struct {
	// Claim is stored with the backups when the member first starts.
	Claim branch.Claim `json:"record"`
	// Agreed is the common status of the hosts with --restore-from, nil after `conclave snapshot restore`.
	Agreed *restore.Status `json:"agreed,omitempty"`
}

// ByAgreement reports whether the member was restored by --restore-from. r may be nil.
func (r *Restoration) ByAgreement() bool { return r != nil && r.Agreed != nil }

// level returns fsm.ImportOptions.Level. It is the same as in the previous release, so that hosts of both versions
// build the same state, and can restore together.
func (r *Restoration) level() uint32 {
	if r.ByAgreement() {
		return feature.OldestServed
	}
	return 0
}

// originOf returns the record of a cluster that begins with an imported state, whose revision was
// raised by bump. It returns nil if the state had no incarnation ID. cluster is its old cluster ID, or 0.
func originOf(cause branch.Cause, cluster uint64, imported fsm.Imported, bump uint64) *branch.Record {
	if imported.Predecessor == "" {
		return nil
	}
	parent := branch.ParseRecord(imported.Branch.Record)
	parent.ID = cmp.Or(imported.Branch.ID, imported.Predecessor)
	// A state that never had a key is at revision 1, but is raised from 0.
	fork := branch.Mark{Index: imported.Index, Revision: max(imported.Revision-int64(bump), 1), Time: time.Now().UTC().Truncate(time.Second)}
	return new(parent.Child(cause, cluster, fork, imported.Revision))
}

// replay creates the staged state file from backups.
func (d *Dir) replay(ctx context.Context, plan restore.Plan) (*restore.Result, error) {
	state := d.restoreSwap().staged().StatePath()
	if err := durable.MkdirAll(filepath.Dir(state), 0o700); err != nil {
		return nil, err
	}
	built, err := plan.Replay(ctx, state)
	return &built, err
}

// stageReplayed stages a member from the result of replay. access is the content of the file that old.Access identifies.
func (d *Dir) stageReplayed(cfg RestoreConfig, id Identity, built *restore.Result, old restore.OldData, access []byte) (Restored, error) {
	staged := d.restoreSwap().staged()
	staged.keepFirstUsers(staged.StatePath(), cfg.Log) // before Complete, whose removals count as the new cluster's
	if old.Access.Exists() {
		if err := durable.WriteFile(staged.restoredAccessPath(), access, 0o600); err != nil {
			return Restored{}, err
		}
	}
	if err := built.Complete(old, staged.restoredAccessPath()); err != nil {
		return Restored{}, err
	}

	cfg.Snapshot = staged.StatePath()
	cfg.Bump = built.Bump
	cfg.NewCAs = built.Trust != nil && !built.KeptCAs
	if id.Restore == nil {
		id.Restore = new(Restoration)
	}
	return d.stage(cfg, id, built)
}

// Replay begins to build a member from backups in a locked directory without one, and Stage completes it. Neither has
// an effect on the directory until CommitStaged. The caller calls AbortStaged otherwise, also after an error.
func (d *Dir) Replay(ctx context.Context, plan restore.Plan) (*restore.Result, error) {
	if err := d.AbortStaged(); err != nil {
		return nil, err
	}

	if exists(d.PKIPath()) { // AbortStaged would delete it
		return nil, fmt.Errorf("--data-dir %q is not empty: it contains pki; set it aside with `conclave reset`", d.Path)
	}
	entries, err := os.ReadDir(d.WAL)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if mayBeLog(e) && !strings.HasPrefix(e.Name(), ".") {
			return nil, fmt.Errorf("--wal-dir %q is not empty: it contains %s, and may have writes that the backups lack; set the log aside with `conclave reset`, or use another directory", d.WAL, e.Name())
		}
	}

	built, err := d.replay(ctx, plan)
	return built, durable.Explain(err, d.Path)
}

// Stage completes the result of Replay with the hosts' old data. access is the content of the file that old.Access identifies.
func (d *Dir) Stage(built *restore.Result, old restore.OldData, access []byte, id Identity, log zerolog.Logger) (Restored, error) {
	r, err := d.stageReplayed(RestoreConfig{Log: log}, id, built, old, access)
	return r, durable.Explain(err, d.Path)
}

// Hash returns the hash of a restored state as it appears in the instance ID.
func (r Restored) Hash() string { return r.Origin[:originDigits] }

// CommitStaged makes the staged member that of the directory.
func (d *Dir) CommitStaged() error { return d.restoreSwap().finish() }

// AbortStaged removes a staged member, if there is one. Unlike abortRestore, it keeps --wal-dir
// itself, which may be a mount point.
func (d *Dir) AbortStaged() error {
	if !d.restoredCAsPlaced() {
		return nil
	}
	// An interrupted restore may have had another --wal-dir, so only an unused log is removed.
	if log, err := raftstore.Inspect(d.WAL); err == nil && len(log.Troubles) == 0 && max(log.Log.LastIndex, log.Log.StartIndex) <= fsm.ImportIndex {
		if err := wal.Remove(d.WAL); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(d.PKIPath()); err != nil {
		return err
	}
	return os.RemoveAll(d.restoreSwap().stagePath())
}
