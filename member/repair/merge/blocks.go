package merge

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// idLen is the length of a record's ID. That of a deletion has one more byte.
const idLen = 17

// mainOf returns the main revision in a record's ID.
func mainOf(id []byte) uint64 { return binary.BigEndian.Uint64(id) }

// heads calls fn for the well-formed heads that a source has in some blocks.
func heads(ctx context.Context, src source, from, to uint64, fn func(item)) {
	src(ctx, query{From: from, To: to}, func(it item) {
		if _, hash, err := kv.RecordDigest(it.Key); err == nil && hash == it.Hash && len(it.Value) == 8 {
			fn(it)
		}
	})
}

// block returns the heads of a block that have the digest want.
func (m *merge) block(ctx context.Context, block uint64, want digest.Sum) ([]item, bool) {
	var lists [][]item // two for each source: the heads in its key bucket, and those on any of its pages
	for i, src := range m.sources {
		var live, found []item
		heads(ctx, src, block, block, func(it item) {
			found = append(found, it)
			if it.Good {
				live = append(live, it)
			}
		})
		if i == 0 && sumOf(live) == want {
			return live, true
		}
		lists = append(lists, live, found)
	}

	var all []item
	for _, c := range distinctItems(lists) {
		all = append(all, c.item)
	}

	if items, ok := prefix(all, want, func(item) bool { return false }); ok {
		return items, true
	}
	if items, ok := combine(lists, want); ok {
		return items, true
	}

	// The others have records that this member has compacted.
	all = slices.DeleteFunc(all, m.compacted(ctx, "finishedCompactRev"))
	compactable := m.compacted(ctx, "scheduledCompactRev")
	if items, ok := prefix(all, want, compactable); ok {
		return items, true
	}
	return combine(append(lists, all, slices.DeleteFunc(slices.Clone(all), compactable)), want)
}

// prefix returns the first records of all that have the digest want; the others may be newer than the
// state. An unfinished compaction may have removed some of the compactable ones, which it does in order.
func prefix(all []item, want digest.Sum, compactable func(item) bool) ([]item, bool) {
	if want.Count > uint64(len(all)) {
		return nil, false
	}

	end := int(want.Count)
	sum := sumOf(all[:end])
	next := 0
	// Replay the compaction: drop one record at a time, and extend the window to keep the count.
	for ; sum != want && next < end; next++ {
		if compactable(all[next]) && end < len(all) {
			sum.Remove(all[next].Hash)
			sum.Add(all[end].Hash)
			end++
		}
	}

	items := append(slices.DeleteFunc(slices.Clone(all[:next]), compactable), all[next:end]...)
	return items, sumOf(items) == want
}

// compacted returns a function that predicts whether a compaction removes a record. The meta bucket has
// its revision under key.
func (m *merge) compacted(ctx context.Context, key string) func(item) bool {
	compactID := valueOf(m.meta, key)
	if len(compactID) != idLen {
		return func(item) bool { return false }
	}

	// Find the newest record of each key at or before that revision. The value of a head is the hash of its key.
	rev := mainOf(compactID)
	newest := m.newest[rev]
	if newest == nil {
		newest = map[uint64][idLen]byte{}
		m.newest[rev] = newest
		for _, src := range m.sources {
			heads(ctx, src, 0, blockOf(compactID), func(it item) {
				if id := newest[binary.BigEndian.Uint64(it.Value)]; mainOf(it.Key) <= rev && bytes.Compare(it.Key, id[:]) > 0 {
					newest[binary.BigEndian.Uint64(it.Value)] = [idLen]byte(it.Key)
				}
			})
		}
	}

	// A compaction removes superseded records, and deletions before its revision.
	return func(it item) bool {
		id := newest[binary.BigEndian.Uint64(it.Value)]
		return bytes.Compare(it.Key[:idLen], id[:]) < 0 || (len(it.Key) > idLen && mainOf(it.Key) < rev)
	}
}

// values returns the best copies of some records, by ID.
func (m *merge) values(ctx context.Context, heads []item) map[string]item {
	best := map[string]item{}
	for _, src := range m.sources {
		var q query
		for _, h := range heads {
			if !best[string(h.Key)].Good {
				q.IDs = append(q.IDs, h.Key)
			}
		}
		if q.IDs == nil {
			break
		}

		src(ctx, q, func(it item) {
			if it.Hash == digest.Hash(it.Key, it.Value) && !best[string(it.Key)].Good {
				best[string(it.Key)] = it
			}
		})
	}

	return best
}
