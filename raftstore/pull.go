package raftstore

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// pullOpenTimeout bounds the opening of a copy. The other member may be sending another one first.
const pullOpenTimeout = 2 * sendSlotTimeout

// Replacement is a complete, synced state file that is meant to replace a damaged one.
type Replacement struct {
	// Path is in the directory of the state file.
	Path string
	// Index and Term are those of its last entry, which is committed.
	Index, Term uint64

	history termHistory // of the member that sent it
}

// Fetch copies a peer's state file, at index atLeast or beyond, to a file beside state. It is for a member
// whose raft does not run. The caller verifies the content, and then calls Adopt or removes the file.
func Fetch(ctx context.Context, m *Mesh, peer, atLeast uint64, state string) (*Replacement, error) {
	request, err := json.Marshal(pullRequest{AtLeast: atLeast})
	if err != nil {
		return nil, err
	}
	openCtx, cancel := context.WithTimeout(ctx, pullOpenTimeout)
	defer cancel()
	answer, err := m.Call(openCtx, peer, kindPullOpen, request)
	if err != nil {
		return nil, err
	}

	var offer pullOffer
	if err := json.Unmarshal(answer, &offer); err != nil {
		return nil, err
	}
	if offer.Index < atLeast {
		return nil, fmt.Errorf("%w: index %d, below %d", errPositionMismatch, offer.Index, atLeast)
	}

	r := &Replacement{Path: state + stagedSuffix, Index: offer.Index, Term: offer.Term, history: offer.History}
	if err := durable.MkdirAll(filepath.Dir(state), 0o700); err != nil {
		return nil, err
	}
	if err := durable.Remove(r.Path); err != nil {
		return nil, err
	}
	if err := checkSpace(filepath.Dir(state), offer.Size); err != nil {
		return nil, err
	}

	file, err := os.OpenFile(r.Path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(download(ctx, m, peer, offer.Size, file), file.Close()); err != nil {
		return nil, errors.Join(err, durable.Remove(r.Path))
	}
	return r, nil
}

// download writes the copy that peer has opened to file, and syncs it.
func download(ctx context.Context, m *Mesh, peer uint64, size int64, file *os.File) error {
	progress := newProgress(m.cfg.Log, "receiving the database", peer, size)
	var written int64
	var sum uint32

	for {
		callCtx, cancel := context.WithTimeout(ctx, pullTimeout(size))
		answer, err := m.Call(callCtx, peer, kindPullRead, binary.BigEndian.AppendUint64(nil, uint64(written)))
		cancel()
		if err != nil {
			return err
		}

		// The last 4 bytes are the CRC-32C of the copy so far. An empty chunk ends the copy.
		chunk := answer[:max(0, len(answer)-4)]
		sum = crc32.Update(sum, castagnoli, chunk)
		written += int64(len(chunk))
		truncated := len(chunk) == 0 && written < size
		switch {
		case len(answer) < 4 || binary.BigEndian.Uint32(answer[len(chunk):]) != sum:
			return errChecksum
		case written > size || truncated:
			return fmt.Errorf("%w: %d bytes of %d", errIncomplete, written, size)
		case len(chunk) == 0:
			return file.Sync()
		}

		if _, err := file.Write(chunk); err != nil {
			return err
		}
		progress.add(len(chunk))
	}
}

// pullTimeout bounds one read of a copy. The other member may verify all of it during that read, at
// 10 MB/s or more.
func pullTimeout(size int64) time.Duration {
	return pullIdleTimeout + time.Duration(size/10e6)*time.Second
}
