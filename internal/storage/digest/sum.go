package digest

import (
	"encoding/binary"
	"hash/crc32"
)

// A Sum is the digest of a set of records, or the difference between two digests. The zero value is
// the digest of the empty set.
type Sum struct{ Count, Hash uint64 }

// sumBytes is the length of an encoded Sum.
const sumBytes = 16

// Add adds a record with the given hash.
func (s *Sum) Add(hash uint64) {
	s.Count++
	s.Hash += hash
}

// Remove removes a record with the given hash.
func (s *Sum) Remove(hash uint64) {
	s.Count--
	s.Hash -= hash
}

// Plus returns s with a difference applied.
func (s Sum) Plus(delta Sum) Sum { return Sum{s.Count + delta.Count, s.Hash + delta.Hash} }

// Minus returns the difference between two digests.
func (s Sum) Minus(o Sum) Sum { return Sum{s.Count - o.Count, s.Hash - o.Hash} }

// Encode returns s as the table stores it.
func (s Sum) Encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, sumBytes), s.Count), s.Hash)
}

// Decode is the inverse of Sum.Encode.
func Decode(v []byte) (Sum, bool) {
	if len(v) != sumBytes {
		return Sum{}, false
	}
	return Sum{binary.BigEndian.Uint64(v), binary.BigEndian.Uint64(v[8:])}, true
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Hash returns the hash of a record. It is part of the file format.
func Hash(key, value []byte) uint64 {
	seed := uint32(len(key)) // so that the boundary between key and value counts
	high := crc32.Update(crc32.Update(seed, castagnoli, key), castagnoli, value)
	low := crc32.Update(crc32.Update(seed, crc32.IEEETable, key), crc32.IEEETable, value)
	return Mix(uint64(high)<<32 | uint64(low))
}

// Mix maps numbers to hashes, one to one, so that similar changes of several numbers do not cancel
// out in a sum. It is part of the file format.
func Mix(x uint64) uint64 {
	// This is the SplitMix64 mixing function.
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
