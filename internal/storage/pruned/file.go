package pruned

import (
	"encoding/binary"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// Bucket has the summary as one record, so that no part of it can be missing.
var Bucket = []byte("conclave_pruned")

var keySummary = []byte("summary")

// Write stores the summary. tx must be the transaction that removes the deletions which it has gained.
func (s *Summary) Write(tx *bbolt.Tx) error { return digest.Set(tx, Bucket, keySummary, s.encode()) }

// Load returns the summary of a file that is at revision current, or nil if it has none. In place of a
// damaged summary, it returns one that knows nothing about earlier revisions.
func Load(tx *bbolt.Tx, current int64) *Summary {
	bucket := tx.Bucket(Bucket)
	if bucket == nil {
		return nil
	}

	if s, ok := decode(bucket.Get(keySummary)); ok {
		return s
	}
	return New(current)
}

// sumBytes is the length of the checksum that ends the record. The file may not have digests yet.
const sumBytes = 8

func (s *Summary) encode() []byte {
	b := protowire.AppendVarint(make([]byte, 0, s.Bytes()), uint64(s.floor))
	for _, sp := range s.spans {
		b = protowire.AppendString(b, sp.first)
		b = protowire.AppendString(b, sp.last)
		b = protowire.AppendVarint(b, uint64(sp.newest))
	}
	return binary.BigEndian.AppendUint64(b, digest.Hash(keySummary, b))
}

func decode(record []byte) (s *Summary, ok bool) {
	end := len(record) - sumBytes
	if end < 0 || binary.BigEndian.Uint64(record[end:]) != digest.Hash(keySummary, record[:end]) {
		return nil, false
	}

	f := fields{rest: record[:end]}
	s = New(f.revision())
	for len(f.rest) > 0 {
		s.spans = append(s.spans, span{first: f.key(), last: f.key(), newest: f.revision()})
	}
	return s, !f.bad
}

// fields reads a record. After an error it is bad, and has nothing left.
type fields struct {
	rest []byte
	bad  bool
}

func (f *fields) revision() int64 {
	v, n := protowire.ConsumeVarint(f.rest)
	f.skip(n)
	return int64(v)
}

func (f *fields) key() string {
	v, n := protowire.ConsumeString(f.rest)
	f.skip(n)
	return v
}

func (f *fields) skip(n int) {
	if n < 0 {
		*f = fields{bad: true}
		return
	}
	f.rest = f.rest[n:]
}
