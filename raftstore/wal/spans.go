package wal

import "sort"

// spanBytes is the distance between two marks of spans, in bytes.
const spanBytes = 256 << 10

// spans tells how many bytes the entries of a log have from any index on, exact to spanBytes.
type spans struct {
	marks []spanMark
	next  int64 // bytes before the next entry; removed ones at the head still count
}

// spanMark holds how many bytes were stored before the entry at index.
type spanMark struct {
	index  uint64
	before int64
}

// add counts an entry at the end.
func (s *spans) add(index uint64, size int) {
	if n := len(s.marks); n == 0 || s.next-s.marks[n-1].before >= spanBytes {
		s.marks = append(s.marks, spanMark{index, s.next})
	}
	s.next += int64(size)
}

// dropHead removes the entries below index.
func (s *spans) dropHead(index uint64) {
	// Keep the last mark at or before index, and move it up to index.
	n := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index > index })
	if n > 1 {
		s.marks = append(s.marks[:0], s.marks[n-1:]...)
	}
	if len(s.marks) > 0 && s.marks[0].index < index {
		s.marks[0].index = index
	}
}

// dropTail removes the marks from index on. The bytes between index and the first removed mark remain counted.
func (s *spans) dropTail(index uint64) {
	n := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index >= index })
	if n < len(s.marks) {
		s.next = s.marks[n].before
		s.marks = s.marks[:n]
	}
}

// total returns the size of all entries in bytes.
func (s *spans) total() int64 {
	if len(s.marks) == 0 {
		return 0
	}
	return s.next - s.marks[0].before
}

// between returns the bytes between the outermost marks from first to last.
func (s *spans) between(first, last uint64) int64 {
	from := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index >= first })
	end := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index > last })
	if from >= end {
		return 0
	}
	return s.marks[end-1].before - s.marks[from].before
}

// within returns the lowest marked index from which the entries take at most maxBytes, or math.MaxUint64 if there
// is none.
func (s *spans) within(maxBytes int64) uint64 {
	n := sort.Search(len(s.marks), func(i int) bool { return s.next-s.marks[i].before <= maxBytes })
	if n == len(s.marks) {
		return ^uint64(0)
	}
	return s.marks[n].index
}
