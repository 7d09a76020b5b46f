package etcdwal

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
)

// The kinds of records.
const (
	kindMetadata = iota + 1
	kindEntry
	kindState
	kindChecksum
	kindSnapshot
)

const (
	frameBytes = 8 // the length before each record
	// A file is preallocated with zeros, so a length of 0 marks its end.
	lengthBits = 56
	paddedBit  = 1 << 63
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A checksum continues over the data of all records in all files.
type checksum struct {
	sum     uint32
	started bool
}

type recordReader struct {
	r         *bufio.Reader
	remaining int64 // unread bytes of the file
	chain     *checksum
	buf       []byte

	offset int64 // where the next record begins
	kind   uint64
	data   []byte // valid until the next read
}

func newRecordReader(r io.Reader, size int64, chain *checksum) *recordReader {
	return &recordReader{r: bufio.NewReaderSize(r, 1<<20), remaining: size, chain: chain}
}

// read reads the next record, and reports whether there was one.
func (r *recordReader) read() (more bool, err error) {
	if r.remaining < frameBytes {
		return false, nil
	}

	var head [frameBytes]byte
	if _, err := io.ReadFull(r.r, head[:]); err != nil {
		return false, err
	}
	length := binary.LittleEndian.Uint64(head[:])
	if length == 0 {
		return false, nil
	}

	// The low 56 bits are the size. If the top bit is set, the low 3 bits of the top byte are the length of the padding.
	size := int64(length & (1<<lengthBits - 1))
	padding := int64(0)
	if length&paddedBit != 0 {
		padding = int64(length >> lengthBits & 7)
	}
	if size+padding > r.remaining-frameBytes {
		return false, fmt.Errorf("record of %d bytes exceeds the remaining %d bytes", size, r.remaining-frameBytes)
	}

	if int64(cap(r.buf)) < size+padding {
		r.buf = make([]byte, size+padding)
	}
	buf := r.buf[:size+padding]
	if _, err := io.ReadFull(r.r, buf); err != nil {
		return false, err
	}

	m, err := parse(buf[:size])
	if err != nil {
		return false, err
	}
	if err := r.chain.check(m); err != nil {
		return false, err
	}

	r.kind = m.number(recordType)
	r.data = m.bytes(recordData)
	r.remaining -= frameBytes + size + padding
	r.offset += frameBytes + size + padding
	return true, nil
}

// check continues the checksum over a record. A file begins with a record of the kind checksum,
// which has the checksum at the end of the previous file. Before the first of these, nothing
// can be checked.
func (c *checksum) check(m message) error {
	want := uint32(m.number(recordCRC))
	if m.number(recordType) != kindChecksum {
		c.sum = crc32.Update(c.sum, castagnoli, m.bytes(recordData))
	} else if !c.started {
		c.sum = want
		c.started = true
	}
	if c.sum != want {
		return errors.New("checksum mismatch")
	}
	return nil
}

// A message is the fields of a protobuf message. The form of the few that are read here
// is fixed for as long as etcd reads its own old logs.
type message []field

type field struct {
	number int32
	value  uint64
	data   []byte // of a field that has a length
}

func parse(raw []byte) (message, error) {
	var m message
	for len(raw) > 0 {
		number, kind, n := protowire.ConsumeTag(raw)
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		raw = raw[n:]

		f := field{number: int32(number)}
		switch kind {
		case protowire.VarintType:
			f.value, n = protowire.ConsumeVarint(raw)
		case protowire.BytesType:
			f.data, n = protowire.ConsumeBytes(raw)
		default:
			n = protowire.ConsumeFieldValue(number, kind, raw)
		}
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		raw = raw[n:]
		m = append(m, f)
	}
	return m, nil
}

// last returns the last occurrence of a field, or the zero field.
func (m message) last(fieldNumber int32) (last field) {
	for _, f := range m {
		if f.number == fieldNumber {
			last = f
		}
	}
	return last
}

func (m message) number(fieldNumber int32) uint64 { return m.last(fieldNumber).value }
func (m message) bytes(fieldNumber int32) []byte  { return m.last(fieldNumber).data }
