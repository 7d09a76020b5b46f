package kv

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Bounds of the parts of a Scan.
const (
	// firstPart is how many keys the first part has, as in etcd.
	firstPart = 10
	// loadStep is how many records are read between two checks of their size, at most.
	loadStep = 16
)

// A Scan reads a long range in parts. Each part comes from the view that is newest at that
// moment, and all are read at the revision of the first. Between parts a Scan holds nothing of the
// store, however slow its reader is. But its revision may be compacted meanwhile. All parts merged,
// as by proto.Merge, are the response that View.Range gives to the same request at the first view.
// Only one goroutine may use a Scan.
type Scan struct {
	key, end     []byte
	at           int64 // revision to read
	rev          int64 // newest revision at the first part
	remaining    int64 // rest of the request's limit
	sent         int64
	part, target int // number of keys in the next part, and size in bytes that a part should have
	started      bool
	keysOnly     bool
	countOnly    bool
}

// NewScan begins the response to a request in the order of keys, without minimum and maximum
// revisions. Parts grow or shrink towards target, in bytes. No part is longer than twice that and
// one record.
func NewScan(r *pb.RangeRequest, target int) *Scan {
	left := r.Limit
	if left <= 0 {
		left = math.MaxInt64
	}
	return &Scan{
		key: r.Key, end: r.RangeEnd, at: r.Revision, remaining: left, part: firstPart, target: max(target, 1),
		keysOnly: r.KeysOnly, countOnly: r.CountOnly,
	}
}

// Next reads the next part from v, which must not be older than the previous part's view. Only the
// last part has header, more and count, even if the result is empty. Errors: as for View.Range;
// ErrCompacted may also come between parts.
func (c *Scan) Next(v *View) (resp *pb.RangeResponse, last bool, err error) {
	at, err := v.readRev(c.at)
	if err != nil {
		return nil, false, err
	}

	sp := spanOf(c.key, c.end)
	if c.countOnly {
		c.fixRevision(v, at)
		return c.finish(&pb.RangeResponse{}, int64(v.count(sp, at))), true, nil
	}

	hits, more := v.firstHits(sp, at, int(min(int64(c.part), c.remaining)))
	resp = &pb.RangeResponse{}
	if resp.Kvs, err = v.loadFirst(hits, at, !c.keysOnly, 2*c.target); err != nil {
		return nil, false, err // no part was returned yet, so the first may be read from a newer view
	}

	c.fixRevision(v, at)
	more = more || len(resp.Kvs) < len(hits)
	c.advance(resp)
	if more && c.remaining > 0 {
		return resp, false, nil
	}

	unsent := 0
	resp.More = more
	if more {
		unsent = v.count(spanOf(c.key, c.end), at)
	}
	return c.finish(resp, c.sent+int64(unsent)), true, nil
}

// fixRevision makes all parts read at the revision of the first one.
func (c *Scan) fixRevision(v *View, at int64) {
	if !c.started {
		c.started = true
		c.at = at
		c.rev = v.rev
	}
}

func (c *Scan) finish(resp *pb.RangeResponse, count int64) *pb.RangeResponse {
	resp.Header = &pb.ResponseHeader{Revision: c.rev}
	resp.Count = count
	return resp
}

// advance moves on past a part, and chooses the length of the next one.
func (c *Scan) advance(part *pb.RangeResponse) {
	n := len(part.Kvs)
	if n == 0 {
		return
	}
	size := 0
	for _, kv := range part.Kvs {
		size += kvSize(kv)
	}

	// Continue at the successor of the last key.
	c.key = append(append(make([]byte, 0, len(part.Kvs[n-1].Key)+1), part.Kvs[n-1].Key...), 0)
	c.sent += int64(n)
	c.remaining -= int64(n)

	switch {
	case size < c.target/2:
		c.part = min(2*c.part, math.MaxInt32)
	case size > c.target*2:
		c.part = max(c.part/2, 1)
	}
}

func kvSize(kv *mvccpb.KeyValue) int {
	r := record{
		key: kv.Key, value: kv.Value, lease: kv.Lease,
		create: kv.CreateRevision, mod: kv.ModRevision, version: kv.Version,
	}
	return r.size()
}

// firstHits returns the first n keys of sp that exist at revision at, and whether there are more.
func (s *state) firstHits(sp span, at int64, n int) (hits []hit, more bool) {
	hits = make([]hit, 0, min(n, chunkRecords))
	s.seek(sp, at, func(h hit) bool {
		if len(hits) == n {
			more = true
			return false
		}
		hits = append(hits, h)
		return true
	})
	return hits, more
}

// loadFirst returns the records of the first hits: as many as it takes to reach size bytes.
func (s *state) loadFirst(hits []hit, at int64, values bool, size int) ([]*mvccpb.KeyValue, error) {
	kvs := make([]*mvccpb.KeyValue, 0, len(hits))
	for loadedBytes := 0; len(hits) > 0 && loadedBytes < size; {
		part := make([]mvccpb.KeyValue, min(loadStep, len(hits)))
		n, err := s.load(hits[:len(part)], part, at, values)
		if err != nil {
			return nil, err
		}
		for i := 0; i < n && loadedBytes < size; i++ {
			kvs = append(kvs, &part[i])
			loadedBytes += kvSize(&part[i])
		}
		hits = hits[n:]
	}
	return kvs, nil
}
