package raftstore

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/mesh"
)

// An interrupted install resumes from what the receiver already has. The sender cannot continue with the same
// copy, because its read transaction has ended and the state has changed. But most pages of a member's state
// file stay the same. So both sides compare their files piece by piece, by hashes, and only pieces that
// differ are sent. That is safe with any leader, but saves little after a leader change: each member commits
// and defragments at its own times, so their files have the same records on different pages.
//
// The hashes only save time. The checksum of the whole file decides whether it is installed.
//
// Frames of kindSnapshotCompare have the id of the install, an offset, and the hashes of the
// pieces from there on. The answer has one byte for each of them: 1 if the receiver has the same
// piece. A frame without hashes asks how many bytes the receiver has (uint64), and how many chunks
// it takes without an answer (uint32).
const (
	compareHeaderLen = 16 // id of the install, offset
	maxCompareChunks = 16 // most hashes of a frame; the sender keeps so many chunks in memory
	compareHashLen   = 16 // bytes of SHA-256. A client could make values with equal CRCs.
	// partialFileTTL is how long the received part of a state waits for the next attempt.
	partialFileTTL = 10 * time.Minute
)

func hashChunk(b []byte) [compareHashLen]byte {
	sum := sha256.Sum256(b)
	return [compareHashLen]byte(sum[:])
}

// snapshotChunk is a chunk that was read from the state, and is not sent yet.
type snapshotChunk struct {
	data []byte
	same bool // the peer has it
}

// queryPartialSize asks the peer how much it has of an earlier attempt.
func (s *outgoingSnapshot) queryPartialSize() error {
	answer, err := s.compare(nil)
	if refused := (*mesh.CallError)(nil); errors.As(err, &refused) {
		return nil // sendChunks fails for the same reason
	}
	if err == nil && len(answer) >= 12 { // a uint64 and a uint32
		s.partialSize = binary.BigEndian.Uint64(answer)
		s.maxInFlight = int(min(binary.BigEndian.Uint32(answer[8:]), maxInFlightChunks))
	}
	return err
}

// compare sends hashes of the pieces from s.offset on.
func (s *outgoingSnapshot) compare(hashes []byte) (answer []byte, err error) {
	id, answers, err := s.request(kindSnapshotCompare, compareHeaderLen+len(hashes), func(b []byte) []byte {
		b = binary.BigEndian.AppendUint64(b, s.id)
		b = binary.BigEndian.AppendUint64(b, s.offset)
		return append(b, hashes...)
	})
	if err != nil {
		return nil, err
	}
	defer s.peer.Cancel(id)
	return s.await(answers)
}

// next returns the next piece of the state, empty at the end. While the peer may have pieces of
// it already, next reads and compares several at a time.
func (s *outgoingSnapshot) next() (p snapshotChunk, err error) {
	if len(s.unsent) == 0 {
		count := 1
		if s.offset < s.partialSize {
			count = maxCompareChunks
		}
		if err := s.readChunks(count); err != nil || len(s.unsent) == 0 {
			return p, err
		}
		if s.offset < s.partialSize {
			if err := s.compareChunks(); err != nil {
				return p, err
			}
		}
	}
	p, s.unsent = s.unsent[0], s.unsent[1:]
	return p, nil
}

func (s *outgoingSnapshot) readChunks(count int) error {
	s.unsent = s.unsent[:0]
	for i := 0; i < count && !s.eof; i++ {
		if i == len(s.buffers) {
			s.buffers = append(s.buffers, make([]byte, chunkBytes))
		}
		n, err := io.ReadFull(s.data, s.buffers[i])
		s.eof = errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !s.eof {
			return err
		}
		if n > 0 {
			s.unsent = append(s.unsent, snapshotChunk{data: s.buffers[i][:n]})
		}
	}
	return nil
}

// compareChunks marks the pieces that the peer has.
func (s *outgoingSnapshot) compareChunks() error {
	hashes := make([]byte, 0, maxCompareChunks*compareHashLen)
	for _, p := range s.unsent {
		h := hashChunk(p.data)
		hashes = append(hashes, h[:]...)
	}

	answer, err := s.compare(hashes)
	if err != nil {
		return err
	}
	if len(answer) != len(s.unsent) {
		return fmt.Errorf("raftstore: %v compared %d pieces of %d", s.peer, len(answer), len(s.unsent))
	}
	for i := range s.unsent {
		s.unsent[i].same = answer[i] == 1
	}
	return nil
}

// openPartialFile opens the file for a received state. It may have a part from an earlier attempt.
func openPartialFile(path string) (file *os.File, kept int64, err error) {
	info, err := os.Lstat(path)
	if err == nil && (!info.Mode().IsRegular() || info.Mode().Perm() != 0o600) {
		err = durable.Remove(path)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, 0, err
	}

	if file, err = os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600); err != nil {
		return nil, 0, err
	}
	if info, err = file.Stat(); err != nil {
		return nil, 0, errors.Join(err, file.Close())
	}
	return file, info.Size(), nil
}

// compare answers a frame that compares pieces, and remembers those that are here.
func (s *snapshotReceiver) compare(f mesh.Frame) error {
	hashes := f.Payload[min(compareHeaderLen, len(f.Payload)):]
	if len(f.Payload) < compareHeaderLen || len(hashes)%compareHashLen != 0 || len(hashes) > maxCompareChunks*compareHashLen {
		return errGap
	}
	if len(hashes) == 0 {
		answer := binary.BigEndian.AppendUint64(nil, uint64(s.partialSize))
		s.snapshot.peer.Respond(f.ID, binary.BigEndian.AppendUint32(answer, maxInFlightChunks), nil)
		return nil
	}

	offset := int64(binary.BigEndian.Uint64(f.Payload[8:]))
	if offset < s.written || offset > s.snapshot.req.Size {
		return errGap
	}

	answer := make([]byte, len(hashes)/compareHashLen)
	for i := range answer {
		piece, err := s.chunkAt(offset)
		if err != nil {
			return err
		}
		if len(piece) > 0 && hashChunk(piece) == [compareHashLen]byte(hashes[i*compareHashLen:]) {
			answer[i] = 1
			s.matching[offset] = true
		}
		offset += chunkBytes
	}

	s.snapshot.peer.Respond(f.ID, answer, nil)
	return s.advance()
}

// chunkAt reads a piece that an earlier attempt has received. It returns nil if that attempt did not
// get so far. The result is valid until the next call.
func (s *snapshotReceiver) chunkAt(offset int64) ([]byte, error) {
	size := min(chunkBytes, s.snapshot.req.Size-offset)
	if size <= 0 || offset+size > s.partialSize {
		return nil, nil
	}
	if s.chunkBuf == nil {
		s.chunkBuf = make([]byte, chunkBytes)
	}
	if _, err := s.file.ReadAt(s.chunkBuf[:size], offset); err != nil {
		return nil, fmt.Errorf("read the received part of the state: %w", err)
	}
	return s.chunkBuf[:size], nil
}

// canResume reports whether the next install can use what this one has received.
func canResume(a *incomingSnapshot, err error) bool {
	return errors.Is(err, errSnapshotStalled) || errors.Is(err, errTermOver) || a.ctx.Err() != nil
}

// removePartialFile removes a partly received state whose transfer was never resumed.
func (in *installer) removePartialFile() {
	path := in.node.cfg.State + stagedSuffix
	switch err := os.Remove(path); {
	case err == nil:
		in.log.Info().Str("file", path).Msg("removed a partial snapshot because no member resumed the transfer")
	case !errors.Is(err, os.ErrNotExist):
		in.log.Warn().Err(err).Msg("failed to remove a partial snapshot")
	}
}
