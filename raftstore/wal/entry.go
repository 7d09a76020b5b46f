package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/hashicorp/raft"
)

// entryCodec identifies this encoding of entries in a segment's header. A changed encoding needs
// another number.
const entryCodec = 0x1c0c1

// An encoded entry has these parts, in this order:
//   - the CRC-32C of all that follows, and the size of the whole entry, 4 bytes each, little endian
//   - the entry's type, one byte, with the bit timeless if the entry has no time
//   - varints: its index; its term; how far below its index the newest index on stable storage was
//     when it was written; its time in seconds (signed) and nanoseconds, unless it has none; the
//     length of its extensions
//   - the extensions
//   - the data, up to the end
const (
	entryChecksumLen  = 4
	entryTypeOffset   = 8
	entryFieldsOffset = 9
	flagNoTime        = 0x80
	maxEntryHeaderLen = entryFieldsOffset + 6*binary.MaxVarintLen64
)

// errBadEntry: the bytes are not an encoded entry.
var errBadEntry = errors.New("raftstore: invalid log entry")

// appendEntry appends the encoding of an entry to b. Each entry records synced, the newest index on stable
// storage at that time. Open needs that to distinguish a torn write from damage to synced entries: see tornWrite.
func appendEntry(b []byte, l *raft.Log, synced uint64) []byte {
	start := len(b)
	b = append(b, 0, 0, 0, 0, 0, 0, 0, 0, byte(l.Type)) // the checksum and the size are filled in last
	if l.AppendedAt.IsZero() {
		b[start+entryTypeOffset] |= flagNoTime
	}

	b = binary.AppendUvarint(b, l.Index)
	b = binary.AppendUvarint(b, l.Term)
	b = binary.AppendUvarint(b, l.Index-min(l.Index, synced))
	if !l.AppendedAt.IsZero() {
		b = binary.AppendVarint(b, l.AppendedAt.Unix())
		b = binary.AppendUvarint(b, uint64(l.AppendedAt.Nanosecond()))
	}
	b = binary.AppendUvarint(b, uint64(len(l.Extensions)))
	b = append(b, l.Extensions...)
	b = append(b, l.Data...)

	binary.LittleEndian.PutUint32(b[start+entryChecksumLen:], uint32(len(b)-start))
	binary.LittleEndian.PutUint32(b[start:], crc32.Checksum(b[start+entryChecksumLen:], castagnoli))
	return b
}

// decodeEntry decodes an entry, whose data shares the memory of b. It also returns the newest
// index that was on stable storage when the entry was written.
func decodeEntry(b []byte, l *raft.Log) (synced uint64, err error) {
	*l = raft.Log{}
	if len(b) <= entryTypeOffset {
		return 0, fmt.Errorf("%w: %d bytes", errBadEntry, len(b))
	}
	if size := binary.LittleEndian.Uint32(b[entryChecksumLen:]); uint64(size) != uint64(len(b)) {
		return 0, fmt.Errorf("%w: %d bytes, recorded %d", errBadEntry, len(b), size)
	}
	want := binary.LittleEndian.Uint32(b)
	if got := crc32.Checksum(b[entryChecksumLen:], castagnoli); got != want {
		return 0, fmt.Errorf("%w: checksum %08x, recorded %08x", errBadEntry, got, want)
	}

	r := entryReader{b: b[entryFieldsOffset:]}
	kind := b[entryTypeOffset]
	l.Type = raft.LogType(kind &^ flagNoTime)
	l.Index = r.uvarint()
	l.Term = r.uvarint()
	behind := r.uvarint()
	if kind&flagNoTime == 0 {
		seconds := r.varint()
		nanos := r.uvarint()
		l.AppendedAt = time.Unix(seconds, int64(nanos))
		r.bad = r.bad || nanos >= uint64(time.Second) || l.AppendedAt.IsZero()
	}
	extensions := r.uvarint()
	if r.bad || behind > l.Index || extensions > uint64(len(r.b)) {
		return 0, fmt.Errorf("%w: bad field", errBadEntry)
	}

	if extensions > 0 {
		l.Extensions = r.b[:extensions:extensions]
	}
	if data := r.b[extensions:]; len(data) > 0 {
		l.Data = data
	}
	return l.Index - behind, nil
}

// entryReader reads varints from b. It sets bad if one is missing or malformed.
type entryReader struct {
	b   []byte
	bad bool
}

func (r *entryReader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	return canonicalVarint(r, v, n)
}

func (r *entryReader) varint() int64 {
	v, n := binary.Varint(r.b)
	return canonicalVarint(r, v, n)
}

// canonicalVarint accepts a number that took n bytes, if that is its shortest form. No other one is
// ever written.
func canonicalVarint[T int64 | uint64](r *entryReader, v T, n int) T {
	overlong := n > 1 && r.b[n-1] == 0
	if n <= 0 || overlong {
		r.bad = true
		r.b = nil
		return 0
	}
	r.b = r.b[n:]
	return v
}
