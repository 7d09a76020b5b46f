package wal

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// segmentWalk finds the intact entries in a segment that may be damaged.
//
// A checksum alone does not identify an entry, because clients can store data that looks like one.
// So an entry counts only if its position is certain, in one of two ways:
//   - The frames before it lead to it from the start of the file. A damaged entry can be skipped if
//     its frame header and its own fields agree on its size, and it has the expected index.
//   - It is in an unbroken run of intact batches that continues to the end of the data. A run inside
//     an entry's data would have to continue through that entry's commit frame, whose checksum
//     covers a time in nanoseconds that no client knows.
type segmentWalk struct {
	data []byte
	base uint64
	// used is the offset from which the file is blank, except for at most one flipped byte.
	used int64

	locations []entryLocation // of the entries from base on
	sealed    bool            // the walk reached the index frame
	// complete: the walk reached the end of the last batch, so the segment has no further entries.
	complete bool
}

// entryLocation is where an intact entry is encoded. It is zero for a damaged entry.
type entryLocation struct {
	path     string
	at, size int64
	term     uint64
}

// walkSegment walks the content of a segment whose first entry is base.
func walkSegment(data []byte, base uint64) *segmentWalk {
	w := &segmentWalk{data: data, base: base}
	if trimmed := trimZeros(data); len(trimmed) > 0 {
		w.used = int64(len(trimZeros(trimmed[:len(trimmed)-1])))
	}
	at := w.walkFromStart()
	if !w.complete {
		w.resume(at)
	}
	return w
}

// trimZeros removes trailing zeros. It compares whole blocks, because most of a segment may be blank.
func trimZeros(data []byte) []byte {
	for bytes.HasSuffix(data, zeros[:]) {
		data = data[:len(data)-len(zeros)]
	}
	return bytes.TrimRight(data, "\x00")
}

func (w *segmentWalk) next() uint64 { return w.base + uint64(len(w.locations)) }

// frame decodes the frame header at an offset. An invalid header has the kind frameNone.
func (w *segmentWalk) frame(at int64) (kind uint8, size int64, ok bool) {
	if at+frameHeaderLen <= int64(len(w.data)) {
		if kind, size, ok = parseFrame([frameHeaderLen]byte(w.data[at:])); ok {
			return kind, size, true
		}
	}
	return frameNone, 0, false
}

// frameEnd returns the offset after a frame whose content has the given size.
func frameEnd(at, size int64) int64 {
	return at + frameHeaderLen + (size+frameHeaderLen-1)&^(frameHeaderLen-1)
}

// entry decodes the entry in the frame at an offset, whatever the frame header says. Its index is 0
// if there is no intact entry. first reports whether it began a batch.
func (w *segmentWalk) entry(at int64) (p entryLocation, index uint64, first bool) {
	content := w.data[min(at+frameHeaderLen, int64(len(w.data))):]
	if len(content) < entryFieldsOffset {
		return entryLocation{}, 0, false
	}
	size := int64(binary.LittleEndian.Uint32(content[entryChecksumLen:]))
	if size > int64(len(content)) {
		return entryLocation{}, 0, false
	}
	var l raft.Log
	synced, err := decodeEntry(content[:size], &l)
	if err != nil {
		return entryLocation{}, 0, false
	}
	return entryLocation{at: at + frameHeaderLen, size: size, term: l.Term}, l.Index, synced+1 == l.Index
}

// walkFromStart walks from the start of the file while positions are certain. It returns where it stopped.
func (w *segmentWalk) walkFromStart() int64 {
	at := int64(segmentHeaderLen)
	inBatch := false
	for {
		if p, index, _ := w.entry(at); index == w.next() {
			w.locations = append(w.locations, p)
			at = frameEnd(at, p.size)
			inBatch = true
			continue
		}

		kind, size, _ := w.frame(at)
		switch {
		case kind == frameEntry && w.canSkip(at, size):
			w.locations = append(w.locations, entryLocation{})
			at = frameEnd(at, size)
			inBatch = true
		case kind == frameIndex && size == int64(4*len(w.locations)) && size > 0:
			w.sealed = true
			w.complete = true
			return at
		case inBatch && (kind == frameCommit || w.damagedCommit(at)):
			at += frameHeaderLen
			inBatch = false
		default:
			w.complete = !inBatch && at >= w.used && at+frameHeaderLen <= int64(len(w.data))
			return at
		}
	}
}

// canSkip reports whether the damaged entry at an offset has the next index, and the size in its frame header.
func (w *segmentWalk) canSkip(at, size int64) bool {
	fits := size > entryFieldsOffset && frameEnd(at, size) <= int64(len(w.data))
	return fits && beginsEntry(w.data[at+frameHeaderLen:][:size], size, w.next())
}

// damagedCommit reports whether the frame at an offset can only have been a commit frame: the next
// entry follows it directly, or it has an invalid header and nothing follows it.
func (w *segmentWalk) damagedCommit(at int64) bool {
	_, index, _ := w.entry(at + frameHeaderLen)
	_, _, valid := w.frame(at)
	lastFrame := at < w.used && w.used <= at+frameHeaderLen
	return index == w.next() || (!valid && lastFrame)
}

// resume searches for the run of batches that continues to the end of the data, after the position
// was lost at from. The entries before that run count as damaged.
func (w *segmentWalk) resume(from int64) {
	for at, decodedBytes := from+frameHeaderLen, int64(0); at < w.used && decodedBytes < maxLaterScanBytes; at += frameHeaderLen {
		kind, size, _ := w.frame(at)
		if kind != frameEntry {
			continue
		}
		decodedBytes += min(size, w.used-at)
		_, index, beginsBatch := w.entry(at)
		// A run must begin a batch, and the skipped bytes must have space for a frame of each missing entry.
		if !beginsBatch || index <= w.next() || index-w.next() > uint64(at-from)/frameHeaderLen {
			continue
		}

		run, sealed, end, stopped := w.batches(at, index)
		if end >= w.used {
			w.locations = append(append(w.locations, make([]entryLocation, index-w.next())...), run...)
			w.sealed = sealed
			w.complete = sealed || end+frameHeaderLen <= int64(len(w.data))
			return
		}
		decodedBytes += stopped - end
		at = max(at, end-frameHeaderLen)
	}
}

// batches reads intact batches from an offset on, whose first entry is index. It returns their
// entries, the offset after them, and the offset at which it stopped reading.
func (w *segmentWalk) batches(at int64, index uint64) (run []entryLocation, sealed bool, end, stopped int64) {
	end = at
	intact := 0
	indexed := false

	for !sealed {
		kind, size, _ := w.frame(at)
		next := index + uint64(len(run))
		if p, got, _ := w.entry(at); kind == frameEntry && got == next && p.size == size {
			run = append(run, p)
			at = frameEnd(at, size)
		} else if kind == frameIndex && size == int64(4*(next-w.base)) {
			indexed = true
			at = frameEnd(at, size)
		} else if kind == frameCommit && at > end && uint32(size) == crc32.Checksum(w.data[end:at], castagnoli) {
			at += frameHeaderLen
			end = at
			intact = len(run)
			sealed = indexed
		} else {
			break
		}
	}

	return run[:intact], sealed, end, at
}
