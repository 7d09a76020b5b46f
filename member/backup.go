package member

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/corruption"
	"github.com/conclave-kv/conclave/member/defrag"
	"github.com/conclave-kv/conclave/member/offline"
)

// ErrSnapshotDiffers: the keys in a snapshot differ from those of the members.
var ErrSnapshotDiffers = errors.New("the keys in the snapshot differ from those of the members")

// backupChunkSize is how many bytes are written between two syncs. A larger sync would delay
// those of the log.
const backupChunkSize = 4 << 20

// hashTimeout is how long a test restore waits for the members' hashes, apart from the time to read the database.
const hashTimeout = 30 * time.Second

// SaveSnapshot writes a snapshot to a new file, at half the speed of the disk, and checks it as
// offline.VerifySnapshot does. The file may lack lost values, see fsm.Backup.MakeBackup. After an error it removes the file.
// If the snapshot's revision is compacted meanwhile, Keys is the current number of keys.
func (m *Member) SaveSnapshot(ctx context.Context, path string) (offline.SnapshotStatus, error) {
	if m.Damaged() {
		return offline.SnapshotStatus{}, errors.New("this member's data differs from that of the other members; rebuild the member first")
	}
	if err := m.saveSnapshot(ctx, path); err != nil {
		return offline.SnapshotStatus{}, errors.Join(err, durable.Remove(path))
	}

	// Verifying takes long and only reads the file, so a stop does not wait for it.
	found, err := outage.Call(ctx, path, func() (offline.SnapshotStatus, error) { return offline.VerifySnapshot(path) })
	if err != nil {
		return found, errors.Join(err, durable.Remove(path))
	}
	found.Keys = m.keysAt(found.StoreRevision)
	return found, nil
}

// keysAt counts the keys of a revision in the index, or the current keys if that revision is compacted.
func (m *Member) keysAt(revision int64) int {
	view := m.View().KV
	all, err := view.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision, CountOnly: true})
	if err != nil {
		return view.Len()
	}
	return int(all.Count)
}

func (m *Member) saveSnapshot(ctx context.Context, path string) error {
	s, err := m.openSnapshot(ctx)
	if err != nil {
		return err
	}
	m.snapshots.Add(1) // without a check of maxSnapshots, which is for clients
	s.staged = true
	defer s.Close() //nolint:errcheck // it was only read

	if err := s.MakeBackup(wait.HalfSpeed(ctx)); err != nil {
		return err
	}
	if err := checkFreeSpace(path, s.Size()); err != nil {
		return err
	}

	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(m.copyThrottled(ctx, to, s), to.Close())
}

// copyThrottled writes a snapshot and its checksum piece by piece. After each piece it pauses for
// as long as the piece took, so that others can use the disk.
func (m *Member) copyThrottled(ctx context.Context, dst *os.File, src Snapshot) error {
	sum := sha256.New()
	pause := wait.HalfSpeed(ctx)
	for remaining := src.Size(); remaining > 0; remaining -= backupChunkSize {
		if _, err := io.CopyN(io.MultiWriter(dst, sum), src, min(remaining, backupChunkSize)); err != nil {
			return err
		}
		if err := dst.Sync(); err != nil {
			return err
		}
		if low := m.node.LowDisk(); low != "" {
			return errors.New(low + "; free up disk space")
		}
		if pause() != nil {
			return contextError(ctx)
		}
	}

	if _, err := dst.Write(sum.Sum(nil)); err != nil {
		return err
	}
	return dst.Sync()
}

func checkFreeSpace(path string, size int64) error {
	dir := filepath.Dir(path)
	free, err := durable.Free(dir)
	if need := size + size/8 + defrag.Margin; err == nil && free < need {
		err = fmt.Errorf("a backup needs %s on the disk of %s for a copy of the database, but only %s are free; free up disk space", humanize.Bytes(uint64(need)), dir, humanize.Bytes(uint64(free)))
	}
	return err
}

// TrySnapshot restores a file of SaveSnapshot in a new directory, and compares the hash of its
// keys with those of the voters. A majority of them must have the same hash. The caller removes
// the directory. Error: ErrSnapshotDiffers if a majority has another one. Any other error means
// that the comparison failed. It loads a second index of the keys; see kv.View.IndexBytes.
func (m *Member) TrySnapshot(ctx context.Context, path, dir string) error {
	revision, size, err := describeSnapshot(path) // the restore verifies the file
	if err != nil {
		return err
	}

	// The hashes come first, because a member may compact the revision meanwhile.
	hashing, cancel := context.WithTimeout(ctx, hashTimeout+wait.Reading(size))
	hashes := m.checker.HashAll(hashing, revision, false)
	cancel()
	if err := checkMajorityResponded(hashes); err != nil {
		return err
	}
	if err := checkFreeSpace(path, size); err != nil {
		return err
	}

	state := filepath.Join(dir, "db")
	log := filepath.Join(dir, "wal")
	if err := durable.MkdirAll(log, 0o700); err != nil {
		return err
	}
	self := &conclavepb.Configuration{Servers: []*conclavepb.Server{{Id: m.cfg.ID, PeerUrls: []string{"http://localhost:2380"}}}}
	defer durable.RemoveGradually(state) //nolint:errcheck // the caller removes what is left
	if _, err := offline.Restore(offline.RestoreOptions{Snapshot: path, State: state, Log: log, Members: self, Logger: zerolog.Nop()}); err != nil {
		return err
	}

	restored, err := offline.HashSnapshot(state, revision)
	if err != nil {
		return err
	}
	return checkMajorityHash(restored, hashes)
}

func describeSnapshot(path string) (revision, size int64, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, 0, err
	}
	file, err := offline.OpenSnapshotFile(path)
	if err != nil {
		return 0, 0, err
	}

	_, _, revision, err = file.Position()
	return revision, info.Size(), errors.Join(err, file.Close())
}

// checkMajorityResponded saves a restore whose result could not be compared.
func checkMajorityResponded(hashes []corruption.Hashed) error {
	voters, responded := 0, 0
	for _, h := range hashes {
		if h.Voter {
			voters++
		}
		if h.Voter && h.Err == nil {
			responded++
		}
	}

	if responded <= voters/2 {
		return fmt.Errorf("of %d voters, only %d have returned a hash; the others did not respond or have already compacted the revision", voters, responded)
	}
	return nil
}

// checkMajorityHash returns nil if a majority of the voters has the same hash.
func checkMajorityHash(restored kv.Hash, hashes []corruption.Hashed) error {
	voters, matching, differing := 0, 0, 0
	for _, h := range hashes {
		switch {
		case !h.Voter:
			continue
		case h.Err != nil || h.CompactRev != restored.CompactRev: // not comparable
		case h.Sum == restored.Sum:
			matching++
		default:
			differing++
		}
		voters++
	}

	switch {
	case matching > voters/2:
		return nil
	case differing > voters/2:
		return fmt.Errorf("%w: at revision %d its hash is %08x", ErrSnapshotDiffers, restored.Revision, restored.Sum)
	}
	return fmt.Errorf("of %d voters, %d have the same hash and %d differ; the others did not respond or have already compacted the revision", voters, matching, differing)
}

// BackedUp records that a snapshot from a given time is stored elsewhere.
func (m *Member) BackedUp(at time.Time) { m.lastSnapshotAt.Store(&at) }
