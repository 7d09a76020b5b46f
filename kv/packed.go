package kv

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/kv/compressed"
)

// A record in the file is either plain, which is an encoded mvccpb.KeyValue, or packed: packedMark,
// and then the same fields with the compressed value as field 7 instead of the value. No protobuf
// message begins with packedMark. So a program that does not know packed records refuses them, and
// does not mistake the value for an empty one.
//
// Only the file has packed records. Reading turns them into plain ones.
const (
	packedMark = 0
	tagPacked  = 7<<3 | 2
)

// unmark returns a stored record as an encoding that begins with the key. That of a packed record
// lacks the value. It verifies nothing.
func unmark(stored []byte) (head []byte, packed bool) {
	if n := envelopeLen(stored); n > 0 {
		return stored[n:], stored[0] == markPacked
	}
	if len(stored) > 0 && stored[0] == packedMark {
		return stored[1:], true
	}
	return stored, false
}

// packedValue returns the compressed value of a packed record's head, and removes it from the head.
// It is the last field.
func packedValue(head []byte) (fields, frame []byte, ok bool) {
	for b := head; len(b) > 0; {
		n, width := binary.Uvarint(b[1:])
		if width <= 0 {
			return nil, nil, false
		}

		data := b[1+width:]
		switch tag := b[0]; {
		case tag == tagPacked:
			return head[:len(head)-len(b)], data, n == uint64(len(data))
		case tag&7 == 0: // wire type varint
			b = data
		case tag&7 == 2 && n <= uint64(len(data)): // wire type bytes
			b = data[n:]
		default:
			return nil, nil, false
		}
	}
	return nil, nil, false
}

// PlainLength returns the length of a stored record in its plain form. The record must be in the form of a
// legacy file. Error: ErrCorrupt.
func PlainLength(stored []byte) (int, error) {
	if envelopeLen(stored) > 0 {
		return 0, errSealed
	}
	head, packed := unmark(stored)
	if !packed {
		return len(head), nil
	}

	fields, frame, ok := packedValue(head)
	if !ok {
		return 0, errPacked
	}
	n, err := compressed.Length(frame)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return len(fields) + 1 + varintLen(uint64(n)) + n, nil
}

// StoredKey returns the key of a stored record, and whether it could be decoded. It does not verify
// the record.
func StoredKey(stored []byte) (key []byte, ok bool) {
	head, _ := unmark(stored)
	var r record
	ok = r.decode(head)
	return r.key, ok
}

var errSealed = fmt.Errorf("%w: a record has a checksum where none was expected", ErrCorrupt)

var errPacked = fmt.Errorf("%w: a record with a compressed value cannot be decoded", ErrCorrupt)

// A Decompressor returns the records of a file in their plain form. The zero value is ready for use.
// Safe for concurrent use.
type Decompressor struct{ values compressed.Reader }

// Check returns ErrCorrupt if the file cannot be read because its dictionaries are damaged.
func (d *Decompressor) Check(tx *bbolt.Tx) error {
	if err := d.values.Check(tx); err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return nil
}

// Plain returns the plain form of a record of a legacy file: a plain record itself, and otherwise one that
// replaces the content of buf, if it fits in there. tx is the transaction that the record was read
// in. It refuses records with checksums, which only a RecordReader can verify. Error: ErrCorrupt.
func (d *Decompressor) Plain(tx *bbolt.Tx, stored, buf []byte) ([]byte, error) {
	if envelopeLen(stored) > 0 {
		return nil, errSealed
	}
	head, packed := unmark(stored)
	if !packed {
		return stored, nil
	}

	fields, frame, ok := packedValue(head)
	var r record
	if !ok || !r.decode(fields) || r.size() != len(fields) {
		return nil, errPacked
	}
	return d.unpack(tx, r, frame, buf)
}

// unpack returns the plain form of a record with a compressed value, in buf if it fits in there.
func (d *Decompressor) unpack(tx *bbolt.Tx, r record, frame, buf []byte) ([]byte, error) {
	n, err := compressed.Length(frame)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}

	r.value = nil
	if size := r.size() + 1 + varintLen(uint64(n)) + n; cap(buf) < size {
		buf = make([]byte, 0, size)
	}

	lease := r.lease // follows the value
	r.lease = 0
	out := binary.AppendUvarint(append(r.appendTo(buf[:0]), tagValue), uint64(n))
	if out, err = d.values.Append(tx, out, frame); err != nil {
		return nil, fmt.Errorf("%w: the value of key %q: %w", ErrCorrupt, r.key, err)
	}
	return appendIntField(out, tagLease, lease), nil
}

// A Compressor compresses the values of records on their way into a file. A nil *Compressor leaves
// all records plain. Only one goroutine at a time may use it.
type Compressor struct {
	values *compressed.Writer
	plain  []byte // reused
	packed []byte // reused
}

// NewCompressor returns a Compressor for one file.
func NewCompressor() *Compressor {
	return &Compressor{values: compressed.NewWriter(compressed.DefaultLimits)}
}

// Begin prepares a transaction that writes records. With learn it may add a dictionary for values to
// the file.
func (c *Compressor) Begin(tx *bbolt.Tx, learn bool) error {
	if c == nil {
		return nil
	}
	return c.values.Begin(tx, learn)
}

// Pack returns a record as it should be stored. Records that would hardly shrink stay plain, and so
// do those of other programs that encode their fields in another way: decompression must restore
// the same bytes.
func (c *Compressor) Pack(plain []byte) []byte {
	if c == nil {
		return plain
	}

	var r record
	if !r.decode(plain) || len(r.value) == 0 {
		return plain
	}
	if c.plain = r.appendTo(c.plain[:0]); !bytes.Equal(c.plain, plain) {
		return plain
	}

	var ok bool
	if c.packed, ok = c.values.Append(c.packed[:0], r.key, r.value); !ok {
		return plain
	}

	r.value = nil
	out := make([]byte, 1, 1+r.size()+bytesFieldLen(c.packed)) // packedMark
	return appendBytesField(r.appendTo(out), tagPacked, c.packed)
}
