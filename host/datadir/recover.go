package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/member/offline"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// recoverDir is where `conclave recover` stages the new member, in a data directory.
	recoverDir = "recover.part"
	// keptPrefix begins the name of the directory that keeps the old member. It is a complete
	// data directory. The old cluster's ID follows the prefix.
	keptPrefix = "before-recover-"
)

// IsKept reports whether path has the name of a directory that a recovery has kept.
func IsKept(path string) bool { return strings.HasPrefix(filepath.Base(path), keptPrefix) }

// recoverBump is by how much the revision is raised. Clients may have seen revisions that are
// lost. A new revision must not be mistaken for one of them.
const recoverBump = 1_000_000_000

// recoverySwap returns the swap of a recovery that keeps the old member in the directory kept.
func (d *Dir) recoverySwap(kept string) swap {
	old := At(filepath.Join(d.Path, kept), "")
	return swap{
		dir: d, stage: recoverDir, member: filepath.Join(recoverDir, memberDir), walSuffix: ".recover",
		oldMember: old.memberPath(), oldWAL: d.walFlag + "." + kept, oldPKI: old.PKIPath(),
	}
}

// CheckRecoverable refuses directories that cannot be renamed.
func (d *Dir) CheckRecoverable() error { return cmp.Or(d.checkLogMovable(), d.checkMovable()) }

func (d *Dir) checkLogMovable() error {
	if d.walFlag != "" && isMountPoint(d.WAL) {
		return fmt.Errorf("--wal-dir %q is a mount point and cannot be renamed: move its contents into a subdirectory, and use that as --wal-dir here and for the member", d.WAL)
	}
	return nil
}

// checkMovable refuses a member directory that cannot be set aside as a whole. A mount would move with it, and
// the next boot would mount the old files over the new ones.
func (d *Dir) checkMovable() error {
	for _, path := range []string{d.memberPath(), filepath.Dir(d.StatePath()), d.memberPath("wal")} {
		if isMountPoint(path) {
			return fmt.Errorf("--data-dir %q cannot be converted, because %s is a mount point, or a link to another file system. The directory is unchanged: replace that path "+
				"by an ordinary directory with the same files. To keep the log on its own disk, use a subdirectory of that disk as --wal-dir", d.Path, path)
		}
	}
	if inside, err := filepath.Rel(d.memberPath(), d.WAL); err == nil && d.walFlag != "" && filepath.IsLocal(inside) {
		return fmt.Errorf("--data-dir %q cannot be converted, because --wal-dir is inside %s: move the log to %s, and remove the flag", d.Path, d.memberPath(), d.memberPath("wal"))
	}
	return nil
}

func isMountPoint(path string) bool {
	mounts, _ := os.ReadFile("/proc/self/mounts") // for a bind mount within one file system; only Linux has it
	absolute, _ := filepath.Abs(path)             // it fails only without a working directory
	// The mount table separates its fields with spaces, and escapes a space in a path as \040.
	if resolved, err := filepath.EvalSymlinks(absolute); err == nil && strings.Contains(string(mounts), " "+strings.ReplaceAll(resolved, " ", `\040`)+" ") {
		return true
	}

	// Otherwise, a mount point is on a different device than its parent.
	var dir, parent syscall.Stat_t
	return syscall.Stat(path, &dir) == nil && syscall.Stat(filepath.Join(path, ".."), &parent) == nil && dir.Dev != parent.Dev
}

// unusedKeptName returns a name for the directory that keeps the old member. The first choice is
// taken if an operator went back to the old cluster and recovers again.
func (d *Dir) unusedKeptName(cluster uint64) string {
	name := keptPrefix + hex(cluster)
	for n := 2; ; n++ {
		if s := d.recoverySwap(name); !exists(s.oldMember) && (d.walFlag == "" || !exists(s.oldWAL)) {
			return name
		}
		name = fmt.Sprintf("%s%x-%d", keptPrefix, cluster, n)
	}
}

// Successor returns the identity that a survivor gets. It is the only member, with new IDs, and
// counts as started, since there is no other member to agree with.
func (d *Dir) Successor(id Identity, forced bool) Identity {
	now := time.Now().UTC().Format(time.RFC3339Nano)
	next := Identity{
		Format: max(Format, id.Format), Instance: NewInstance(), Name: id.Name, Token: "recovered-" + NewInstance(),
		PeerURLs: id.PeerURLs, ClientURLs: id.ClientURLs, Started: true, Forced: id.Forced,
		WALDir: d.ExternalLog(), Ancestors: id.Cluster().Lineage(), Discovery: id.Discovery,
		BuiltInCA: id.BuiltInCA, OldPeersClosed: id.OldPeersClosed, PeerFlag: id.PeerFlag,
		Recovered: &Succession{Member: id.MemberID, At: now, Kept: d.unusedKeptName(id.ClusterID)},
	}

	if id.Recovered != nil {
		next.Recovered.Clusters = append(next.Recovered.Clusters, id.Recovered.Clusters...)
	}
	next.Recovered.Clusters = append(next.Recovered.Clusters, id.ClusterID)
	if forced {
		next.Forced = now
	}

	next.MemberID = bootstrap.MemberID(next.PeerURLs, next.Token)
	next.ClusterID = bootstrap.ClusterID([]uint64{next.MemberID})
	next.Members = []bootstrap.Member{{ID: next.MemberID, Name: next.Name, PeerURLs: next.PeerURLs}}
	return next
}

// Recover replaces the member with next, its Successor. It calls confirm once the new files are
// staged; if that fails, nothing is changed. With newCAs, the member creates CAs at its start. progress may be nil.
func (d *Dir) Recover(next Identity, newCAs bool, progress func(done, total int64), confirm func(offline.Recovered) error, log zerolog.Logger) error {
	s := d.recoverySwap(next.Recovered.Kept)
	recovered, err := d.stageRecovery(s, next, newCAs, progress, log)
	if err == nil {
		d.step("staged")
		err = confirm(recovered)
	}
	if err != nil {
		return errors.Join(err, s.abort())
	}
	d.step("confirmed")

	kept := filepath.Dir(s.oldMember)
	if err := durable.MkdirAll(kept, 0o700); err != nil {
		return err
	}
	if err := d.chownToOwner(kept); err != nil {
		return err
	}
	return s.commit()
}

// stageRecovery creates the new member's files beside the old ones.
func (d *Dir) stageRecovery(s swap, id Identity, newCAs bool, progress func(done, total int64), log zerolog.Logger) (recovered offline.Recovered, err error) {
	if err := s.abort(); err != nil {
		return recovered, err
	}
	staged := s.staged()
	if err := durable.MkdirAll(staged.memberPath("snap"), 0o700); err != nil {
		return recovered, err
	}

	recovered, err = offline.Recover(offline.RecoverOptions{
		OldState: d.StatePath(), OldLog: d.WAL, State: staged.StatePath(), Log: staged.WAL,
		Members: id.Configuration(), Bump: recoverBump, NewCAs: newCAs, Progress: progress, Logger: log,
	})
	if errors.Is(err, fsm.ErrCorrupt) || errors.Is(err, fsm.ErrNotSnapshot) { // a restore would refuse it too
		return recovered, fmt.Errorf("--data-dir %q: %w; run `conclave recover` on another survivor, or restore a backup", d.Path, err)
	}
	if err != nil {
		return recovered, fmt.Errorf("--data-dir %q: %w; check --wal-dir, and that its disk is mounted. If the log is lost, run `conclave recover` on another survivor, or, if this is the last one, "+
			"create a cluster from its database alone, without the newest writes: run \"%s\", and start it with that --data-dir", d.Path, err, d.restoreDatabaseCommand())
	}

	if newCAs {
		err = durable.MkdirAll(At(s.stagePath(), "").PKIPath(), 0o700) // takes the place of the old CAs
	} else {
		err = d.inheritCAs(staged.StatePath(), id.MemberID)
	}
	if err != nil {
		return recovered, err
	}

	staged.inheritFirstUsers(d, log)
	id.Origin = originOf(branch.Recovery, id.Recovered.Clusters[len(id.Recovered.Clusters)-1], recovered.Restored, recoverBump)
	if err := staged.Save(id); err != nil { // last: the identity makes the other files valid
		return recovered, err
	}
	return recovered, d.chownToOwner(s.stagePath(), s.externalWAL())
}

// inheritCAs stages the recovered member's copy of the CAs. The old copy is written after the log,
// so a crash can leave it outdated. The recovered state is always current.
func (d *Dir) inheritCAs(statePath string, member uint64) error {
	stageDir := filepath.Join(d.Path, recoverDir)
	if err := pki.Inherit(d.Path, stageDir, member); err != nil || !exists(d.PKIPath()) {
		return err
	}
	view, err := fsm.ReadLedger(statePath)
	if err != nil || view.Trust() == nil {
		return err
	}
	return pki.Seed(stageDir, member, view)
}

// ResumeRecovery finishes an interrupted recovery if it was committed, and otherwise removes its
// files.
func (d *Dir) ResumeRecovery(log zerolog.Logger) (finished bool, err error) {
	s := d.recoverySwap("")
	if !s.committed() {
		if exists(s.stagePath()) {
			log.Warn().Str("data-dir", d.Path).Msg("`conclave recover` was interrupted before it changed anything; removed its temporary files")
		}
		return false, s.abort()
	}
	if err := d.finishRecovery(s.staged()); err != nil {
		return false, fmt.Errorf("--data-dir %q: finish an interrupted `conclave recover`: %w", d.Path, err)
	}
	log.Warn().Str("data-dir", d.Path).Msg("finished a `conclave recover` that was interrupted")
	return true, nil
}

func (d *Dir) finishRecovery(staged *Dir) error {
	id, _, err := staged.Load()
	switch {
	case err != nil:
		return err
	case id.Recovered == nil:
		return fmt.Errorf("%s does not name the former cluster", staged.identityPath())
	case exists(filepath.Join(d.WAL, ".recover")): // versions up to 0.3.0, with a trailing slash in --wal-dir
		return fmt.Errorf("the new log is inside --wal-dir: move %s/.recover to %[1]s.recover, and try again", d.WAL)
	case d.walFlag == "" && !exists(staged.WAL):
		return errors.New("the log was not in the data directory; set --wal-dir as before")
	}
	return d.recoverySwap(id.Recovered.Kept).finish()
}

// restoreDatabaseCommand returns the command that makes a new data directory from this one's database. The server adds
// the member's name and URLs, with config.MemberFlags.
func (d *Dir) restoreDatabaseCommand() string {
	dir, _ := filepath.Abs(d.Path) // it fails only without a working directory, in which a relative path does not work either
	return term.ShellJoin([]string{"conclave", "snapshot", "restore", At(dir, "").StatePath(), "--skip-hash-check", "--data-dir", dir + ".restored"})
}
