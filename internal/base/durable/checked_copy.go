package durable

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"syscall"
)

// fileID identifies a file for its lifetime. The inode number alone does not, because it is reused.
type fileID struct {
	Inode uint64
	Born  int64 // nanoseconds since 1970; 0: unknown
}

func idOf(f *os.File) (id fileID) {
	if info, err := f.Stat(); err == nil {
		if s, ok := info.Sys().(*syscall.Stat_t); ok {
			id = fileID{Inode: s.Ino, Born: birthTime(f)}
		}
	}
	return id
}

// origin is the file that a copy was made from.
type origin struct{ Dir, File fileID }

func originOf(f *os.File) origin {
	o := origin{File: idOf(f)}
	if dir, err := os.Open(filepath.Dir(f.Name())); err == nil {
		defer dir.Close()
		o.Dir = idOf(dir)
	}
	return o
}

// compare reports whether current is certainly the same file as o, or has certainly replaced it.
func (o origin) compare(current origin) (same, replaced bool) {
	return o.File == current.File && o.File.Born != 0, o.Dir == current.Dir && o.File != current.File
}

// copyHead begins a copy. Its own checksum follows, and then the content.
type copyHead struct {
	Magic  [8]byte
	Origin origin
	Size   uint64
	Sum    uint32 // of the content
}

var (
	copyMagic  = [8]byte([]byte("conclav1"))
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// fileCopy is a copy whose head is intact.
type fileCopy struct {
	origin origin
	size   uint64
	sum    uint32
	data   []byte
}

func (c fileCopy) describes(data []byte) bool {
	return uint64(len(data)) == c.size && crc32.Checksum(data, castagnoli) == c.sum
}

func (c fileCopy) intact() bool { return c.describes(c.data) }

func encodeCopy(data []byte, from origin) []byte {
	head := copyHead{Magic: copyMagic, Origin: from, Size: uint64(len(data)), Sum: crc32.Checksum(data, castagnoli)}
	raw, _ := binary.Append(nil, binary.BigEndian, head) // fails only for types without a fixed size
	raw = binary.BigEndian.AppendUint32(raw, crc32.Checksum(raw, castagnoli))
	return append(raw, data...)
}

func decodeCopy(raw []byte) (c fileCopy, ok bool) {
	var head copyHead
	n, err := binary.Decode(raw, binary.BigEndian, &head)
	if err != nil || head.Magic != copyMagic {
		return c, false
	}
	data, ok := bytes.CutPrefix(raw[n:], binary.BigEndian.AppendUint32(nil, crc32.Checksum(raw[:n], castagnoli)))
	return fileCopy{origin: head.Origin, size: head.Size, sum: head.Sum, data: data}, ok
}
