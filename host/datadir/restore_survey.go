package datadir

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/member/offline"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A Survey is what the members that a data directory has, or has set aside, know beyond the backups of a restore.
type Survey struct {
	restore.OldData
	// AccessFile is the content of the file that Access identifies, and Source the directory that it came from.
	AccessFile []byte
	Source     string
	// Ignored describes data whose access does not matter, and Warnings data whose removals of access may be lost.
	Ignored, Warnings []string
}

// Survey reads the old members, and changes none of their files. It never fails, because damaged data must not block a
// restore. Its temporary files are beside the replayed state.
func (d *Dir) Survey(built *restore.Result, now time.Time, log zerolog.Logger) Survey {
	s := surveyor{built: built, state: built.Path + ".old", access: built.Path + ".access", now: now, log: log}
	for _, old := range d.oldMembers() {
		if err := s.read(old); err != nil {
			s.Warnings = append(s.Warnings, fmt.Sprintf("cannot check %s for removed access and used revisions: %v", old.Path, err))
		}
	}
	return s.Survey
}

// oldMembers returns the directory itself and those that it has set aside, if they have a member. The latest is first.
func (d *Dir) oldMembers() []*Dir {
	all := []*Dir{At(d.Path, d.walFlag)}
	for n := lastReset(d.Path); n > 0; n = lastResetBelow(d.Path, n) {
		all = append(all, At(pendingReset{Number: n}.pathIn(d.Path), ""))
	}

	entries, _ := os.ReadDir(d.Path) // a missing directory has none
	for _, e := range entries {
		if IsKept(e.Name()) {
			all = append(all, At(filepath.Join(d.Path, e.Name()), ""))
		}
	}

	return slices.DeleteFunc(all, func(old *Dir) bool {
		_, err := os.Lstat(old.memberPath("snap"))
		return errors.Is(err, fs.ErrNotExist)
	})
}

type surveyor struct {
	Survey
	built *restore.Result
	// state and access are the paths of temporary files.
	state, access string
	now           time.Time
	log           zerolog.Logger
	// reachedBackups: a member of the backups' own cluster was read, so that cluster has replaced the remaining ones.
	reachedBackups bool
}

// read adds one member to the survey. Access comes from the first member that continues the backups.
func (s *surveyor) read(old *Dir) (err error) {
	defer func() { err = errors.Join(err, durable.Remove(s.state), durable.Remove(s.access)) }()

	id, found, _ := old.Load() // without an identity, as in etcd's directory, the database still has a revision
	if found && !id.Started && !exists(old.StatePath()) {
		return nil
	}
	if id.Origin != nil && id.Started { // this holds even if the database is unreadable
		s.Revision = max(s.Revision, id.Origin.First)
	}

	state, logErr := old.StatePath(), error(nil)
	if id.Started {
		state, logErr = s.withLog(old, id)
	}
	origin, end, err := offline.BranchPosition(state)
	if errors.Is(err, fsm.ErrInUse) {
		s.Ignored = append(s.Ignored, fmt.Sprintf("Not checked: %s, because its member is running", old.Path))
		return nil
	}
	if err != nil {
		return err
	}
	s.Revision = max(s.Revision, end.Revision)

	neverServed := found && !id.Started
	if !s.built.WantsAccess() || s.Access.Exists() || neverServed {
		return nil
	}

	record := branch.ParseRecord(origin.Record)
	if record.Parent == "" && id.Origin != nil { // 0.8.0 replicated the record only with automatic backups
		record = *id.Origin
	}
	record.ID = origin.ID
	if err := s.takeAccess(old, id, state, record, branch.Mark{Index: end.Index, Revision: end.Revision}); err != nil {
		return err
	}
	return logErr
}

// withLog returns a state file with all that a member has logged. After an error, it returns the member's own file.
func (s *surveyor) withLog(old *Dir, id Identity) (state string, err error) {
	old.findLog(id)
	ahead, err := old.logAhead(id)
	if ahead {
		err = offline.CopyWithLog(s.state, old.StatePath(), old.WAL, s.log)
	}

	switch {
	case err != nil:
		return old.StatePath(), fmt.Errorf("its last changes are only in the log: %w", err)
	case ahead:
		return s.state, nil
	}
	return old.StatePath(), nil
}

// takeAccess sets Access if the state continues the backups.
func (s *surveyor) takeAccess(old *Dir, id Identity, state string, origin branch.Record, end branch.Mark) error {
	successor, refusal := s.built.CheckLineage(origin, end)
	if refusal == nil {
		if err := fsm.ExtractAccess(state, s.access); err != nil {
			return err
		}
		refusal = s.built.CheckAccess(s.access, successor, s.now)
	}

	s.reachedBackups = s.reachedBackups || origin.ID == s.built.Choice.Head.ID
	switch {
	case errors.Is(refusal, restore.ErrNotLater):
		return nil
	case refusal != nil:
		return s.passOver(old, state, origin, s.mayBeFork(id, origin, end), refusal)
	}

	content, err := os.ReadFile(s.access)
	if err != nil {
		return err
	}
	s.AccessFile = content
	s.Source = old.Path
	s.Access = restore.Access{Successor: successor, Revision: end.Revision, Index: end.Index, Size: int64(len(content)), SHA256: AccessSum(content)}
	return nil
}

// mayBeFork reports whether a member's cluster was restored or recovered, and was not replaced by that of the backups.
func (s *surveyor) mayBeFork(id Identity, origin branch.Record, end branch.Mark) bool {
	if origin.Copy || s.reachedBackups {
		return false
	}

	// If 0.8.0 created the cluster, a member that joined may have no record, and with a join token no ancestors.
	// But a restore raises the revision.
	afterBackups := slices.Contains(id.Ancestors, s.built.Choice.Head.ID) || end.Revision > s.built.End.Revision
	return origin.Parent != "" || (id.Added() && afterBackups)
}

// passOver handles a member whose access cannot be taken. The restore must still not undo what a fork has removed.
func (s *surveyor) passOver(old *Dir, state string, origin branch.Record, mayBeFork bool, reason error) error {
	if mayBeFork {
		access, err := fsm.ReadAccess(state)
		if err != nil {
			return err
		}
		base, err := fsm.ReadAccess(old.firstUsersPath())
		if err != nil { // a member that joined later has no such file
			base = nil
		}

		related, err := s.built.AddFork(restore.Fork{Path: old.Path, Origin: origin, Access: access, Base: base, Now: s.now})
		if related || err != nil {
			return err
		}
	}

	s.Ignored = append(s.Ignored, fmt.Sprintf("Not used: the users and revocations in %s, because %v", old.Path, reason))
	return nil
}

// firstUsersPath has the users and roles with which a restored or recovered cluster began. They let a later restore tell
// those that the cluster has removed from those that it never had.
func (d *Dir) firstUsersPath() string { return d.memberPath("first-users") }

// keepFirstUsers creates that file in a staged directory, from the users in source. A failure does not stop the caller,
// because it only makes that later restore stricter.
func (d *Dir) keepFirstUsers(source string, log zerolog.Logger) {
	if err := fsm.ExtractUsers(source, d.firstUsersPath()); err != nil {
		err = errors.Join(err, durable.Remove(d.firstUsersPath()))
		log.Warn().Err(err).Msg("cannot record the users with which the cluster begins")
	}
}

// inheritFirstUsers is keepFirstUsers for a recovery. If the survivor's cluster may itself be a fork, the file must cover
// what that cluster has removed, and what the new one can remove. Unless the survivor's file does, there is none.
func (d *Dir) inheritFirstUsers(survivor *Dir, log zerolog.Logger) {
	first, err := fsm.ReadAccess(survivor.firstUsersPath())
	if err != nil {
		if id, found, _ := survivor.Load(); found && survivor.History(id).StartedEmpty {
			d.keepFirstUsers(d.StatePath(), log)
		}
		return
	}

	current, err := fsm.ReadAccess(d.StatePath())
	if err == nil && len(current.RemovedIn(first, current)) == 0 { // nothing was added
		d.keepFirstUsers(survivor.firstUsersPath(), log)
	}
}

// AccessSum returns restore.Access.SHA256 for the content of a file.
func AccessSum(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }

// restoredAccessPath has the access that a restored member took from old data. Until that member starts, a host that
// restores after it may need the file.
func (d *Dir) restoredAccessPath() string { return d.memberPath("restored-access") }

// RestoredAccess returns the content of that file.
func (d *Dir) RestoredAccess() ([]byte, error) { return os.ReadFile(d.restoredAccessPath()) }

// DropRestoredAccess deletes that file, if it exists.
func (d *Dir) DropRestoredAccess() error { return durable.Remove(d.restoredAccessPath()) }
