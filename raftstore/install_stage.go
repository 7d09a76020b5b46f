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
	"github.com/conclave-kv/conclave/mesh"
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
	// errNoSpace: the disk has no room for a second state file.
	errNoSpace    = errors.New("raftstore: not enough disk space for the state of the leader")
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
	in         *installer
	snapshot   *incomingSnapshot
	file       *os.File
	sum        hash.Hash32
	written    int64
	synced     int64
	outOfOrder map[uint64]mesh.Frame // chunks that arrived before earlier ones, by offset
	progress   *progress

	partialSize int64          // size of the partial file from an earlier attempt
	matching    map[int64]bool // offsets of the pieces of that file that match this snapshot
	chunkBuf    []byte
}

// stage receives the content. It returns the file even with an error, if it has opened it.
func (in *installer) stage(snapshot *incomingSnapshot) (staged *stagedFile, err error) {
	path := in.node.cfg.State + stagedSuffix
	file, partialSize, err := openPartialFile(path)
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
		in: in, snapshot: snapshot, file: file, sum: crc32.New(castagnoli), outOfOrder: map[uint64]mesh.Frame{},
		partialSize: partialSize, matching: map[int64]bool{},
		progress: newProgress(in.log, "receiving a snapshot", snapshot.peer.ID(), snapshot.req.Size),
	}

	start := time.Now()
	err = s.receive()
	if err == nil {
		syncStart := time.Now()
		if err = file.Sync(); err == nil {
			in.node.cfg.Mesh.snapshots.observeSave(start, syncStart)
		}
	}

	staged.size = s.written
	staged.sum = s.sum.Sum32()
	return staged, errors.Join(err, file.Close())
}

// checkSpace returns errNoSpace if the disk has no room for a snapshot beside the file in use.
func checkSpace(dir string, size int64) error {
	free, err := durable.Free(dir)
	if err != nil {
		return fmt.Errorf("free space of %s: %w", dir, err)
	}
	if free-size < installReserve {
		return fmt.Errorf("%w: %s has %d MiB free and needs %d MiB; free up disk space", errNoSpace, dir, free>>20, (size+installReserve)>>20)
	}
	return nil
}

// receive writes chunks until the end frame comes, and then checks the whole file.
func (s *snapshotReceiver) receive() error {
	stall := time.NewTimer(snapshotStallTimeout)
	defer stall.Stop()

	for {
		var f mesh.Frame
		select {
		case f = <-s.snapshot.frames:
		case <-stall.C:
			return errSnapshotStalled
		case <-s.snapshot.ctx.Done():
			return context.Cause(s.snapshot.ctx)
		}

		if term := s.in.node.Term(); term > s.snapshot.req.Term {
			return fmt.Errorf("%w: it is of term %d, and this is term %d", errTermOver, s.snapshot.req.Term, term)
		}
		if f.Kind == kindSnapshotEnd {
			return s.verify(f)
		}

		before := s.written
		handle := s.handleChunk
		if f.Kind == kindSnapshotCompare {
			handle = s.compare
		}
		if err := handle(f); err != nil {
			return err
		}
		// Duplicate and out-of-order chunks do not count as progress.
		if s.written > before || f.Kind == kindSnapshotCompare {
			stall.Reset(snapshotStallTimeout)
		}
	}
}

// handleChunk writes a chunk, and the chunks after it that arrived early.
func (s *snapshotReceiver) handleChunk(f mesh.Frame) error {
	if len(f.Payload) <= chunkHeaderLen {
		return errGap
	}
	offset := binary.BigEndian.Uint64(f.Payload[8:])
	if offset < uint64(s.written) { // it arrived twice
		s.snapshot.peer.Respond(f.ID, nil, nil)
		return nil
	}

	s.outOfOrder[offset] = f
	if err := s.advance(); err != nil {
		return err
	}
	if len(s.outOfOrder) > maxInFlightChunks {
		return errGap
	}
	return nil
}

// advance extends the contiguous content with buffered chunks and with matching pieces of the partial file. It stops
// at the first offset for which it has neither.
func (s *snapshotReceiver) advance() error {
	for {
		offset := s.written
		if f, ok := s.outOfOrder[uint64(offset)]; ok {
			delete(s.outOfOrder, uint64(offset))
			if err := s.write(f); err != nil {
				return err
			}
		} else if s.matching[offset] {
			piece, err := s.chunkAt(offset)
			if err != nil {
				return err
			}
			s.add(piece)
		} else {
			return nil
		}

		delete(s.matching, offset)
	}
}

// add counts the next bytes of the content, which are in the file.
func (s *snapshotReceiver) add(data []byte) {
	s.sum.Write(data)
	s.written += int64(len(data))
	s.snapshot.received.Store(s.written)
	s.progress.add(len(data))
}

// write writes the next chunk to the file and acknowledges it.
func (s *snapshotReceiver) write(f mesh.Frame) error {
	data := f.Payload[chunkHeaderLen:]
	if s.written+int64(len(data)) > s.snapshot.req.Size {
		return fmt.Errorf("%w: more than %d bytes", errIncomplete, s.snapshot.req.Size)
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

	s.snapshot.peer.Respond(f.ID, nil, nil)
	return nil
}

// verify checks size and checksum of the whole snapshot. Later end frames are answered at once.
func (s *snapshotReceiver) verify(f mesh.Frame) error {
	if s.written != s.snapshot.req.Size || len(f.Payload) != endFrameLen {
		return fmt.Errorf("%w: %d bytes of %d", errIncomplete, s.written, s.snapshot.req.Size)
	}
	if sum := binary.BigEndian.Uint32(f.Payload[8:]); sum != s.sum.Sum32() {
		return fmt.Errorf("%w: %08x, sent as %08x", errChecksum, s.sum.Sum32(), sum)
	}

	if err := s.file.Truncate(s.written); err != nil { // an earlier attempt may have been longer
		return fmt.Errorf("cut the received state: %w", err)
	}

	s.in.mu.Lock()
	s.snapshot.complete = true
	s.in.mu.Unlock()
	s.snapshot.peer.Respond(f.ID, nil, nil)
	return nil
}
