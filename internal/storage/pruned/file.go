package pruned

import (
	"encoding/binary"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// Bucket has the summary as one record, so that no part of it can be missing.
var Bucket = []byte("conclave_pruned")

// Key is the key of that record.
var Key = []byte("summary")

// sumBytes is the length of the checksum that ends the record. The file may not have digests yet.
const sumBytes = 8

// Encode returns the record of a summary.
func (s *Summary) Encode() []byte {
	b := protowire.AppendVarint(make([]byte, 0, s.Bytes()), uint64(s.floor))
	for _, sp := range s.spans {
		b = protowire.AppendString(b, sp.first)
		b = protowire.AppendString(b, sp.last)
		b = protowire.AppendVarint(b, uint64(sp.newest))
	}
	return binary.BigEndian.AppendUint64(b, digest.Hash(Key, b))
}

// Decode is the inverse of Encode. ok is false for a damaged record.
func Decode(record []byte) (s *Summary, ok bool) {
	end := len(record) - sumBytes
	if end < 0 || binary.BigEndian.Uint64(record[end:]) != digest.Hash(Key, record[:end]) {
		return nil, false
	}

	f := decoder{rest: record[:end]}
	s = New(f.revision())
	for len(f.rest) > 0 {
		s.spans = append(s.spans, span{first: f.key(), last: f.key(), newest: f.revision()})
	}
	return s, !f.bad
}

// decoder reads a record. After an error it is bad, and has nothing left.
type decoder struct {
	rest []byte
	bad  bool
}

func (f *decoder) revision() int64 {
	v, n := protowire.ConsumeVarint(f.rest)
	f.skip(n)
	return int64(v)
}

func (f *decoder) key() string {
	v, n := protowire.ConsumeString(f.rest)
	f.skip(n)
	return v
}

func (f *decoder) skip(n int) {
	if n < 0 {
		*f = decoder{bad: true}
		return
	}
	f.rest = f.rest[n:]
}
