package pruned

import (
	"slices"
	"sort"
	"strings"
)

// maxKeyBytes is the length at which keys are truncated. Keys that differ only later count as one.
const maxKeyBytes = 128

// maxSpans bounds a summary. Tests lower it.
var maxSpans = 1024

// A Summary covers every pruned deletion from its floor on. It may also cover keys that were never
// deleted. It is immutable.
type Summary struct {
	floor int64
	spans []span // sorted and disjoint
}

// A span is an inclusive range of truncated keys, with the revision of its newest deletion.
type span struct {
	first, last string
	newest      int64
}

// A Deletion is a record that pruning removes.
type Deletion struct {
	Key      []byte
	Revision int64
}

// New returns the summary of a file that has lost no deletion from revision floor on.
func New(floor int64) *Summary { return &Summary{floor: floor} }

// Floor returns the oldest revision that the summary describes.
func (s *Summary) Floor() int64 { return s.floor }

// WithFloor returns a summary that has forgotten the revisions before floor. A floor never falls.
func (s *Summary) WithFloor(floor int64) *Summary {
	next := New(max(s.floor, floor))
	for _, sp := range s.spans {
		if sp.newest >= next.floor {
			next.spans = append(next.spans, sp)
		}
	}
	return next
}

// With returns a summary that also covers deletions.
func (s *Summary) With(deletions []Deletion) *Summary {
	spans := slices.Clone(s.spans)
	for _, d := range deletions {
		if d.Revision >= s.floor {
			key := truncate(d.Key)
			spans = append(spans, span{first: key, last: key, newest: d.Revision})
		}
	}

	slices.SortFunc(spans, func(a, b span) int { return strings.Compare(a.first, b.first) })
	spans = mergeOverlapping(spans)
	return &Summary{floor: s.floor, spans: shrink(spans, maxSpans)}
}

// Excludes reports whether it is certain that no pruned deletion of a key in [key, end) has a revision
// of from or later. An empty end means no end.
func (s *Summary) Excludes(key, end string, from int64) bool {
	if from < s.floor {
		return false
	}

	key = truncate(key)
	first := sort.Search(len(s.spans), func(i int) bool { return s.spans[i].last >= key })
	for _, sp := range s.spans[first:] {
		if end != "" && sp.first >= end {
			break
		}
		if sp.newest >= from {
			return false
		}
	}
	return true
}

// Bytes returns the approximate size of the summary in memory. s may be nil.
func (s *Summary) Bytes() int {
	if s == nil {
		return 0
	}

	const spanBytes = 40
	size := cap(s.spans) * spanBytes
	for _, sp := range s.spans {
		size += len(sp.first) + len(sp.last)
	}
	return size
}

// truncate never reverses the order of two keys, and never makes a key greater.
func truncate[K string | []byte](key K) string { return string(key[:min(len(key), maxKeyBytes)]) }
