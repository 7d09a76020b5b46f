package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/member/offline"
)

// restoreDir is where a restore creates its files, in a data directory. One rename makes it the
// member's directory.
const restoreDir = "member.restore"

// RestoreConfig has the settings of `conclave snapshot restore`.
type RestoreConfig struct {
	Snapshot string
	// Backup, if set, takes the place of Snapshot, Bump and NewCAs.
	Backup *restore.Plan
	// DataDir must be missing or empty. WalDir is the directory for the log, if that is
	// elsewhere.
	DataDir, WalDir string
	Name            string
	// InitialCluster, Token and PeerURLs determine the IDs, as at a first start.
	InitialCluster, Token, PeerURLs string
	SkipHash                        bool
	Bump                            uint64
	// With NewCAs, the new cluster generates its own CAs instead of using those in the snapshot.
	NewCAs bool
	// RevocationsFrom is a newer snapshot, or the data directory of a stopped member. Its CAs,
	// secret, passwords and revocations replace those in Snapshot.
	RevocationsFrom string
	// CRLFile has revocation lists of the snapshot's CAs. Their entries are added.
	CRLFile  string
	Progress func(done, total int64) // may be nil
	Log      zerolog.Logger
	// Warn receives warnings for the operator. It may be nil.
	Warn func(text string)
}

// Restored describes the result of Restore.
type Restored struct {
	offline.Restored
	ClusterID, MemberID uint64
	CAs                 KeptCAs // zero with NewCAs
	// Backup is the result of RestoreConfig.Backup, or nil.
	Backup *restore.Result
}

// Restore creates the data directory of a new cluster's member from a snapshot. Unless it
// returns nil, the directory's contents stay as they were, except that the files of a deleted member are set aside.
func Restore(cfg RestoreConfig) (r Restored, err error) {
	id, err := cfg.identity()
	if err != nil {
		return r, err
	}
	if err := cfg.checkRevocationSources(); err != nil {
		return r, err
	}

	Protect(cfg.DataDir, "", func(text string) { // the restore creates --wal-dir
		if cfg.Warn != nil {
			cfg.Warn(text)
		}
	})
	if sourceDir, err := LogAhead(cfg.Snapshot); (sourceDir != nil || err != nil) && cfg.Warn != nil {
		cfg.Warn("a restore reads no log, so it may lack the last writes of this member; keep its directory, and compare with conclave snapshot diff")
	}

	dir, err := Open(cfg.DataDir, cfg.WalDir)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()

	if dir.MemberDeleted() && !dir.HasLog() {
		if _, err := dir.SetAside(); err != nil {
			return r, err
		}
	}
	if err := dir.checkEmpty(); err != nil {
		return r, err
	}

	if r, err = dir.stageSource(cfg, id); err == nil {
		err = cfg.checkDates(r.CAs.trust)
	}
	if err == nil {
		err = dir.CommitStaged()
	}
	if err != nil {
		return r, errors.Join(durable.Explain(err, cfg.DataDir), dir.abortRestore())
	}
	return r, nil
}

// identity returns the identity with the IDs that the member would get at a first start.
func (c RestoreConfig) identity() (Identity, error) {
	peers, err := bootstrap.ParseInitialCluster(c.InitialCluster)
	if err != nil {
		return Identity{}, err
	}
	advertised, err := config.ParseURLs(c.PeerURLs)
	if err != nil {
		return Identity{}, fmt.Errorf("--initial-advertise-peer-urls: %w", err)
	}

	id := Identity{Format: Format, Name: c.Name, Token: c.Token, PeerURLs: slices.Sorted(slices.Values(advertised.Strings()))}
	var ids []uint64
	for _, p := range peers {
		m := bootstrap.Member{ID: bootstrap.MemberID(p.PeerURLs, c.Token), Name: p.Name, PeerURLs: p.PeerURLs}
		if p.Name == c.Name {
			if !bootstrap.SpelledAlike(p.PeerURLs, id.PeerURLs) {
				return id, fmt.Errorf("--initial-cluster has %s=%s, but --initial-advertise-peer-urls is %s; they must match", p.Name, strings.Join(p.PeerURLs, ","), strings.Join(id.PeerURLs, ","))
			}
			id.MemberID = m.ID
			id.PeerURLs = p.PeerURLs
		}
		id.Members = append(id.Members, m)
		ids = append(ids, m.ID)
	}
	if id.MemberID == 0 {
		return id, fmt.Errorf("--name %q is not in --initial-cluster %q; specify the name that this member has there", c.Name, c.InitialCluster)
	}

	slices.SortFunc(id.Members, func(a, b bootstrap.Member) int { return cmp.Compare(a.ID, b.ID) })
	id.ClusterID = bootstrap.ClusterID(ids)
	return id, nil
}

// checkEmpty refuses a directory that has any files except those that a killed restore, a takeover or a reset has left.
func (d *Dir) checkEmpty() error {
	entries, err := os.ReadDir(d.Path)
	if err != nil {
		return fmt.Errorf("--data-dir %q: %w", d.Path, err)
	}

	wasReset := lastReset(d.Path) > 0 && !d.ResetPending()
	for _, e := range entries {
		switch name := e.Name(); {
		case name == restoreDir, name == ".lock", name == "lost+found", name == formationFile, name == durable.CopyPath(formationFile):
		case filepath.Join(d.Path, name) == d.PKIPath() && d.restoredCAsPlaced():
		case name == memberDir+etcdSuffix, name == permissionFile:
		case wasReset && !slices.Contains(memberEntries, name):
		default:
			return fmt.Errorf("--data-dir %q is not empty: it contains %s; specify a directory that is empty or does not exist", d.Path, e.Name())
		}
	}

	logWasReset := lastReset(d.WAL) > 0 && !d.HasLog()
	if _, err := os.Lstat(d.walFlag); d.walFlag != "" && !logWasReset && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("--wal-dir %q already exists; specify a directory that does not", d.walFlag)
	}
	return d.abortRestore()
}

// stageSource stages a member from the snapshot or the backups in cfg. Each host does that alone, so the state must not
// depend on its old data.
func (d *Dir) stageSource(cfg RestoreConfig, id Identity) (Restored, error) {
	if cfg.Backup == nil {
		return d.stage(cfg, id, nil)
	}

	built, err := d.replay(context.Background(), *cfg.Backup)
	if err != nil {
		return Restored{}, err
	}
	return d.stageReplayed(cfg, id, built, restore.OldData{}, nil)
}

// stage creates all files in a staging directory. built describes cfg.Snapshot if that came from backups.
func (d *Dir) stage(cfg RestoreConfig, id Identity, built *restore.Result) (r Restored, err error) {
	r.ClusterID = id.ClusterID
	r.MemberID = id.MemberID
	r.Backup = built

	var prepare func(string) error
	if !cfg.NewCAs {
		prepare = func(state string) (err error) {
			r.CAs, err = d.keepCAs(cfg, id, state)
			return err
		}
	}

	s := d.restoreSwap()
	r.Restored, err = stageSnapshot(s, id, offline.RestoreOptions{
		Snapshot: cfg.Snapshot, Members: id.Configuration(), Level: id.Restore.level(),
		SkipHash: cfg.SkipHash, Bump: cfg.Bump, NewCAs: cfg.NewCAs, Prepare: prepare, Progress: cfg.Progress, Logger: cfg.Log,
	}, func(found offline.Restored, id *Identity) string {
		id.Origin = originOf(branch.Restore, 0, found, cfg.Bump)
		if id.Restore != nil {
			id.Origin = new(branch.Record)
			id.Restore.Claim, *id.Origin = r.Backup.Origin(found.Revision, time.Now())
		}
		return ""
	})
	if err != nil {
		return r, err
	}

	if built == nil { // otherwise stageReplayed has done it
		s.staged().keepFirstUsers(s.staged().StatePath(), cfg.Log)
	}
	return r, d.chownToOwner(s.stagePath(), s.externalWAL())
}

// stageSnapshot stages a member from a snapshot. completeIdentity may modify its identity, and returns a suffix for
// the origin in its instance ID.
func stageSnapshot(s swap, id Identity, o offline.RestoreOptions, completeIdentity func(offline.Restored, *Identity) string) (restored offline.Restored, err error) {
	staged := s.staged()
	for _, dir := range []string{filepath.Dir(staged.StatePath()), staged.WAL} {
		if err := durable.MkdirAll(dir, 0o700); err != nil {
			return restored, err
		}
	}

	o.State = staged.StatePath()
	o.Log = staged.WAL
	if restored, err = offline.Restore(o); err != nil {
		return restored, err
	}

	suffix := completeIdentity(restored, &id)
	id.Instance = NewInstance() + OriginMark + restored.Origin[:originDigits] + suffix
	id.Predecessor = restored.Predecessor
	id.Unaudited = restored.Predecessor == "" // etcd's data, whose changes are in no audit log
	id.NewLog = true
	id.WALDir = s.dir.ExternalLog()
	return restored, staged.Save(id)
}

func (d *Dir) restoreSwap() swap { return swap{dir: d, stage: restoreDir, member: restoreDir} }

// abortRestore removes the files of a restore, which is never resumed. Call it only if --wal-dir
// did not exist before, or was reset.
func (d *Dir) abortRestore() error {
	if lastReset(d.WAL) > 0 { // the log that was set aside must stay
		return d.AbortStaged()
	}
	if d.restoredCAsPlaced() {
		if err := os.RemoveAll(d.PKIPath()); err != nil {
			return err
		}
	}
	return d.restoreSwap().abort()
}
