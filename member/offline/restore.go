package offline

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// trailerAlign distinguishes a snapshot with a checksum from a bare bbolt file, as etcd's tools
// do. Pages have multiples of 512 bytes, and the checksum has 32.
const trailerAlign = 512

// SnapshotStatus describes a snapshot file.
type SnapshotStatus = fsm.SnapshotStatus

// Restored describes a restored state.
type Restored = fsm.Imported

// RestoreOptions say how to create a new cluster from a snapshot file.
type RestoreOptions struct {
	// Snapshot is the path of a snapshot of conclave or etcd. If it equals State, it is the result of a
	// Replay, and is converted in place.
	Snapshot string
	// State is the path of the new state file, and Log the directory of the new log. After an
	// error the caller removes what was written there.
	State, Log string
	// Members are the initial members of the new cluster.
	Members *conclavepb.Configuration
	// SkipHash accepts a file without a checksum, or with a wrong one.
	SkipHash bool
	// Bump raises the revision, and marks all earlier revisions as compacted. Zero does neither.
	Bump uint64
	// Salted and NewCAs: see fsm.ImportOptions.
	Salted, NewCAs bool
	// Level: see fsm.ImportOptions.
	Level uint32
	// Prepare may change the verified copy of the snapshot before it is imported. May be nil.
	Prepare func(state string) error
	// Progress is called from time to time with how many bytes are read. May be nil.
	Progress func(done, total int64)
	Logger   zerolog.Logger
}

// Restore creates the state file and the log of a new cluster's member from a snapshot file,
// durably. Errors say what is wrong with the file.
func Restore(o RestoreOptions) (Restored, error) {
	if o.Snapshot != o.State {
		if err := o.copy(); err != nil {
			return Restored{}, err
		}
	}
	if o.Prepare != nil {
		if err := o.Prepare(o.State); err != nil {
			return Restored{}, err
		}
	}

	found, err := fsm.Import(o.State, fsm.ImportOptions{Members: o.Members, Bump: o.Bump, Salted: o.Salted, NewCAs: o.NewCAs, Level: o.Level})
	if err != nil {
		return found, fmt.Errorf("restore %s: %w", o.Snapshot, err)
	}

	if err := durable.SyncDir(filepath.Dir(o.State)); err != nil {
		return found, err
	}
	return found, raftstore.Seed(o.Log, fsm.ImportIndex, fsm.ImportTerm, o.Logger)
}

// copy copies the snapshot without its checksum to the new state file.
func (o RestoreOptions) copy() error {
	from, body, err := openSnapshotFile(o.Snapshot, o.SkipHash)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenFile(o.State, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}

	sum := sha256.New()
	err = copyBody(io.MultiWriter(durable.SyncAsWritten(to), sum), from, body, o.Progress)
	if err == nil {
		err = to.Sync()
	}
	if err = errors.Join(err, to.Close()); err != nil {
		return fmt.Errorf("copy %s: %w", o.Snapshot, err)
	}

	if o.SkipHash {
		return nil
	}
	return checkTrailer(from, sum.Sum(nil))
}

// openSnapshotFile opens a snapshot, and returns its size without the checksum. With bare it
// accepts a file without one.
func openSnapshotFile(path string, bare bool) (f *os.File, body int64, err error) {
	if f, err = os.Open(path); err != nil {
		return nil, 0, err
	}

	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a file", path)
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}

	body = info.Size()
	switch {
	case body%trailerAlign == sha256.Size:
		body -= sha256.Size
	case !bare:
		err = fmt.Errorf("%w: %s (%d bytes) has no trailing checksum: it is truncated, compressed or not a snapshot; "+
			"if it was copied from a data directory, pass --skip-hash-check", fsm.ErrNotSnapshot, path, body)
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, body, nil
}

// checkTrailer compares sum with the checksum at the end of a snapshot. The caller has just read
// the rest of the file.
func checkTrailer(f *os.File, sum []byte) error {
	want, err := io.ReadAll(io.LimitReader(f, sha256.Size))
	if err != nil {
		return fmt.Errorf("read the checksum of %s: %w", f.Name(), err)
	}
	if !bytes.Equal(want, sum) {
		return fmt.Errorf("%w: %s is damaged: expected checksum %x, got %x", fsm.ErrNotSnapshot, f.Name(), want, sum)
	}
	return nil
}

// copyChunkSize is how many bytes are copied between two calls of progress.
const copyChunkSize = 1 << 20

func copyBody(to io.Writer, from io.Reader, body int64, progress func(done, total int64)) error {
	for done := int64(0); done < body; {
		n, err := io.CopyN(to, from, min(copyChunkSize, body-done))
		done += n
		if err != nil {
			return err
		}
		if progress != nil {
			progress(done, body)
		}
	}
	return nil
}

// InspectSnapshot checks a snapshot file, with its checksum if it has one, and describes it. It
// does not change the file.
func InspectSnapshot(path string) (SnapshotStatus, error) {
	if err := VerifyChecksum(path); err != nil {
		return SnapshotStatus{}, err
	}
	return fsm.InspectSnapshot(path)
}

// VerifySnapshot is InspectSnapshot without the count of the keys, which needs all of them in memory. Keys is 0.
func VerifySnapshot(path string) (SnapshotStatus, error) {
	if err := VerifyChecksum(path); err != nil {
		return SnapshotStatus{}, err
	}
	return fsm.VerifySnapshot(path)
}

// HashSnapshot checks a snapshot file as InspectSnapshot does. It returns the same hash as
// HashKV of a member with these keys. Revision 0 means the newest one.
func HashSnapshot(path string, revision int64) (kv.Hash, error) {
	if err := VerifyChecksum(path); err != nil {
		return kv.Hash{}, err
	}
	return fsm.HashSnapshot(path, revision)
}

// VerifyChecksum compares a snapshot file with the checksum at its end, if it has one.
func VerifyChecksum(path string) error {
	f, body, err := openSnapshotFile(path, true)
	if err != nil {
		return err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() != body {
		sum := sha256.New()
		if err := copyBody(sum, f, body, nil); err != nil {
			return fmt.Errorf("read %s: %w", path, err)
		}
		return checkTrailer(f, sum.Sum(nil))
	}
	return nil
}
