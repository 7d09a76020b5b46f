package wal

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/problem"
)

// ErrCorrupt: the log on disk differs from what was written. The lost entries may have been
// acknowledged, so the member must not continue without them.
var ErrCorrupt = errors.New("raftstore: the log is damaged")

// WayBack tells a user what to do about a log that cannot be used.
const WayBack = `replace this member: run "conclave member readmit NAME" on the cluster. Only after that succeeds, run "conclave reset" on this host, ` +
	`and start with the flags that readmit prints (--initial-cluster-state existing). ` +
	`If the quorum is permanently lost, run "conclave recover" on an intact member, or restore a backup`

// damaged returns the error for a file of the log that differs from what was written.
func damaged(path string, offset int64, reason string) error {
	return problem.WithRemedies(problem.UnusableLog, &damageError{path, offset, reason}, problem.Do(WayBack))
}

// damageError is an ErrCorrupt in one file.
type damageError struct {
	path   string
	offset int64
	reason string
}

func (e *damageError) Error() string {
	return fmt.Sprintf("%v: %s", ErrCorrupt, Describe(e))
}

func (e *damageError) Unwrap() error { return ErrCorrupt }

// Describe returns what is damaged according to an error of this package, without advice.
func Describe(damage error) string {
	if e, ok := errors.AsType[*damageError](damage); ok {
		return fmt.Sprintf("%s at byte %d: %s", e.path, e.offset, e.reason)
	}
	return damage.Error()
}

// segmentScan reads a segment and checks everything in it.
type segmentScan struct {
	path    string
	info    segmentInfo
	file    *bufio.Reader
	onEntry func(e scannedEntry) // called for each entry of a whole batch

	offset  int64    // of the next frame
	crc     uint32   // of the batch so far
	payload []byte   // of the frame read last, with its padding
	offsets []uint32 // of entry frames
	batch   []scannedEntry
	faults  []fault // frames of the batch that differ from what was written

	begin int64  // offset of the last whole batch
	end   int64  // offset after the last whole batch
	next  uint64 // index after the last entry of the whole batches
	index int64  // offset of the entries' offsets; 0: the segment is not sealed
	// certainUpTo is the offset up to which the positions of frames are certain. Beyond the whole
	// batches, a position is certain if headers and contents agree on the sizes of all frames
	// before it.
	certainUpTo int64
}

// scannedEntry holds the facts about an entry until its batch is known to be whole.
type scannedEntry struct {
	index, commit uint64 // commit is the commit index that it records
	size          int
}

// fault is a frame that differs from what was written. corrupt means that the difference is in a sector that is
// not blank: the sector of the frame's header, or one with a flipped bit.
type fault struct {
	from, to int64
	corrupt  bool
}

// scanStop is the reason why a scan ended.
type scanStop int

const (
	stopZero     scanStop = iota // a frame header of zeros, as after the last batch
	stopHeader                   // an invalid frame header
	stopChecksum                 // a batch whose checksum is wrong
	stopSealed                   // the end of the batch that seals the segment
)

// scanBuffer is how many bytes are read at once.
const scanBuffer = 256 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var zeros [scanBuffer]byte

func newSegmentScan(path string, file *os.File, info segmentInfo, entry func(scannedEntry)) *segmentScan {
	buf := scanBuffer
	if stat, err := file.Stat(); err == nil {
		buf = int(min(stat.Size(), scanBuffer))
	}
	return &segmentScan{path: path, info: info, file: bufio.NewReaderSize(file, buf), onEntry: entry, next: info.BaseIndex}
}

// run reads batches until one is not intact. It returns the reason, and the offset of the frame
// at which it stopped. Errors: those of reading.
func (s *segmentScan) run() (scanStop, int64, error) {
	if err := s.readHeader(); err != nil {
		return 0, 0, err
	}

	for {
		at := s.offset
		var head [frameHeaderLen]byte
		if err := s.read(head[:]); err != nil {
			return 0, at, err
		}
		kind, size, ok := parseFrame(head)
		badIndexSize := kind == frameIndex && size != int64(4*len(s.offsets)) // an index frame has a 4-byte offset for each entry
		if !ok || badIndexSize {
			return stopHeader, at, nil
		}

		switch kind {
		case frameNone:
			return stopZero, at, nil
		case frameCommit:
			if s.crc != uint32(size) || len(s.faults) > 0 {
				return stopChecksum, at, nil
			}
			s.commit()
			if s.index > 0 {
				return stopSealed, s.offset, nil
			}
			continue
		}

		s.crc = crc32.Update(s.crc, castagnoli, head[:])
		if err := s.readBody(at, kind, size); err != nil {
			return 0, at, err
		}
	}
}

// parseFrame decodes a frame header. For a commit frame, size is the checksum of the batch.
func parseFrame(head [frameHeaderLen]byte) (kind uint8, size int64, ok bool) {
	kind = head[0]
	size = int64(binary.LittleEndian.Uint32(head[4:]))
	switch reserved := head[1] | head[2] | head[3]; {
	case reserved != 0 || kind > frameCommit:
		return 0, 0, false
	case kind == frameNone:
		return kind, 0, size == 0
	case kind == frameEntry:
		return kind, size, size <= maxEntry
	default:
		return kind, size, true
	}
}

// read fills b from the file. Beyond the end of the file it reads zeros.
func (s *segmentScan) read(b []byte) error {
	n, err := io.ReadFull(s.file, b)
	s.offset += int64(len(b))
	if err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF) {
		clear(b[n:])
		err = nil
	}
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	return nil
}

// readHeader reads the file header, which is part of the first batch.
func (s *segmentScan) readHeader() error {
	var got [segmentHeaderLen]byte
	if err := s.read(got[:]); err != nil {
		return err
	}
	if got != s.info.header() {
		s.faults = append(s.faults, fault{0, segmentHeaderLen, false})
	}
	s.crc = crc32.Checksum(got[:], castagnoli)
	s.certainUpTo = s.offset
	return nil
}

// readBody reads the content of a frame, and records a fault if it differs from what was written.
func (s *segmentScan) readBody(at int64, kind uint8, size int64) error {
	padded := int((size + frameHeaderLen - 1) &^ (frameHeaderLen - 1))
	if cap(s.payload) < padded {
		s.payload = make([]byte, padded)
	}
	s.payload = s.payload[:padded]
	if err := s.read(s.payload); err != nil {
		return err
	}
	s.crc = crc32.Update(s.crc, castagnoli, s.payload)

	known := s.certainUpTo == at // the frame's position is certain, and so is its size
	if kind == frameIndex {
		s.index = at + frameHeaderLen
		if !bytes.Equal(s.payload, pad(appendOffsets(nil, s.offsets))) {
			s.faults = append(s.faults, fault{at, s.offset, false})
		}
		return nil
	}

	s.offsets = append(s.offsets, uint32(at))
	var l raft.Log
	want := s.next + uint64(len(s.batch))
	if _, err := decodeEntry(s.payload[:size], &l); err != nil || l.Index != want {
		// The bytes in the same sector as the frame header were written with it, so a torn write cannot explain them.
		inSector := min(int64(padded), sectorSize-1-(at+frameHeaderLen-1)%sectorSize)
		wrong := !beginsEntry(s.payload[:inSector], size, want) || flippedBit(s.payload[:size], at+frameHeaderLen)
		s.faults = append(s.faults, fault{at, s.offset, wrong})
		known = known && !wrong && inSector >= entryTypeOffset
	}

	if known {
		s.certainUpTo = s.offset
	}
	s.batch = append(s.batch, scannedEntry{l.Index, RecordedCommit(&l), Size(&l)})
	return nil
}

// beginsEntry reports whether b can be the beginning of an encoded entry.
func beginsEntry(b []byte, size int64, index uint64) bool {
	if len(b) >= entryTypeOffset && int64(binary.LittleEndian.Uint32(b[entryChecksumLen:])) != size {
		return false
	}
	if len(b) <= entryFieldsOffset {
		return true
	}
	got, n := binary.Uvarint(b[entryFieldsOffset:])
	return n == 0 || (n > 0 && got == index)
}

// commit adds a whole batch to the result of the scan.
func (s *segmentScan) commit() {
	for _, e := range s.batch {
		s.onEntry(e)
	}
	s.next += uint64(len(s.batch))
	s.batch = s.batch[:0]
	s.crc = 0
	s.begin, s.end, s.certainUpTo = s.end, s.offset, s.offset
}

// resyncLastBatch writes the last whole batch again, and syncs it. The process that wrote it may
// have been killed before the sync, or have ended because the sync failed. Then the batch is
// only in the kernel's cache, and the kernel may believe that it is on the disk.
func (s *segmentScan) resyncLastBatch(file *os.File) error {
	batch := make([]byte, s.end-s.begin)
	_, err := file.ReadAt(batch, s.begin)
	if err == nil {
		_, err = file.WriteAt(batch, s.begin)
	}
	if err == nil {
		err = file.Sync()
	}
	if err != nil {
		return fmt.Errorf("sync the end of the log: %w", err)
	}
	return nil
}
