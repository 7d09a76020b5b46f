package kv

import (
	"cmp"
	"errors"
	"slices"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/pruned"
)

// Resuming a watch below a compaction
//
// A client that reconnects resumes its watch at a revision S near its last event. If its keys are quiet,
// S may be older than the newest compaction C. etcd cancels such a watch. This file serves it if it can
// prove that the watch gets exactly the events that a store without compactions would send. Without a
// proof, the watch is canceled: a client can recover from that, but never notices a skipped event.
//
// Each put or deletion is a record. All records after C exist, so the question is whether the watch's range
// had a record from S through C. Pruning removes such records, but each one leaves evidence:
//
//  1. A put is only removed if its key has a later record at or before C. That record is the evidence.
//  2. A deletion may be its key's last record. So the batch that removes it adds its key and revision to
//     a pruned.Summary. The same goes for a put that was replaced within its own revision.
//  3. The summary stays small by widening its key ranges and raising their revisions. It may report a
//     deletion that never happened, but forgets none from its floor on.
//
// Take any record from S through C, and follow rule 1 to later records of its key. That ends at a record
// from S through C which is in the index or in the summary. So if S is not below the floor, and neither has
// such a record in the range, there was none, and the watch continues at C+1. There are two refinements:
//
//   - etcd's Go client resumes a watch that has had no event at the revision of its creation, which is often
//     that of its key's put. So puts at exactly S are delivered. They hide nothing: the records for which
//     they are evidence are older than S, or in the summary.
//   - If a key existed at C, the index has its last put up to C. If that is older than S, or the very first
//     record of S, it hides nothing. A watch of only that key then ignores the ranges of the summary.
//
// Index and summary must describe the same moment. In memory, both are parts of one immutable View. On disk,
// one transaction removes a deletion and writes the summary, and the summary is copied with the file. A proof
// is a fact about the past, so a later compaction cannot invalidate it. The watch then needs another proof
// for the revisions after C.
//
// The floor excludes what the summary has not seen, and what clients expect to be gone:
//
//   - A store without a summary proves nothing, and a new summary begins at the current revision. That
//     covers upgrades, restores, recoveries, merged files and a damaged summary.
//   - A history that was copied from another cluster has gaps, so the floor rises to its end.
//   - A compaction that a client requests raises the floor to its revision, and so cancels watches as in etcd.

// probeRevision is never resumed: programs watch from it to learn the compacted revision.
const probeRevision = 1

// EnableResume lets watches from the current revision on outlast AutoCompact. Further calls do nothing.
// It adds a bucket to the file, which all later writers of the file must maintain.
func (b *Batch) EnableResume() {
	if b.summary == nil {
		b.setSummary(pruned.New(b.rev))
	}
}

// AutoCompact is Compact for a compaction that no client has requested. After EnableResume, it does not
// cancel watches that provably miss no event.
func (b *Batch) AutoCompact(r *pb.CompactionRequest, a ResponseMode) (*pb.CompactionResponse, error) {
	return b.compact(r, a)
}

// loadSummary returns the summary of a file that is at revision current, or nil if it has none. In place
// of a damaged summary, it returns one that knows nothing about earlier revisions.
func loadSummary(tx *bbolt.Tx, current int64) *pruned.Summary {
	bucket := tx.Bucket(pruned.Bucket)
	if bucket == nil {
		return nil
	}

	if s, ok := pruned.Decode(bucket.Get(pruned.Key)); ok {
		return s
	}
	return pruned.New(current)
}

func (b *Batch) setSummary(s *pruned.Summary) {
	b.summary = s
	b.changes.summary = s
}

func (b *Batch) raiseFloor(rev int64) {
	if b.summary != nil {
		b.setSummary(b.summary.WithFloor(rev))
	}
}

// summarize adds the records that this batch has pruned to the summary, if they left no other evidence.
func (b *Batch) summarize() {
	if b.summary != nil && len(b.toSummarize) > 0 {
		b.setSummary(b.summary.With(b.toSummarize))
	}
}

// replayOrResume is replay for a watch whose next revision may be compacted.
func (h *Hub) replayOrResume(v *View, w *watch, l replayLimits) (events []*Event, end int64, err error) {
	if w.next >= v.compactRev {
		events, end, err = h.replay(v, w, l)
		if !errors.Is(err, ErrCompacted) {
			return events, end, err
		}
	}

	// The compaction may be newer than v. The watch must not get ahead of what the hub has seen.
	newest := v.st.View()
	events, err = newest.resume(w, l)
	return events, min(newest.compactRev, v.rev), err
}

// resume returns all events of w from its next revision through the compaction. Errors: ErrCompacted,
// ErrClosed.
func (v *View) resume(w *watch, l replayLimits) ([]*Event, error) {
	puts, proved := v.prove(w)
	if !proved {
		return nil, ErrCompacted
	}
	if w.noPut {
		return nil, nil
	}

	slices.SortFunc(puts, func(a, b hit) int { return cmp.Compare(a.rev.sub, b.rev.sub) })
	r := &replayer{view: v, limits: l, pending: v.st.pending(), last: w.next}
	err := r.readHits(puts)
	if errors.Is(err, ErrClosed) {
		return nil, err
	}
	if err != nil || r.stopErr != nil { // damaged, too large, or pruned meanwhile
		return nil, ErrCompacted
	}

	overwrites := func(e *Event) bool { return e.Proto().Kv.Version != 1 }
	if w.prevKV && slices.ContainsFunc(r.events, overwrites) {
		return nil, ErrCompacted
	}
	return r.events, nil
}

// prove reports whether the range of w certainly had no records from its next revision through the
// compaction, except for the returned puts at that first revision. It reads only memory.
func (v *View) prove(w *watch) (puts []hit, proved bool) {
	from := w.next
	if from <= probeRevision || from >= v.compactRev {
		return nil, false
	}
	if v.summary == nil || from < v.summary.Floor() || !v.indexSuffices(w) {
		return nil, false
	}

	proved = true
	v.visit(w, func(e *entry) bool {
		for rev := range e.since(from) {
			if rev.main > v.compactRev {
				break
			}
			kept, exists := e.at(v.compactRev)
			survives := exists && kept == rev
			if rev.main != from || !survives {
				proved = false
				break
			}
			puts = append(puts, hit{e, rev})
		}
		return proved
	})
	return puts, proved
}

// indexSuffices reports whether the index has evidence of every record of w from its next revision on.
func (v *View) indexSuffices(w *watch) bool {
	if !w.single {
		return v.summary.Excludes(w.key, w.end, w.next)
	}

	if e := v.root.get([]byte(w.key)); e != nil {
		start := revision{main: w.next}
		if kept, exists := e.at(v.compactRev); exists && !start.before(kept) {
			return true
		}
	}
	return v.summary.Excludes(w.key, w.key+"\x00", w.next)
}
