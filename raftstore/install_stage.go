package raftstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/raftstore/mesh"
)

const (
	// stagedSuffix ends the name of a state file that is being received.
	stagedSuffix = ".part"
	// syncBytes is how many bytes of that file are written between two syncs. A single sync at
	// the end would delay the syncs of the log for seconds.
	syncBytes = 16 << 20
	// installReserve is how many bytes must stay free on the disk for the log, beside a
	// received state.
	installReserve = 64 << 20
)

var (
	// ErrNoSpace: the disk has no room for a second state file.
	ErrNoSpace    = errors.New("raftstore: not enough disk space for the state of the leader")
	errIncomplete = errors.New("raftstore: snapshot is not of the announced size")
	errChecksum   = errors.New("raftstore: checksum of the snapshot is wrong")
	errGap        = errors.New("raftstore: chunks of the snapshot are missing")
	errTermOver   = errors.New("raftstore: a snapshot is given up, because its term is over")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// stagedFile is a received state file. It is complete and synced.
type stagedFile struct {
	path string
	size int64
	sum  uint32 // CRC-32C
}

// snapshotReceiver writes the content of a snapshot to a file.
type snapshotReceiver struct {
	in       *installer
	a        *incomingSnapshot
	file     *os.File
	sum      hash.Hash32
	written  int64
	synced   int64
	early    map[uint64]mesh.Frame // chunks that arrived before earlier ones, by offset
	progress *progress

	kept  int64          // size of the partial file from an earlier attempt
	same  map[int64]bool // offsets of the pieces of that file that match this snapshot
	piece []byte
}

// stage receives the content. It returns the file even with an error, if it has opened it.
func (in *installer) stage(snapshot *incomingSnapshot) (staged *stagedFile, err error) {
	path := in.node.cfg.State + stagedSuffix
	file, partialSize, err := openPart(path)
	if err != nil {
		return nil, err
	}
	staged = &stagedFile{path: path}
	if err := checkSpace(filepath.Dir(path), snapshot.req.Size-min(partialSize, snapshot.req.Size)); err != nil {
		return staged, errors.Join(err, file.Close())
	}

	endTransfer := in.node.cfg.Mesh.snapshots.in.begin(snapshot.peer.String())
	defer func() { endTransfer(err == nil) }()
	s := &snapshotReceiver{
		in: in, a: snapshot, file: file, sum: crc32.New(castagnoli), early: map[uint64]mesh.Frame{},
		kept: partialSize, same: map[int64]bool{},
		progress: newProgress(in.log, "receiving a snapshot", snapshot.peer.String(), snapshot.req.Size),
	}

	start := time.Now()
	err = s.receive()
	if err == nil {
		syncStart := time.Now()
		if err = file.Sync(); err == nil {
			in.node.cfg.Mesh.snapshots.saved(start, syncStart)
		}
	}

	staged.size = s.written
	staged.sum = s.sum.Sum32()
	return staged, errors.Join(err, file.Close())
}

// checkSpace returns ErrNoSpace if the disk has no room for a snapshot beside the file in use.
func checkSpace(dir string, size int64) error {
	free, err := durable.Free(dir)
	if err != nil {
		return fmt.Errorf("free space of %s: %w", dir, err)
	}
	if free-size < installReserve {
		return fmt.Errorf("%w: %s has %d MiB free and needs %d MiB; free up disk space", ErrNoSpace, dir, free>>20, (size+installReserve)>>20)
	}
	return nil
}

// receive writes chunks until the end frame comes, and then checks the whole file.
func (s *snapshotReceiver) receive() error {
	stall := time.NewTimer(snapshotStall)
	defer stall.Stop()

	for {
		var f mesh.Frame
		select {
		case f = <-s.a.pieces:
		case <-stall.C:
			return errSnapshotStalled
		case <-s.a.ctx.Done():
			return context.Cause(s.a.ctx)
		}

		if term := s.in.node.Term(); term > s.a.req.Term {
			return fmt.Errorf("%w: it is of term %d, and this is term %d", errTermOver, s.a.req.Term, term)
		}
		if f.Kind == kindSnapshotEnd {
			return s.verify(f)
		}

		before := s.written
		handle := s.chunk
		if f.Kind == kindSnapshotCompare {
			handle = s.compare
		}
		if err := handle(f); err != nil {
			return err
		}
		// Duplicate and out-of-order chunks do not count as progress.
		if s.written > before || f.Kind == kindSnapshotCompare {
			stall.Reset(snapshotStall)
		}
	}
}

// chunk writes a chunk, and the chunks after it that arrived early.
func (s *snapshotReceiver) chunk(f mesh.Frame) error {
	if len(f.Payload) <= chunkHead {
		return errGap
	}
	offset := binary.BigEndian.Uint64(f.Payload[8:])
	if offset < uint64(s.written) { // it arrived twice
		s.a.peer.Respond(f.ID, nil, nil)
		return nil
	}

	s.early[offset] = f
	if err := s.advance(); err != nil {
		return err
	}
	if len(s.early) > mostAtOnce {
		return errGap
	}
	return nil
}

// advance extends the contiguous content with buffered chunks and with matching pieces of the partial file. It stops
// at the first offset for which it has neither.
func (s *snapshotReceiver) advance() error {
	for {
		offset := s.written
		if f, ok := s.early[uint64(offset)]; ok {
			delete(s.early, uint64(offset))
			if err := s.write(f); err != nil {
				return err
			}
		} else if s.same[offset] {
			piece, err := s.pieceAt(offset)
			if err != nil {
				return err
			}
			s.add(piece)
		} else {
			return nil
		}

		delete(s.same, offset)
	}
}

// add counts the next bytes of the content, which are in the file.
func (s *snapshotReceiver) add(data []byte) {
	s.sum.Write(data)
	s.written += int64(len(data))
	s.a.got.Store(s.written)
	s.progress.add(len(data))
}

// write writes the next chunk to the file and acknowledges it.
func (s *snapshotReceiver) write(f mesh.Frame) error {
	data := f.Payload[chunkHead:]
	if s.written+int64(len(data)) > s.a.req.Size {
		return fmt.Errorf("%w: more than %d bytes", errIncomplete, s.a.req.Size)
	}
	if _, err := s.file.WriteAt(data, s.written); err != nil {
		return fmt.Errorf("write received state: %w", err)
	}
	s.add(data)

	if s.written-s.synced >= syncBytes {
		if err := s.file.Sync(); err != nil {
			return fmt.Errorf("sync received state: %w", err)
		}
		s.synced = s.written
	}

	s.a.peer.Respond(f.ID, nil, nil)
	return nil
}

// verify checks size and checksum of the whole snapshot. Later end frames are answered at once.
func (s *snapshotReceiver) verify(f mesh.Frame) error {
	if s.written != s.a.req.Size || len(f.Payload) != endBytes {
		return fmt.Errorf("%w: %d bytes of %d", errIncomplete, s.written, s.a.req.Size)
	}
	if sum := binary.BigEndian.Uint32(f.Payload[8:]); sum != s.sum.Sum32() {
		return fmt.Errorf("%w: %08x, sent as %08x", errChecksum, s.sum.Sum32(), sum)
	}

	if err := s.file.Truncate(s.written); err != nil { // an earlier attempt may have been longer
		return fmt.Errorf("cut the received state: %w", err)
	}

	s.in.mu.Lock()
	s.a.whole = true
	s.in.mu.Unlock()
	s.a.peer.Respond(f.ID, nil, nil)
	return nil
}
