package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"os"

	"github.com/hashicorp/raft"
)

// sectorSize is the number of bytes that a disk, and the kernel, writes either completely or not at
// all.
const sectorSize = 512

// tornWrite holds the bytes after the last whole batch of the segment that is written to. They are
// either a torn write or damage. A crash tears the batch that is being written, which was not
// acknowledged yet. Damage concerns batches that were on stable storage.
//
// One call writes a batch into space that is zero, and the next batch is written only when that
// one is on stable storage. So in a torn batch each sector is either right or zero, and only
// zeros follow it. Everything else is damage. etcd's log distinguishes them in the same way
// (wal/decoder.go, isTornEntry). These are the signs of damage:
//   - a frame header that is wrong, and not in a sector of zeros
//   - an entry that is wrong although none of its sectors is zero
//   - an entry that is wrong by one bit, in a sector that is not zero
//   - bytes after a batch that has its commit frame
//   - an entry that was written when the missing ones were already on stable storage
//   - a log that ends before an index that the list of segments has recorded
//
// One kind of damage looks like a torn write, and so those entries are lost: damage to the very
// last batch that turns whole sectors into zeros, or that changes several bits of an entry with such sectors.
// Open detects even that if the log was closed properly after the batch, or the list of segments was written
// since.
type tornWrite struct {
	scan *segmentScan
	stop scanStop
	at   int64  // of the frame at which the scan stopped
	rest []byte // from the end of the last whole batch to the last byte that is not zero
}

// readTornWrite reads the bytes after the last whole batch. It returns nil if all of them are zero.
func readTornWrite(file *os.File, scan *segmentScan, stop scanStop, at int64) (*tornWrite, error) {
	used, err := lastByte(file, scan.end)
	if err != nil || used == scan.end {
		return nil, err
	}
	t := &tornWrite{scan: scan, stop: stop, at: at, rest: make([]byte, used-scan.end)}
	if _, err := file.ReadAt(t.rest, scan.end); err != nil {
		return nil, fmt.Errorf("read log: %w", err)
	}
	return t, nil
}

// lastByte returns the offset after the last byte that is not zero, or from if there is none
// from there on.
func lastByte(file *os.File, from int64) (int64, error) {
	last := from
	buf := make([]byte, scanBuffer)
	for at := from; ; {
		n, err := file.ReadAt(buf, at)
		if !bytes.Equal(buf[:n], zeros[:n]) {
			last = at + int64(len(bytes.TrimRight(buf[:n], "\x00")))
		}
		at += int64(n)
		if errors.Is(err, io.EOF) {
			return last, nil
		}
		if err != nil {
			return 0, fmt.Errorf("read log: %w", err)
		}
	}
}

// check returns an error if the bytes are damage and not a torn write.
func (t *tornWrite) check() error {
	s := t.scan
	switch {
	case t.stop == stopSealed:
		return damaged(s.path, s.end, "unexpected data after the end of a sealed segment")
	case t.stop == stopHeader:
		return damaged(s.path, t.at, "invalid frame header")
	case t.stop == stopChecksum && t.at+frameHeaderLen < s.end+int64(len(t.rest)):
		return damaged(s.path, s.end, "a batch of entries is corrupt, and more batches follow it")
	case t.stop == stopChecksum && len(s.faults) == 0:
		return damaged(s.path, t.at, "checksum mismatch in a batch of entries")
	case t.stop == stopZero && !t.isZero(t.at/sectorSize*sectorSize, (t.at/sectorSize+1)*sectorSize):
		return damaged(s.path, t.at, "missing frame header")
	}

	for _, f := range s.faults {
		if f.corrupt || !t.hasZeroSector(f.from, f.to) {
			return damaged(s.path, f.from, "corrupt frame")
		}
	}
	if t.endsWithCommit() && !t.hasZeroSector(s.end, s.end+int64(len(t.rest))) {
		return damaged(s.path, s.end, "a batch of entries is complete but corrupt")
	}
	return t.checkLater()
}

// flippedBit reports whether one bit explains the wrong checksum of the encoded entry at an offset, and
// a torn write does not explain that bit. The difference between the checksums gives its position.
func flippedBit(entry []byte, offset int64) bool {
	if len(entry) <= entryFieldsOffset {
		return false
	}

	difference := binary.LittleEndian.Uint32(entry) ^ crc32.Checksum(entry[entryChecksumLen:], castagnoli)
	flippedByte := int64(-1)
	if bits.OnesCount32(difference) == 1 {
		flippedByte = 0 // in the checksum itself
	}

	// A CRC is linear, so the effect of flipping a bit depends only on its distance from the end. Step the
	// CRC register once for each bit, from the last one backward, until that effect equals the difference.
	for bit, effect := 8*int64(len(entry))-1, uint32(1); flippedByte < 0 && bit >= 8*entryChecksumLen; bit-- {
		if effect = effect>>1 ^ crc32.Castagnoli*(effect&1); effect == difference {
			flippedByte = bit / 8
		}
	}

	// A torn write leaves whole sectors zero, so it cannot explain a bit in a sector with data.
	sectorStart := (offset+flippedByte)/sectorSize*sectorSize - offset
	return flippedByte >= 0 && len(bytes.TrimRight(entry[max(sectorStart, 0):min(sectorStart+sectorSize, int64(len(entry)))], "\x00")) > 0
}

// endsWithCommit reports whether the last bytes can be a commit frame. They must look like one, and
// must not be part of an entry, whose data may look like anything.
func (t *tornWrite) endsWithCommit() bool {
	if t.scan.end+int64(len(t.rest)) <= t.scan.certainUpTo {
		return false
	}
	// t.rest lacks its trailing zeros, so pad it to the frame alignment first.
	n := (len(t.rest) + frameHeaderLen - 1) &^ (frameHeaderLen - 1)
	last := append(t.rest[:len(t.rest):len(t.rest)], make([]byte, n-len(t.rest))...)[n-frameHeaderLen:]
	kind, _, ok := parseFrame([frameHeaderLen]byte(last))
	return ok && kind == frameCommit
}

// maxLaterScanBytes bounds the bytes that checkLater decodes, because a client can send data that
// looks like many entries.
const maxLaterScanBytes = 1 << 30

// checkLater returns an error if it finds an entry that was written when the missing ones were
// already on stable storage. It searches after the frames whose positions are certain.
func (t *tornWrite) checkLater() error {
	s := t.scan
	decodedBytes := int64(0)
	for at := max(s.certainUpTo-s.end, 0); at+frameHeaderLen <= int64(len(t.rest)) && decodedBytes < maxLaterScanBytes; at += frameHeaderLen {
		kind, size, ok := parseFrame([frameHeaderLen]byte(t.rest[at:]))
		if !ok || kind != frameEntry || at+frameHeaderLen+size > int64(len(t.rest)) {
			continue
		}
		var l raft.Log
		synced, err := decodeEntry(t.rest[at+frameHeaderLen:][:size], &l)
		if err == nil && synced >= s.next {
			return damaged(s.path, s.end, fmt.Sprintf("entries from %d on are missing, but entry %d was written when %d was on stable storage",
				s.next, l.Index, synced))
		}
		decodedBytes += size
	}
	return nil
}

// hasZeroSector reports whether a part of the file has a sector of zeros. Only the bytes of a sector
// that belong to the batch count.
func (t *tornWrite) hasZeroSector(from, to int64) bool {
	for at := from / sectorSize * sectorSize; at < to; at += sectorSize {
		if t.isZero(at, at+sectorSize) {
			return true
		}
	}
	return false
}

// isZero reports whether a part of the file after the whole batches has only zeros.
func (t *tornWrite) isZero(from, to int64) bool {
	from = max(from-t.scan.end, 0)
	to = min(to-t.scan.end, int64(len(t.rest)))
	for ; from < to; from++ {
		if t.rest[from] != 0 {
			return false
		}
	}
	return true
}

// erase overwrites the torn write with zeros, durably. Otherwise its last frames would remain
// after a shorter batch.
func (t *tornWrite) erase(file *os.File) error {
	clear(t.rest)
	if _, err := file.WriteAt(t.rest, t.scan.end); err != nil {
		return fmt.Errorf("erase a torn write: %w", err)
	}
	if err := file.Sync(); err != nil {
		return fmt.Errorf("erase a torn write: %w", err)
	}
	return nil
}
