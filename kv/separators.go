package kv

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Separators divide the keys of an inner node among its children: all keys of child i are
// < keys[i], and all keys of child i+1 are >= keys[i]. They never change, so the versions of a node
// share them: most changes happen below it. A search reads little memory outside of this struct.
type separators struct {
	keys []string
	// All keys begin with the same skip bytes. prefix has as many of these as fit. heads has, for
	// each key, the 8 bytes after them.
	skip   int
	prefix [32]byte
	heads  [innerMax - 1]uint64
}

// noSeparators is for a node with one child.
var noSeparators = &separators{}

// newSeparators takes ownership of keys, which must be in order.
func newSeparators(keys []string) *separators {
	if len(keys) == 0 {
		return noSeparators
	}

	s := &separators{keys: keys}
	first, last := keys[0], keys[len(keys)-1]
	for s.skip < min(len(first), len(last)) && first[s.skip] == last[s.skip] {
		s.skip++
	}
	copy(s.prefix[:], first[:s.skip])
	for i, k := range keys {
		s.heads[i] = headOf(k[s.skip:])
	}
	return s
}

// headOf returns the beginning of s as a number. If two heads differ, their strings have the same
// order as the heads. Equal heads say nothing.
func headOf[S string | []byte](s S) uint64 {
	var b [8]byte
	copy(b[:], s)
	return binary.BigEndian.Uint64(b[:])
}

// comparePrefix compares key with the common prefix of all separators. It returns -1 if key sorts before all of them,
// 1 if it sorts after all of them, and 0 if it has the prefix.
func (s *separators) comparePrefix(key []byte) int {
	n := min(s.skip, len(s.prefix))
	c := bytes.Compare(key[:min(n, len(key))], s.prefix[:n])
	if c == 0 && s.skip > n {
		prefixTail := s.keys[0][n:s.skip]
		switch keyTail := key[n:min(s.skip, len(key))]; {
		case string(keyTail) < prefixTail:
			return -1
		case string(keyTail) > prefixTail:
			return 1
		}
	}
	return c
}

// childIndex returns how many separators are <= key. That is the index of the child for key.
func (s *separators) childIndex(key []byte) int {
	lo, hi := 0, len(s.keys)
	if c := s.comparePrefix(key); c < 0 || hi == 0 {
		return 0
	} else if c > 0 {
		return hi
	}

	head := headOf(key[s.skip:])
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if h := s.heads[mid]; head < h || (head == h && string(key) < s.keys[mid]) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	return lo
}

func (s *separators) with(i int, key string) *separators {
	return newSeparators(slices.Concat(s.keys[:i], []string{key}, s.keys[i:]))
}

func (s *separators) without(i int) *separators {
	return newSeparators(slices.Concat(s.keys[:i], s.keys[i+1:]))
}

// split returns the separators before index i, and those after it.
func (s *separators) split(i int) (left, right *separators) {
	return newSeparators(slices.Clone(s.keys[:i])), newSeparators(slices.Clone(s.keys[i+1:]))
}

func (s *separators) join(key string, others *separators) *separators {
	return newSeparators(slices.Concat(s.keys, []string{key}, others.keys))
}
