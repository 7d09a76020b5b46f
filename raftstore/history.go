package raftstore

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// keyTermHistory is the key in the stable store of the termHistory of entries that have left the
// log. Versions up to 0.2.0 keep it unchanged, which leaves a gap but makes no span wrong.
var keyTermHistory = []byte("TermHistory")

// maxHistoryTerms is how many terms a termHistory covers at most.
const maxHistoryTerms = 128

// termSpan says that the entries from First to Last are from one term. The term may have more.
type termSpan struct {
	Term  uint64 `json:"term"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	// Began is when the leader appended the term's first entry, in Unix nanoseconds; 0: unknown.
	// Members that were rolled back use term numbers again, and this tells the two uses apart.
	Began int64 `json:"began,omitempty"`
}

func entrySpan(index, term uint64) termSpan { return termSpan{Term: term, First: index, Last: index} }

// conflicts reports whether no log can contain both spans. Terms never decrease along a log. A span
// in term 0 is unknown, and conflicts with nothing.
func (a termSpan) conflicts(b termSpan) bool {
	switch {
	case a.Term == 0 || b.Term == 0:
		return false
	case a.Term < b.Term:
		return a.Last >= b.First
	case a.Term > b.Term:
		return b.Last >= a.First
	}
	return differentTimes(a.Began, b.Began)
}

// differentTimes reports whether two times are known and differ.
func differentTimes(a, b int64) bool { return a != 0 && b != 0 && a != b }

// termHistory lists the terms of committed entries, oldest first. It outlives the entries, so that a
// member can tell whether a snapshot continues its own log. It may have gaps.
type termHistory []termSpan

// merge returns the union of two histories, limited to the newest terms.
func (h termHistory) merge(more termHistory) termHistory {
	byTerm := map[uint64]termSpan{}
	for _, s := range slices.Concat(h, more) {
		if old, ok := byTerm[s.Term]; ok {
			s = termSpan{s.Term, min(s.First, old.First), max(s.Last, old.Last), max(s.Began, old.Began)}
		}
		byTerm[s.Term] = s
	}

	terms := slices.Sorted(maps.Keys(byTerm))
	var out termHistory
	for _, term := range terms[max(0, len(terms)-maxHistoryTerms):] {
		out = append(out, byTerm[term])
	}
	return out
}

// readHistory returns the history up to a committed entry, from the log and the stable store.
func readHistory(logs *wal.Log, committed uint64) (termHistory, error) {
	// The log is read first, because a truncation stores the history before it removes entries.
	var inLog, stored termHistory
	// Walk backward one term at a time, until the log has no earlier entry.
	for last := committed; last > 0 && len(inLog) < maxHistoryTerms; {
		span, ok := spanEndingAt(logs, last)
		if !ok {
			break
		}
		inLog = append(inLog, span)
		last = span.First - 1
	}

	raw, err := logs.Get(keyTermHistory)
	if err == nil && len(raw) > 0 {
		err = json.Unmarshal(raw, &stored)
	}
	if err != nil {
		return nil, fmt.Errorf("read the term history: %w", err)
	}
	return stored.merge(inLog), nil
}

// spanEndingAt returns the entries up to last that are from its term, by a binary search. It returns
// false if the log does not have that entry.
func spanEndingAt(logs *wal.Log, last uint64) (termSpan, bool) {
	var first raft.Log
	if logs.GetLog(last, &first) != nil {
		return termSpan{}, false
	}

	for low := logs.Begin(); low < first.Index; {
		var entry raft.Log
		if middle := low + (first.Index-low)/2; logs.GetLog(middle, &entry) == nil && entry.Term == first.Term {
			first = entry
		} else {
			low = middle + 1
		}
	}

	span := termSpan{Term: first.Term, First: first.Index, Last: last}
	if first.Type == raft.LogNoop { // a leader begins its term with one, and appends no other
		span.Began = unixNanos(first.AppendedAt)
	}
	return span, true
}

// storeHistory stores the history up to a committed entry, extended by more. The caller holds
// Node.restartSem.
func storeHistory(logs *wal.Log, committed uint64, more termHistory) error {
	h, err := readHistory(logs, committed)
	if err != nil {
		return err
	}
	raw, err := json.Marshal(h.merge(more))
	if err != nil {
		return err
	}
	return logs.Set(keyTermHistory, raw)
}

// toProto returns the history as it is sent with a snapshot.
func (h termHistory) toProto() []*conclavepb.RaftTermSpan {
	var out []*conclavepb.RaftTermSpan
	for _, s := range h {
		out = append(out, &conclavepb.RaftTermSpan{Term: s.Term, First: s.First, Last: s.Last, Began: s.Began})
	}
	return out
}

// offeredHistory returns the history in a request to install a snapshot. It includes the snapshot's
// last entry.
func offeredHistory(payload []byte) (termHistory, error) {
	var msg conclavepb.RaftSnapshot
	if err := unmarshal(payload, &msg); err != nil {
		return nil, err
	}
	var h termHistory
	for _, s := range msg.History {
		h = append(h, termSpan{s.Term, s.First, s.Last, s.Began})
	}
	return h.merge(termHistory{entrySpan(msg.LastLogIndex, msg.LastLogTerm)}), nil
}
