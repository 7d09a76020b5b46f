package etcdwal

import (
	"hash/crc32"
	"slices"
)

// maxMarks bounds History.Marks.
const maxMarks = 256

// A Mark identifies the first request of a term. A request has an ID from its member's clock, so two clusters
// have different marks even if their IDs, terms and indexes are the same, as after a restore.
type Mark struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	Sum   uint32 `json:"sum"`
}

// A History has all marks of a range of committed entries. The zero value contradicts no other.
type History struct {
	From  uint64 `json:"from"`
	To    uint64 `json:"to"`
	Marks []Mark `json:"marks,omitempty"`
}

// Contradicts reports whether the two logs have committed different entries at the same index.
func (h History) Contradicts(other History) bool {
	return slices.ContainsFunc(other.Marks, h.lacks) || slices.ContainsFunc(h.Marks, other.lacks)
}

func (h History) lacks(m Mark) bool {
	return h.From <= m.Index && m.Index <= h.To && !slices.Contains(h.Marks, m)
}

// History describes the committed entries of the log.
func (l *Log) History() History {
	h := History{From: 1, To: min(l.Commit, l.last)}
	h.Marks = slices.DeleteFunc(slices.Clone(l.marks), func(m Mark) bool { return m.Index > h.To })
	skip := max(0, len(h.Marks)-maxMarks)
	if l.partial { // the log may begin in the middle of a term
		skip = max(skip, 1)
	}
	switch {
	case skip >= len(h.Marks):
		return History{}
	case skip > 0:
		h.From, h.Marks = h.Marks[skip].Index, h.Marks[skip:]
	}
	return h
}

// mark records a request if it is the first of its term.
func (l *Log) mark(index, term uint64, request []byte) {
	if n := len(l.marks); len(request) > 0 && (n == 0 || l.marks[n-1].Term != term) {
		l.marks = append(l.marks, Mark{Index: index, Term: term, Sum: crc32.Checksum(request, castagnoli)})
	}
}

// forgetHistory is called where the log skips entries. Those before may never have been committed.
func (l *Log) forgetHistory() {
	l.marks = nil
	l.applied = nil
	l.partial = true
}
