package kv

import (
	"fmt"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// All requests wait while a batch is applied. So a batch in Lazy mode reads only what is
// short and in memory: at most maxEagerKeys keys, or fewer if their values are long. It defers
// the rest. That is read later from the state at that point of the request, which the
// copy-on-write index keeps for free.
const (
	maxEagerKeys = 4096
	// eagerBytesPerKey is the size, in bytes, at which a record counts as one more key.
	eagerBytesPerKey = 256
	// maxEagerResponse bounds the keys and values in the part of one response that is not deferred, in
	// bytes. No Budget accounts for that part.
	maxEagerResponse = 64 << 10
)

// Deferred is the missing part of the response to one request. Once the batch is frozen, Resolve completes
// the response, from any goroutine. Compaction keeps what Resolve still has to read until Drop. So the
// caller must call Drop. A nil *Deferred is valid and has nothing to resolve.
type Deferred struct {
	st    *Store
	parts []deferredPart
}

// A deferredPart is the response to a range, or a list of replaced records.
type deferredPart struct {
	state state
	at    int64            // revision to read
	r     *pb.RangeRequest // nil: read hits
	hits  []hit
	reply func(*pb.RangeResponse, []*mvccpb.KeyValue)
}

// Resolve completes the response within the bounds of budget, which may be nil. It may be called again
// after ErrOverBudget, or if budget only measured. Errors: ErrClosed, ErrCorrupt, ErrOverBudget,
// ErrTooLong, ErrNoResponse. After the last one it may be called again, once the value is repaired.
func (d *Deferred) Resolve(budget *Budget) error {
	if d == nil {
		return nil
	}
	budget.reset()
	for i := range d.parts {
		if err := d.parts[i].resolve(budget); err != nil {
			for _, p := range d.parts[:i] { // the caller may wait for memory, and must hold nothing meanwhile
				p.reply(nil, nil)
			}
			if damageIn(err) != nil {
				return fmt.Errorf("%w: %w", ErrNoResponse, err)
			}
			return err
		}
	}
	return nil
}

func (p *deferredPart) resolve(budget *Budget) error {
	s := p.state.withBudget(budget)
	if p.r != nil {
		resp, err := s.readRange(p.r)
		if err == nil {
			p.reply(resp, nil)
		}
		return err
	}

	if err := budget.reserve(int64(len(p.hits)) * hitBytes); err != nil {
		return err
	}
	kvs, err := s.loadAll(p.hits, p.at, true)
	if err == nil {
		p.reply(nil, kvs)
	}
	return err
}

// Drop releases the revisions that Resolve reads. It may be called again.
func (d *Deferred) Drop() {
	if d != nil {
		d.st.pinned.unpin(d)
	}
}

// Deferred returns the missing part of the last request's response, nil if the response is complete. The
// caller must call Drop on it.
func (b *Batch) Deferred() *Deferred {
	d := b.deferred
	b.deferred = nil
	return d
}

// deferPart leaves a part of the open request's response to Deferred.Resolve.
func (b *Batch) deferPart(p deferredPart) {
	p.state = b.state
	if b.pinnedRoot != b.root { // otherwise nothing was written since
		b.tree.edit = b.st.nextEdit() // later writes copy the present nodes
		b.pinnedRoot = b.root
	}

	if b.deferred == nil {
		b.deferred = &Deferred{st: b.st}
	}
	b.deferred.parts = append(b.deferred.parts, p)
	// The records that the request replaces are visible up to the revision before it.
	b.st.pinned.pin(b.deferred, min(p.at, b.startRev))
}

// affectsOnlyResponse reports whether the open request continues after a read for its response has failed. It
// must, because the members that build no response apply it. In Lazy mode the caller defers the read. In Full
// mode the request ends with ErrNoResponse.
func (b *Batch) affectsOnlyResponse(mode ResponseMode, err error) bool {
	if damageIn(err) == nil {
		return false
	}
	if mode == Full && b.responseErr == nil {
		b.responseErr = fmt.Errorf("%w: %w", ErrNoResponse, err)
	}
	return true
}

// countRead charges a record that was read to the batch's limit; see maxEagerKeys and eagerBytesPerKey.
func (b *Batch) countRead(kv *mvccpb.KeyValue) {
	b.readBudget--
	if kv != nil {
		b.readBudget -= (len(kv.Key) + len(kv.Value)) / eagerBytesPerKey
	}
}

// keepsRead counts records that were read during the batch, and reports whether the response to the
// open request may keep them. Otherwise they must be deferred.
func (b *Batch) keepsRead(mode ResponseMode, kvs ...*mvccpb.KeyValue) bool {
	size := 0
	for _, kv := range kvs {
		b.countRead(kv)
		size += len(kv.GetKey()) + len(kv.GetValue())
	}
	if mode == Lazy && b.responseBytes+size > maxEagerResponse {
		return false
	}
	b.responseBytes += size
	return true
}

// canReadNow reports whether the open request may read hits during the batch.
func (b *Batch) canReadNow(hits []hit) bool {
	if len(hits) > b.readBudget {
		return false
	}
	// A single record may come from the file. Several must all be in memory.
	for _, h := range hits {
		if len(hits) > 1 && !(h.current() && h.e.hasValue()) {
			return false
		}
	}
	return true
}

func (b *Batch) rangeOp(r *pb.RangeRequest, mode ResponseMode) (*pb.ResponseOp, error) {
	out := &pb.ResponseOp_ResponseRange{}
	op := &pb.ResponseOp{Response: out}
	at, err := b.readRev(r.Revision)
	if err != nil {
		return nil, err
	}

	if mode != Lazy || b.canRangeNow(r, at) {
		resp, err := b.readRange(r)
		if err != nil && !b.affectsOnlyResponse(mode, err) {
			return nil, err
		}
		if mode != Lazy || (err == nil && b.keepsRead(mode, resp.Kvs...)) {
			out.ResponseRange = resp
			return op, nil
		}
	}

	b.deferPart(deferredPart{at: at, r: r, reply: func(resp *pb.RangeResponse, _ []*mvccpb.KeyValue) { out.ResponseRange = resp }})
	return op, nil
}

// canRangeNow reports whether a range is short enough to be answered during the batch.
func (b *Batch) canRangeNow(r *pb.RangeRequest, at int64) bool {
	sp := spanOf(r.Key, r.RangeEnd)
	switch {
	case b.readBudget <= 0:
		return false
	case sp.single:
		return true
	case at < b.rev: // each key would have to be examined
		return false
	case r.CountOnly:
		b.readBudget--
		return true
	}

	n := b.count(sp, at)
	if limit := rangeLimit(r); limit > 0 {
		n = min(n, limit)
	}
	if n > b.readBudget {
		return false
	}

	hits, _ := b.firstHits(sp, at, n)
	return b.canReadNow(hits)
}

// pinnedRevisions are the revisions that deferred responses still read.
type pinnedRevisions struct {
	mu sync.Mutex
	at map[*Deferred]int64 // oldest revision of each
}

// pin keeps revision at from compaction until unpin.
func (h *pinnedRevisions) pin(d *Deferred, at int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.at == nil {
		h.at = make(map[*Deferred]int64)
	}
	if old, held := h.at[d]; !held || at < old {
		h.at[d] = at
	}
}

func (h *pinnedRevisions) unpin(d *Deferred) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.at, d)
}

// below reports whether a deferred response still reads a revision older than rev. Later responses read
// no revision as old as that, so pruning does not wait forever.
func (h *pinnedRevisions) below(rev int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, at := range h.at {
		if at < rev {
			return true
		}
	}
	return false
}
