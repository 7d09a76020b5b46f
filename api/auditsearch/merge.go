package auditsearch

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// merge returns the newest hits of all sources, and rewinds each source to its first hit that is left over.
// It stops where a source may have a newer match that it has not read yet.
func merge(sources []source, limit int) (matches []*conclavepb.AuditMatch) {
	for size := 0; len(matches) < limit && size < pageBytes; {
		src := newestSource(sources)
		if src == nil || len(src.hits) == 0 {
			break
		}
		matches = append(matches, src.hits[0].match(src.Name))
		size += len(src.hits[0].Line)
		src.hits = src.hits[1:]
	}

	for i := range sources {
		if src := &sources[i]; len(src.hits) > 0 {
			src.At = src.hits[0].Resume
		}
	}

	// Concurrent responses reach a log in any order.
	slices.SortStableFunc(matches, func(a, b *conclavepb.AuditMatch) int { return cmp.Compare(b.GetTime(), a.GetTime()) })
	return matches
}

// newestSource returns the source whose next match can be the newest, or nil if all are exhausted.
func newestSource(sources []source) (newest *source) {
	for i := range sources {
		src := &sources[i]
		if src.At.Done && len(src.hits) == 0 {
			continue
		}
		if newest == nil || src.nextTime().After(newest.nextTime()) {
			newest = src
		}
	}
	return newest
}

func (src *source) nextTime() time.Time {
	if len(src.hits) > 0 {
		return src.hits[0].Time
	}
	return src.At.Time
}

func (h *hit) match(member string) *conclavepb.AuditMatch {
	m := &conclavepb.AuditMatch{Time: h.Time.UTC().Format(timeLayout), Member: member, Record: h.Line, Uncertain: h.Uncertain}
	for _, op := range h.Changes {
		m.Changes = append(m.Changes, &conclavepb.AuditChange{Kind: op.Kind, Key: op.Key, RangeEnd: op.End})
	}
	return m
}

// Attempted returns the operations in the record of a denied request. Those that change nothing have no kind.
func Attempted(line string) (changes []*conclavepb.AuditChange) {
	var r record
	if json.Unmarshal([]byte(line), &r) != nil {
		return nil
	}

	for _, op := range r.effects() {
		if !slices.Contains(Kinds, op.Kind) {
			op.Kind = ""
		}
		changes = append(changes, &conclavepb.AuditChange{Kind: op.Kind, Key: op.Key, RangeEnd: op.End})
	}
	return changes
}
