package kv

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/storage/pruned"
)

// ResponseMode says how much of a response a caller wants. The resulting state and the error are
// the same for each.
type ResponseMode uint8

const (
	// Full builds the response.
	Full ResponseMode = iota
	// None returns a nil response. Members use it to apply requests whose client
	// is connected to another member.
	None
	// Lazy builds the response without its slow parts, which Batch.Deferred returns.
	Lazy
)

// A Batch performs requests one after the other on the newest state. Each request sees
// the writes of those before it; other goroutines see nothing until Freeze. Only one
// goroutine may use a batch.
type Batch struct {
	state            // rev includes the open request once that has written a record
	tree        tree // root is state.root
	leaseTree   tree // root is state.leases
	changes     *Changes
	startRev    int64        // revision before the open request
	firstRecord int          // index in changes.recs of the open request's first record
	txn         txn          // reused by the transactions of the batch
	hash        *pendingHash // hash due for the first compaction in the batch; nil: none

	toSummarize []pruned.Deletion // see summarize

	readBudget int // keys that Lazy may still read during the batch
	// responseBytes is the size of the keys and values in the response to the open request, without deferred parts.
	responseBytes int
	deferred      *Deferred // slow parts of the response to the last request
	responseErr   error     // why Full cannot build the response to the open request
	pinnedRoot    *node     // newest root that a deferred part reads
	prefetchSink  int       // written by Prefetch, so that the compiler keeps its reads
}

// maxPresize bounds the number of records for which a new batch allocates room.
const maxPresize = 1024

// NewBatch opens a batch. Only one may be open at a time, and the caller must freeze it.
func (s *Store) NewBatch() *Batch {
	if !s.writing.CompareAndSwap(false, true) {
		panic("kv: another batch is already open")
	}
	b := &Batch{state: s.View().state, readBudget: maxEagerKeys}
	b.tree = tree{root: b.root, edit: s.nextEdit(), slabs: true}
	b.leaseTree = tree{root: b.leases, edit: b.tree.edit}
	b.changes = &Changes{st: s, recs: make([]change, 0, s.recs), schedule: none, finished: none, clock: none}
	b.batchChanges = b.changes
	return b
}

// Rev returns the revision after the requests so far.
func (b *Batch) Rev() int64 { return b.rev }

// CompactRev is View.CompactRev after the requests so far.
func (b *Batch) CompactRev() int64 { return b.compactRev }

// Freeze ends the batch and publishes the new view. It also does the next step of a running
// compaction, unless Options.PruneApart is set. Changes must reach the file in the order of
// their batches; empty ones may be left out.
func (b *Batch) Freeze() (*View, *Changes) {
	if !b.st.opts.PruneApart && b.hash == nil {
		b.pruneStep()
	}
	return b.freeze()
}

func (b *Batch) freeze() (*View, *Changes) {
	s := b.st
	s.recs = min(len(b.changes.recs), maxPresize)
	b.changes.last = b.rev
	v := &View{b.state}
	v.batchChanges = nil

	// The overlay comes first: readers of the new view must find its records there.
	if !b.changes.Empty() {
		s.enqueue(b.changes)
	}
	if b.hash != nil {
		s.hashes.setPending(b.hash, v)
	}

	s.view.Store(v)
	b.tree.edit, b.leaseTree.edit = 0, 0 // the nodes belong to the view from here on
	s.writing.Store(false)
	return v, b.changes
}

// beginRequest is called before each request that may write. All records of the request get
// one revision.
func (b *Batch) beginRequest() {
	b.startRev = b.rev
	b.firstRecord = len(b.changes.recs)
	b.responseBytes = 0
	b.responseErr = nil
}

// next returns the revision of the next record of the open request.
func (b *Batch) next() revision {
	sub := len(b.changes.recs) - b.firstRecord
	if sub > maxSub {
		panic("kv: a request writes too many records")
	}
	b.rev = b.startRev + 1
	return revision{main: b.rev, sub: uint32(sub)}
}

func (b *Batch) record(r revision, enc []byte) {
	b.changes.recs = append(b.changes.recs, change{r, enc})
	b.changes.bytes += len(enc)
}

// A putResponse holds a response in one allocation.
type putResponse struct {
	resp   pb.PutResponse
	header pb.ResponseHeader
}

// Put performs r. Errors: ErrLeaseNotFound, ErrKeyNotFound; with ignore_value ErrLost and ErrCorrupt; in
// Full mode ErrNoResponse.
func (b *Batch) Put(r *pb.PutRequest, mode ResponseMode) (*pb.PutResponse, error) {
	if !b.leaseGranted(r.Lease) {
		return nil, ErrLeaseNotFound
	}
	b.beginRequest()
	resp, err := b.putOp(r, mode)
	if err == nil && b.responseErr != nil {
		return nil, b.responseErr
	}
	return resp, err
}

// putOp performs a put as part of the open request.
func (b *Batch) putOp(r *pb.PutRequest, mode ResponseMode) (*pb.PutResponse, error) {
	value := r.Value
	lease := r.Lease
	var prev *mvccpb.KeyValue
	if r.IgnoreValue || r.IgnoreLease {
		e := b.root.get(r.Key)
		if e == nil || e.isTombstone() {
			return nil, ErrKeyNotFound
		}
		if r.IgnoreLease {
			lease = leaseIn(e)
		}
	}

	// Read the previous record now if the put needs its value, or if the response needs it and cannot defer it.
	returnsPrev := r.PrevKv && mode != None
	overBudget := mode == Lazy && b.readBudget <= 0
	defers := returnsPrev && overBudget && !r.IgnoreValue
	if r.IgnoreValue || (returnsPrev && !defers) {
		var err error
		switch prev, err = b.get(r.Key); {
		case err == nil && r.PrevKv:
			defers = !b.keepsRead(mode, prev)
		case err == nil:
			b.countRead(prev)
		case r.IgnoreValue || !b.affectsOnlyResponse(mode, err):
			return nil, err
		default:
			defers = mode == Lazy
		}
	}

	var replaced []hit
	if defers {
		replaced, _ = b.firstHits(spanOf(r.Key, nil), b.rev, 1)
	}

	if r.IgnoreValue {
		value = prev.Value
	}
	b.st.opts.Counts.put(r.Key, value)
	b.put(r.Key, value, lease)
	if mode == None {
		return nil, nil
	}

	p := &putResponse{}
	p.resp.Header = &p.header
	p.header.Revision = b.rev
	if r.PrevKv && !defers {
		p.resp.PrevKv = prev
	}
	if len(replaced) > 0 {
		b.deferPart(deferredPart{at: b.startRev, hits: replaced, reply: func(_ *pb.RangeResponse, kvs []*mvccpb.KeyValue) {
			p.resp.PrevKv = nil
			if len(kvs) > 0 {
				p.resp.PrevKv = kvs[0]
			}
		}})
	}
	return &p.resp, nil
}

func (b *Batch) put(key, value []byte, lease int64) {
	rev := b.next()
	s := b.st
	oldLease := int64(0)

	b.tree.upsert(key, func(old *entry) *entry {
		rec := record{key: key, value: value, create: rev.main, mod: rev.main, version: 1, lease: lease}
		if old != nil && !old.isTombstone() {
			var previous record
			if !previous.decode(old.enc()) {
				panic("kv: cannot decode an index entry")
			}
			rec.create = previous.create
			rec.version = previous.version + 1
			oldLease = previous.lease
		}

		s.inline -= old.inlineSize()
		e := s.entryOf(rev, &rec, old)
		if e.hasValue() {
			b.record(rev, e.enc())
		} else {
			b.record(rev, rec.encode())
		}
		return e
	})

	b.root = b.tree.root
	b.moveToLease(key, oldLease, lease)
}

// entryOf returns the entry of a record that follows prev and is not a deletion. prev may be
// nil. If the entry keeps the whole record in memory, entryOf counts it against InlineBudget.
func (s *Store) entryOf(rev revision, rec *record, prev *entry) *entry {
	kept := *rec
	whole := s.canInline(rec)
	if whole {
		s.inline += int64(rec.size())
	} else {
		kept.value = nil
	}
	e := nextEntry(prev, rev, &kept, allocateOne)
	if whole {
		e.bits |= bitHasValue
	}
	return e
}

// canInline reports whether the next entry may keep a record's value in memory.
func (s *Store) canInline(rec *record) bool {
	if len(rec.value) == 0 {
		return true
	}
	return len(rec.value) <= s.opts.MaxInline && s.inline+int64(rec.size()) <= s.opts.InlineBudget
}

// Compact makes the revisions before r.Revision unreadable. Errors: ErrCompacted,
// ErrFutureRevision.
//
// It takes effect at once. This batch and the following ones delete the records that it made
// unreachable (Store.Pruning). A deletion written at r.Revision itself stays, for watches that
// start there.
func (b *Batch) Compact(r *pb.CompactionRequest, mode ResponseMode) (*pb.CompactionResponse, error) {
	resp, err := b.compact(r, mode)
	if err == nil {
		b.raiseFloor(r.Revision)
	}
	return resp, err
}

func (b *Batch) compact(r *pb.CompactionRequest, mode ResponseMode) (*pb.CompactionResponse, error) {
	switch {
	case r.Revision <= b.compactRev:
		return nil, ErrCompacted
	case r.Revision > b.rev:
		return nil, ErrFutureRevision
	}

	b.scheduleHash(r.Revision)
	b.compactRev = r.Revision
	b.changes.schedule = r.Revision
	b.forgetLost()
	if !b.st.prune.active {
		b.st.prune.start(r.Revision)
	}

	if mode == None {
		return nil, nil
	}
	return &pb.CompactionResponse{Header: &pb.ResponseHeader{Revision: b.rev}}, nil
}
