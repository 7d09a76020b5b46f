package kv

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// DeleteRange performs r. If there is nothing to delete, the revision stays. Error: in Full mode
// ErrNoResponse.
func (b *Batch) DeleteRange(r *pb.DeleteRangeRequest, mode ResponseMode) (*pb.DeleteRangeResponse, error) {
	b.beginRequest()
	resp, err := b.deleteOp(r, mode)
	if err == nil && b.responseErr != nil {
		return nil, b.responseErr
	}
	return resp, err
}

// deleteOp performs a deletion as part of the open request.
func (b *Batch) deleteOp(r *pb.DeleteRangeRequest, mode ResponseMode) (*pb.DeleteRangeResponse, error) {
	sp := spanOf(r.Key, r.RangeEnd)
	b.st.opts.Counts.Deletes.Add(1)
	if mode == None {
		b.deleteSpan(sp)
		return nil, nil
	}

	resp := &pb.DeleteRangeResponse{Header: &pb.ResponseHeader{}}
	if r.PrevKv {
		if err := b.addPrevKVs(sp, resp, mode); err != nil {
			return nil, err
		}
	}
	resp.Deleted = int64(b.deleteSpan(sp))
	resp.Header.Revision = b.rev
	return resp, nil
}

// addPrevKVs adds the previous records of sp to resp, or defers that.
func (b *Batch) addPrevKVs(sp span, resp *pb.DeleteRangeResponse, mode ResponseMode) error {
	hits, _, err := b.collect(sp, b.rev, 0)
	if err != nil {
		return err
	}

	if mode != Lazy || len(hits) == 0 || b.canReadNow(hits) {
		kvs, err := b.loadAll(hits, b.rev, true)
		if err != nil && !b.affectsOnlyResponse(mode, err) {
			return err
		}
		if mode != Lazy || (err == nil && b.keepsRead(mode, kvs...)) {
			resp.PrevKvs = kvs
			return nil
		}
	}

	b.deferPart(deferredPart{at: b.rev, hits: hits, reply: func(_ *pb.RangeResponse, kvs []*mvccpb.KeyValue) { resp.PrevKvs = kvs }})
	return nil
}

// deleteSpan writes a deletion for each living key of sp, and returns their number.
func (b *Batch) deleteSpan(sp span) (n int) {
	g := tombstones{b: b, detach: b.leases.live > 0}
	if sp.single {
		if e := b.root.get(sp.lo); e == nil || e.isTombstone() {
			return 0
		}
		g.remaining = 1
		b.tree.upsert(sp.lo, g.write)
		n = 1
	} else {
		if n = b.count(sp, b.rev); n == 0 {
			return 0
		}
		g.remaining = n
		b.changes.recs = slices.Grow(b.changes.recs, n)
		b.tree.markDeleted(sp.lo, sp.hi, g.write)
	}
	b.root = b.tree.root

	if len(g.attached) > 0 {
		slices.SortFunc(g.attached, bytes.Compare) // by lease, and in order of keys within a lease
		b.leaseTree.remove(g.attached...)
		b.leases = b.leaseTree.root
	}
	return n
}

// tombstoneSlab is the maximum number of tombstones of one request that share an allocation. It is large
// enough to make allocation cheap, and small enough that one surviving tombstone pins little memory.
const tombstoneSlab = 32

// tombstones makes the entries and records of the deletions of one request.
type tombstones struct {
	b         *Batch
	remaining int      // deletions to come
	free      []uint64 // unused part of the current shared allocation
	detach    bool     // the keys may be attached to leases
	attached  [][]byte // attachments to remove from the tree of leases, unordered
}

// write deletes the key of a live entry, and returns its tombstone.
func (g *tombstones) write(old *entry) *entry {
	b := g.b
	if g.detach {
		if id := leaseIn(old); id != 0 {
			if k := attachKey(id, old.key()); b.leases.get(k) != nil {
				g.attached = append(g.attached, k)
			}
		}
	}

	rev := b.next()
	rev.tomb = true
	rec := record{key: old.key()} // a deletion's record has only the key
	tombstone := nextEntry(old, rev, &rec, g.allocate)
	b.record(rev, tombstone.enc())
	b.st.inline -= old.inlineSize()
	g.remaining--
	return tombstone
}

// tombstoneWords is the greatest size, in words, of an entry that shares an allocation. The
// other entries in it may be as large.
const tombstoneWords = 64

// allocate returns memory for one entry, cut from a shared allocation.
func (g *tombstones) allocate(words int) []uint64 {
	if words > tombstoneWords {
		return allocateOne(words)
	}
	if len(g.free) < words {
		g.free = make([]uint64, words*min(g.remaining, tombstoneSlab))
	}
	memory := g.free[:words:words]
	g.free = g.free[words:]
	return memory
}
