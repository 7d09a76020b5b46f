package datadir

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/internal/storage/etcdwal"
	"github.com/conclave-kv/conclave/member/offline"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// etcdSuffix is appended to the member directory and to --wal-dir of etcd that was taken over.
const etcdSuffix = ".etcd"

func (d *Dir) takeOverSwap() swap {
	return swap{dir: d, stage: restoreDir, member: restoreDir, walSuffix: ".restore", oldMember: d.in() + etcdSuffix, oldWAL: d.walFlag + etcdSuffix}
}

// NeedsTakeOver reports whether TakeOver has anything to do.
func (d *Dir) NeedsTakeOver() bool {
	s := d.takeOverSwap()
	interrupted := s.committed() && exists(s.oldMember)
	return interrupted || !exists(d.identityPath()) && d.HoldsEtcd()
}

// TakeOver converts the directory of a stopped etcd, or one that `etcdutl snapshot restore` has
// created, and keeps etcd's files. It does nothing to other directories. After a crash, the next
// call starts over or finishes the swap.
//
// token and advertised are --initial-cluster-token and --initial-advertise-peer-urls.
//
// Before it converts anything, it passes etcd's other members and whether etcd has authentication enabled to
// allow, and returns its error.
func (d *Dir) TakeOver(token string, advertised []string, log zerolog.Logger, allow func(peers []bootstrap.Member, authentication bool) error) error {
	if !d.NeedsTakeOver() {
		return nil
	}
	s := d.takeOverSwap()
	if s.committed() {
		return s.finish()
	}
	if err := d.checkMovable(); err != nil {
		return err
	}
	if err := d.undoTakeOver(s); err != nil {
		return err
	}
	etcd, err := offline.OpenEtcd(d.StatePath(), d.WAL)
	if err != nil {
		return d.takeoverError(err)
	}
	defer etcd.Close() //nolint:errcheck // it was only read
	d.step("opened")
	id := identityOfEtcd(etcd, token, advertised)
	peers := slices.DeleteFunc(slices.Clone(id.Members), func(m bootstrap.Member) bool { return m.ID == etcd.ID })
	if err := allow(peers, etcd.Authentication); err != nil {
		return err
	}
	o := offline.RestoreOptions{Snapshot: d.StatePath(), SkipHash: true, Salted: true, Members: etcd.Configuration(), Logger: log}
	found, err := stageSnapshot(s, id, o, func(found offline.Restored, _ *Identity) string {
		return fmt.Sprintf("%s%d.%d", etcdMark, found.Revision, etcd.Index())
	})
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
	log.Info().Str("data-dir", d.Path).Str("member-id", hex(etcd.ID)).Str("cluster-id", hex(etcd.Cluster)).
		Int64("revision", found.Revision).Int("keys", found.Keys).Str("kept", s.oldMember).
		Msg("took over the data directory of an etcd; its files are kept")
	return nil
}

func identityOfEtcd(etcd *offline.Etcd, token string, advertised []string) Identity {
	id := Identity{Format: Format, MemberID: etcd.ID, ClusterID: etcd.Cluster, Token: token}
	for _, m := range etcd.Members {
		id.Members = append(id.Members, bootstrap.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs})
		if m.Learner {
			id.Learners = append(id.Learners, m.ID)
		}
		if m.ID == etcd.ID {
			id.Name, id.PeerURLs, id.ClientURLs = m.Name, slices.Sorted(slices.Values(m.PeerURLs)), m.ClientURLs
		}
	}
	// etcd ignores --initial-advertise-peer-urls after its first start. The value from then must not count as a move,
	// which would undo a "member update". A founder's ID shows whether it is that value.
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

// HoldsEtcd reports whether the directory has a member of etcd: a state file, and a log in etcd's
// format.
func (d *Dir) HoldsEtcd() bool {
	_, err := os.Stat(d.StatePath())
	return err == nil && len(etcdwal.Files(d.WAL))+len(etcdwal.Files(d.WAL+etcdSuffix)) > 0
}

// takeoverError returns the error for a member of etcd that cannot be taken over, with advice.
func (d *Dir) takeoverError(err error) error {
	switch {
	case errors.Is(err, fsm.ErrInUse):
		return fmt.Errorf("--data-dir %q: etcd is running on this directory; stop it first, or use another directory", d.Path)
	case errors.Is(err, offline.ErrEtcdBehind), errors.Is(err, etcdwal.ErrDamaged):
		return fmt.Errorf("--data-dir %q: %w; start etcd on it once more, write a key, and stop it with SIGTERM. "+
			"In a cluster, first stop the clients and conclave; roll back each directory that contains member.etcd, as docs/etcd.md describes; then do this on all members", d.Path, err)
	}
	return fmt.Errorf("--data-dir %q contains an etcd member that cannot be taken over: %w", d.Path, err)
}
