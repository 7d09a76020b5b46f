package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A segment has the form of hashicorp/raft-wal 0.4. All numbers are little endian.
//   - The file header identifies the segment: magic number, first index, id, and encoding of the
//     entries, 8 bytes each.
//   - Frames follow. Each has a header of 8 bytes (kind, three zeros, size of the content), and is
//     padded to 8 bytes.
//   - Frames that are written together are a batch: one frame for each entry, and a commit frame. The
//     commit frame has no size, but the CRC-32C of all bytes since the last commit frame. The file
//     header belongs to the first batch.
//   - The last batch of a full segment has an index frame before its commit frame: the offsets of all
//     entries, 4 bytes each.
const (
	segmentHeaderLen = 32
	segmentMagic     = 0x58eb6b0d
	frameHeaderLen   = 8
	// maxEntry is the largest valid size of an encoded entry, in bytes.
	maxEntry = 64 << 20
	// defaultSegmentBytes is the default size of a segment, in bytes. Its last batch may exceed it.
	defaultSegmentBytes = 64 << 20
)

// Kinds of frames.
const (
	frameNone   = iota // nothing was written there
	frameEntry         // an encoded entry
	frameIndex         // offsets of all entries
	frameCommit        // the end of a batch
)

var errTooLarge = errors.New("raftstore: log entry is too large")

// segmentInfo describes a segment in the list of segments. The names of the fields are also
// those in the file.
type segmentInfo struct {
	ID        uint64
	BaseIndex uint64 // of the first entry that was written to it
	MinIndex  uint64 // of the first one that is still in the log
	// MaxIndex is the index of the last entry that is still in the log. IndexStart is where the
	// offsets of the entries are in the file. Both are 0 for the segment that is written to.
	MaxIndex   uint64
	Codec      uint64
	IndexStart uint64
	CreateTime time.Time
	SealTime   time.Time // zero for the segment that is written to
	SizeLimit  uint32
}

func (i segmentInfo) fileName() string { return fmt.Sprintf(segmentName, i.BaseIndex, i.ID) }

const segmentName = "%020d-%016x.wal"

func (i segmentInfo) header() (b [segmentHeaderLen]byte) {
	binary.LittleEndian.PutUint64(b[0:], segmentMagic)
	binary.LittleEndian.PutUint64(b[8:], i.BaseIndex)
	binary.LittleEndian.PutUint64(b[16:], i.ID)
	binary.LittleEndian.PutUint64(b[24:], entryCodec)
	return b
}

type segment struct {
	segmentInfo
	file    *os.File // nil before the first entry
	offsets []uint32 // of the frames of all its entries
	end     int64    // where the next batch begins
}

// last returns the index of the last entry that is in the log, BaseIndex-1 if there is none.
func (s *segment) last() uint64 {
	if s.MaxIndex > 0 {
		return s.MaxIndex
	}
	return s.BaseIndex + uint64(len(s.offsets)) - 1
}

// full reports whether the segment is sealed: it has its index, and no batch can follow.
func (s *segment) full() bool { return s.IndexStart > 0 }

// batch holds the bytes that are written to a segment at once.
type batch struct {
	bytes      []byte
	offsets    []uint32
	indexStart uint64 // 0: the segment is not full yet
}

// encode encodes entries as a batch, in the memory of buf. It adds the index if the segment is
// full with them, or if seal is true.
func (s *segment) encode(buf []byte, logs []*raft.Log, seal bool) (batch, error) {
	// Reserve the largest possible size. Padding is counted as one more frame header for the index and for each entry.
	size := segmentHeaderLen + 4*(len(s.offsets)+len(logs)) + 3*frameHeaderLen
	for _, l := range logs {
		size += frameHeaderLen + maxEntryHeaderLen + len(l.Extensions) + len(l.Data) + frameHeaderLen
	}
	b := batch{bytes: slices.Grow(buf[:0], size), offsets: make([]uint32, 0, len(logs))}

	if s.end == 0 {
		header := s.header()
		b.bytes = append(b.bytes, header[:]...)
	}

	for _, l := range logs {
		frameStart := len(b.bytes)
		b.offsets = append(b.offsets, uint32(s.end)+uint32(frameStart))
		b.bytes = appendEntry(appendFrame(b.bytes, frameEntry, 0), l, logs[0].Index-1)
		size := len(b.bytes) - frameStart - frameHeaderLen
		if size > maxEntry {
			return b, fmt.Errorf("%w: entry %d has %d bytes", errTooLarge, l.Index, size)
		}
		binary.LittleEndian.PutUint32(b.bytes[frameStart+4:], uint32(size)) // fill in the size field of the frame header
		b.bytes = pad(b.bytes)
	}

	// Seal the segment if this batch and a padded index frame exceed its size limit.
	indexBytes := 4 * (len(s.offsets) + len(logs))
	if seal || s.end+int64(len(b.bytes)+frameHeaderLen+indexBytes+indexBytes%frameHeaderLen) > int64(s.SizeLimit) {
		b.bytes = appendFrame(b.bytes, frameIndex, uint32(indexBytes))
		b.indexStart = uint64(s.end) + uint64(len(b.bytes))
		b.bytes = appendOffsets(appendOffsets(b.bytes, s.offsets), b.offsets)
		b.bytes = pad(b.bytes)
	}

	b.bytes = appendFrame(b.bytes, frameCommit, crc32.Checksum(b.bytes, castagnoli))
	return b, nil
}

func appendFrame(b []byte, kind byte, size uint32) []byte {
	return binary.LittleEndian.AppendUint32(append(b, kind, 0, 0, 0), size)
}

func appendOffsets(b []byte, offsets []uint32) []byte {
	for _, o := range offsets {
		b = binary.LittleEndian.AppendUint32(b, o)
	}
	return b
}

// pad adds zeros up to the next frame.
func pad(b []byte) []byte { return append(b, make([]byte, -len(b)&(frameHeaderLen-1))...) }

// recordBatch updates the segment after a batch is on stable storage.
func (s *segment) recordBatch(b batch) {
	s.offsets = append(s.offsets, b.offsets...)
	s.end += int64(len(b.bytes))
	s.IndexStart = b.indexStart
}

// read reads the entry at index. The segment must have it.
func (s *segment) read(index uint64, l *raft.Log) error {
	i := index - s.BaseIndex
	// Read up to the next entry, the index frame or the end of the data. The frame header has the exact size.
	from, to := int64(s.offsets[i]), s.end
	if int(i)+1 < len(s.offsets) {
		to = int64(s.offsets[i+1])
	} else if s.full() {
		to = int64(s.IndexStart) - frameHeaderLen
	}

	b := make([]byte, to-from)
	if _, err := s.file.ReadAt(b, from); err != nil {
		return err
	}

	kind, size, ok := parseFrame([frameHeaderLen]byte(b))
	if !ok || kind != frameEntry || size > int64(len(b)-frameHeaderLen) {
		return fmt.Errorf("%w: no frame at byte %d of %s", errBadEntry, from, s.file.Name())
	}
	_, err := decodeEntry(b[frameHeaderLen:][:size:size], l)
	return err
}
