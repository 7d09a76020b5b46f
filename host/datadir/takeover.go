package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/takeover"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/storage/etcdwal"
	"github.com/conclave-kv/conclave/member/offline"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// etcdSuffix is appended to the member directory and to --wal-dir of etcd that was taken over.
const etcdSuffix = ".etcd"

func (d *Dir) takeOverSwap() swap {
	return swap{dir: d, stage: restoreDir, member: restoreDir, walSuffix: ".restore", oldMember: d.memberPath() + etcdSuffix, oldWAL: d.walFlag + etcdSuffix}
}

// EtcdFiles returns the directory in which a takeover has kept etcd's member, or "" if there is none.
func (d *Dir) EtcdFiles() string {
	if kept := d.takeOverSwap().oldMember; exists(kept) {
		return kept
	}
	return ""
}

// NeedsTakeOver reports whether TakeOver has anything to do.
func (d *Dir) NeedsTakeOver() bool {
	s := d.takeOverSwap()
	interrupted := s.committed() && exists(s.oldMember)
	return interrupted || (!exists(d.identityPath()) && d.holdsEtcd())
}

// TakeOver converts the directory of a stopped etcd, or one that `etcdutl snapshot restore` has
// created, and keeps etcd's files. It does nothing to other directories. After a crash, the next
// call starts over or finishes the swap.
//
// token and advertised are --initial-cluster-token and --initial-advertise-peer-urls.
//
// Before it converts anything, it passes this member's identity and whether etcd has authentication enabled to
// decide, which returns Convert, Adopt or an error. etcd's files stay locked meanwhile.
func (d *Dir) TakeOver(token string, advertised []string, log zerolog.Logger, decide func(id Identity, authentication bool) (takeover.Step, error)) error {
	if !d.NeedsTakeOver() {
		return nil
	}
	s := d.takeOverSwap()
	if s.committed() {
		return s.finish()
	}

	if err := cmp.Or(d.checkMovable(), d.checkNoPKI()); err != nil {
		return err
	}
	if err := d.undoTakeOver(s); err != nil {
		return err
	}

	etcd, err := offline.ReadEtcd(d.StatePath(), d.WAL)
	if err != nil {
		return d.takeoverError(err)
	}
	defer etcd.Close() //nolint:errcheck // it was only read
	d.step("opened")

	id := identityOfEtcd(etcd, token, advertised)
	step, err := decide(id, etcd.Authentication)
	if err != nil {
		return err
	}

	restored, fetches, err := stageTakeOver(s, id, etcd, step, log)
	if err != nil {
		return errors.Join(fmt.Errorf("--data-dir %q contains an etcd member that could not be taken over: %w", d.Path, err), s.abort())
	}
	d.step("staged")

	if d.walFlag != "" { // before the commit, because a mount point cannot be renamed
		if err := move(d.WAL, s.oldWAL); err != nil {
			return errors.Join(fmt.Errorf("--wal-dir %q contains an etcd log that could not be renamed: %w; move its contents into a subdirectory, and use that as --wal-dir", d.WAL, err), s.abort())
		}
		d.step("log moved")
	}
	if err := s.commit(); err != nil {
		return err
	}

	if rejected := restored.Ended(); len(rejected) > 0 {
		log.Warn().Int("certificates", len(rejected)).
			Msg("the takeover did not keep the built-in CAs of an earlier cluster in etcd's database; their certificates are rejected")
	}

	event := log.Info().Str("data-dir", d.Path).Func(logging.Member("member-id", etcd.ID)).Str("cluster-id", hex(etcd.Cluster)).Str("kept", s.oldMember)
	if fetches {
		event.Int64("revision", step.Start.Revision).Int64("own-revision", etcd.Position.Revision).
			Msg("took over the data directory of an etcd; its files are kept, and this member fetches the database from the leader")
		return nil
	}
	event.Int64("revision", restored.Revision).Int("keys", restored.Keys).Msg("took over the data directory of an etcd; its files are kept")
	return nil
}

// checkNoPKI refuses the certificates that a member has left behind when its cluster returned to etcd. They cannot
// just be set aside here, because the defaults of the settings already depend on them.
func (d *Dir) checkNoPKI() error {
	if !exists(d.PKIPath()) {
		return nil
	}
	return fmt.Errorf("--data-dir %q contains an etcd member, but also %s, where conclave keeps the certificates of its built-in CA; "+
		"move that directory away, and change any setting that names a file in it", d.Path, d.PKIPath())
}

// stageTakeOver stages the member with etcd's database if that is the starting state, and otherwise without one.
func stageTakeOver(s swap, id Identity, etcd *offline.Etcd, step takeover.Step, log zerolog.Logger) (restored offline.Restored, fetches bool, err error) {
	if step.Action == takeover.Convert {
		step.Start = takeover.State{Revision: etcd.Position.Revision, Index: etcd.Position.Index}
	}

	if !step.Fetch {
		// If etcd was restored from a snapshot of conclave, its database still has the CAs, without later revocations.
		o := offline.RestoreOptions{
			Snapshot: s.dir.StatePath(), SkipHash: true, Salted: true, NewCAs: true, Members: etcd.Configuration(), Logger: log,
		}
		restored, err = stageSnapshot(s, id, o, func(offline.Restored, *Identity) string { return etcdOrigin(step.Start) })
		if err != nil || step.Action == takeover.Convert || restored.Origin[:originDigits] == step.Start.Hash {
			return restored, false, err
		}
		// Databases at one revision can differ in leases, users, or the progress of a compaction.
		if err := s.abort(); err != nil {
			return restored, false, err
		}
	}

	return offline.Restored{}, true, stageFetch(s, id, step, log)
}

// stageFetch stages a member without a database. Its instance ID has the starting state, so that it votes only
// for members that have the same.
func stageFetch(s swap, own Identity, step takeover.Step, log zerolog.Logger) error {
	id := own
	id.Members = nil
	id.Learners = nil
	for _, m := range step.Members {
		id.Members = append(id.Members, bootstrap.Member{ID: m.ID, Name: cmp.Or(m.Name, own.InitialName(m.ID)), PeerURLs: m.PeerURLs})
		if m.Learner {
			id.Learners = append(id.Learners, m.ID)
		}
	}

	id.Instance = NewInstance() + OriginMark + step.Start.Hash + etcdOrigin(step.Start)
	id.Joining = true
	id.NewLog = true
	id.WALDir = s.dir.ExternalLog()

	staged := s.staged()
	if err := durable.MkdirAll(staged.WAL, 0o700); err != nil {
		return err
	}
	// Without a log file, etcd would start on this directory, and could form an empty cluster.
	if err := raftstore.Seed(staged.WAL, 0, 0, log); err != nil {
		return err
	}
	return staged.Save(id)
}

// TakeoverReport returns what the identity says about the member's part in a takeover.
func (id Identity) TakeoverReport() takeover.Report {
	r := takeover.Report{Cluster: id.ClusterID, ID: id.MemberID, Position: id.Etcd, Start: StartingState(id.Instance), HasRun: id.Started}
	for _, m := range id.Members {
		r.Members = append(r.Members, takeover.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, Learner: slices.Contains(id.Learners, m.ID)})
	}
	return r
}

func identityOfEtcd(etcd *offline.Etcd, token string, advertised []string) Identity {
	id := Identity{Format: Format, MemberID: etcd.ID, ClusterID: etcd.Cluster, Token: token, Etcd: &etcd.Position}
	for _, m := range etcd.Members {
		id.Members = append(id.Members, bootstrap.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs})
		if m.Learner {
			id.Learners = append(id.Learners, m.ID)
		}
		if m.ID == etcd.ID {
			id.Name = m.Name
			id.PeerURLs = slices.Sorted(slices.Values(m.PeerURLs))
			id.ClientURLs = m.ClientURLs
		}
	}

	// etcd ignores --initial-advertise-peer-urls after its first start. If the flag still has that first value, it must not
	// count as a move, which would undo a "member update". A founding member's ID is a hash of that first value.
	if bootstrap.MemberID(advertised, token) == etcd.ID && config.AllSecure(advertised) == config.AllSecure(id.PeerURLs) {
		id.PeerURLs = slices.Sorted(slices.Values(advertised))
	}
	return id
}

// undoTakeOver reverts a takeover that was interrupted before its commit.
func (d *Dir) undoTakeOver(s swap) error {
	kept := []string{s.oldMember}
	if d.walFlag != "" {
		kept = append(kept, s.oldWAL)
		if len(etcdwal.Files(d.WAL)) == 0 && len(etcdwal.Files(s.oldWAL)) > 0 {
			if err := move(s.oldWAL, d.WAL); err != nil {
				return fmt.Errorf("--data-dir %q: %w", d.Path, err)
			}
		}
	}
	if i := slices.IndexFunc(kept, exists); i >= 0 {
		return fmt.Errorf("--data-dir %q contains an etcd member, but %s has the files of an earlier takeover; move that directory away", d.Path, kept[i])
	}
	return s.abort()
}

// holdsEtcd reports whether the directory has a member of etcd: a state file, and a log in etcd's
// format.
func (d *Dir) holdsEtcd() bool {
	_, err := os.Stat(d.StatePath())
	return err == nil && len(etcdwal.Files(d.WAL))+len(etcdwal.Files(d.WAL+etcdSuffix)) > 0
}

// takeoverError returns the error for a member of etcd that cannot be taken over, with advice.
func (d *Dir) takeoverError(err error) error {
	switch {
	case errors.Is(err, fsm.ErrInUse):
		return fmt.Errorf("--data-dir %q: etcd is running on this directory; stop it first, or use another directory", d.Path)
	case errors.Is(err, etcdwal.ErrDamaged):
		return fmt.Errorf("--data-dir %q: %w. The directory is unchanged. If the other members can form a quorum, start conclave on them, "+
			"and then start this member with a new, empty --data-dir and --initial-cluster-state existing. "+
			"If no member has been converted, you can instead %s", d.Path, err, takeover.AdviceRestartEtcd)
	}
	return fmt.Errorf("--data-dir %q contains an etcd member that cannot be taken over: %w", d.Path, err)
}
