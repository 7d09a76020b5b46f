package kv

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// readRev returns the revision at which to answer a request for revision want: the newest if want
// is 0 or less.
func (s *state) readRev(want int64) (int64, error) {
	switch {
	case want > s.rev:
		return 0, ErrFutureRevision
	case want <= 0:
		return s.rev, nil
	case want < s.compactRev:
		return 0, ErrCompacted
	}
	return want, nil
}

func (s *state) readRange(r *pb.RangeRequest) (*pb.RangeResponse, error) {
	at, err := s.readRev(r.Revision)
	if err != nil {
		return nil, err
	}

	sp := spanOf(r.Key, r.RangeEnd)
	if r.CountOnly {
		return &pb.RangeResponse{
			Header: &pb.ResponseHeader{Revision: s.rev},
			Count:  int64(s.count(sp, at)),
		}, nil
	}
	if sp.single && at == s.rev {
		return s.readSingleKey(r)
	}
	if s.measuring() && !selectsByKey(r) {
		return s.measureRange(r, sp, at)
	}

	hits, total, err := s.collect(sp, at, rangeLimit(r))
	if err != nil {
		return nil, err
	}
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: s.rev}, Count: int64(total)}
	if selectsByKey(r) {
		if hits, resp.More, err = s.selectHits(r, hits, at); err != nil {
			return nil, err
		}
	}

	resp.Kvs, err = s.loadAll(hits, at, needsValues(r))
	if valueDamageIn(err) != nil && len(hits) == rangeLimit(r) && r.SortTarget == pb.RangeRequest_KEY {
		resp.More = true // the last hit is beyond the limit, so retry without it: its value may be the damaged one
		resp.Kvs, err = s.loadAll(hits[:len(hits)-1], at, needsValues(r))
	}
	if err != nil {
		return nil, err
	}

	if !selectsByKey(r) && !resp.More {
		resp.Kvs, resp.More = filterSortLimit(resp.Kvs, r)
	}
	if r.KeysOnly {
		for _, kv := range resp.Kvs {
			kv.Value = nil
		}
	}
	return resp, nil
}

// needsValues reports whether values must be read to answer r.
func needsValues(r *pb.RangeRequest) bool {
	return !r.KeysOnly || r.SortTarget == pb.RangeRequest_VALUE
}

// selectsByKey reports whether r examines its whole range to return a part of it, and can choose
// that part without the values.
func selectsByKey(r *pb.RangeRequest) bool {
	sortsAndLimits := r.Limit > 0 && !keyOrder(r.SortTarget, r.SortOrder)
	return r.SortTarget != pb.RangeRequest_VALUE && (filtered(r) || sortsAndLimits)
}

// selectHits filters, sorts and cuts hits in place, without keeping a value in memory.
func (s *state) selectHits(r *pb.RangeRequest, hits []hit, at int64) (kept []hit, more bool, err error) {
	kvs, err := s.withoutBudget().loadAll(hits, at, false)
	if err != nil {
		return nil, false, err
	}
	kvs, more = filterSortLimit(kvs, r)
	kept = hits[:len(kvs)]
	for i, kv := range kvs {
		e := s.root.get(kv.Key)
		rev, _ := e.at(at)
		kept[i] = hit{e, rev}
	}
	return kept, more, nil
}

// filterSortLimit filters, sorts and cuts records in place.
func filterSortLimit(kvs []*mvccpb.KeyValue, r *pb.RangeRequest) (kept []*mvccpb.KeyValue, more bool) {
	kvs = filterKVs(kvs, r)
	sortKVs(kvs, r)
	return applyLimit(kvs, r.Limit)
}

// getResponse holds the response to the most frequent read in one allocation.
type getResponse struct {
	resp   pb.RangeResponse
	header pb.ResponseHeader
	kv     mvccpb.KeyValue
	kvs    [1]*mvccpb.KeyValue
}

// readSingleKey answers a range of one key at the newest revision.
func (s *state) readSingleKey(r *pb.RangeRequest) (*pb.RangeResponse, error) {
	a := &getResponse{}
	a.resp.Header = &a.header
	a.header.Revision = s.rev

	e := s.root.get(r.Key)
	if e == nil || e.isTombstone() {
		return &a.resp, nil
	}

	a.resp.Count = 1
	valueInIndex := e.hasValue() && len(s.lost) == 0
	needsLoad := !r.KeysOnly && !valueInIndex
	if needsLoad || !fill(&a.kv, e.enc()) {
		kv, err := s.loadOne(hit{e, e.rev()}, s.rev)
		if err != nil {
			return nil, err
		}
		a.kvs[0] = kv
	} else {
		a.kvs[0] = &a.kv
	}
	if r.KeysOnly {
		a.kvs[0].Key, a.kvs[0].Value = e.key(), nil // the key would keep the whole record in memory
	}

	if s.budget != nil {
		err := s.budget.reserve(hitBytes)
		if err == nil {
			err = s.budget.add(fieldSize(a.kvs[0]))
		}
		if err != nil || s.budget.Measure {
			return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: s.rev}}, err
		}
	}

	a.resp.Kvs = filterKVs(a.kvs[:], r)
	return &a.resp, nil
}

// rangeLimit returns how many keys must be read to answer r: one more than the limit, to know
// whether there are more. 0 means all of them.
func rangeLimit(r *pb.RangeRequest) int {
	unlimited := r.Limit <= 0 || r.Limit >= math.MaxInt-1
	if unlimited || !keyOrder(r.SortTarget, r.SortOrder) || filtered(r) {
		return 0
	}
	return int(r.Limit) + 1
}

// keyOrder reports whether r asks for the order of the index. As in etcd, order NONE means that
// for every target, although results for targets other than KEY are sorted afterwards.
func keyOrder(target pb.RangeRequest_SortTarget, order pb.RangeRequest_SortOrder) bool {
	return order == pb.RangeRequest_NONE ||
		(order == pb.RangeRequest_ASCEND && target == pb.RangeRequest_KEY)
}

func filtered(r *pb.RangeRequest) bool {
	return r.MaxModRevision != 0 || r.MinModRevision != 0 ||
		r.MaxCreateRevision != 0 || r.MinCreateRevision != 0
}

// collect returns the first limit keys (0: all) of sp that exist at revision at, and their total
// number without the limit. Error: ErrOverBudget.
func (s *state) collect(sp span, at int64, limit int) (hits []hit, total int, err error) {
	total = s.count(sp, at)
	n := total
	if limit > 0 {
		n = min(n, limit)
	}
	if err := s.budget.reserve(int64(n) * hitBytes); err != nil {
		return nil, 0, err
	}

	hits = make([]hit, 0, n)
	s.seek(sp, at, func(h hit) bool {
		hits = append(hits, h)
		return len(hits) < n
	})
	return hits, total, nil
}

// loadAll returns the records of hits in one allocation.
func (s *state) loadAll(hits []hit, at int64, values bool) ([]*mvccpb.KeyValue, error) {
	if s.measuring() {
		return nil, s.measure(hits, at, values)
	}

	slab := make([]mvccpb.KeyValue, len(hits))
	for i := 0; i < len(hits); {
		n, err := s.loadPart(hits[i:], slab[i:], at, values)
		if err != nil {
			return nil, err
		}
		i += n
	}

	kvs := make([]*mvccpb.KeyValue, len(hits))
	for i := range slab {
		kvs[i] = &slab[i]
	}
	return kvs, nil
}

// filterKVs removes, in place, records outside of the minimum and maximum revisions.
func filterKVs(kvs []*mvccpb.KeyValue, r *pb.RangeRequest) []*mvccpb.KeyValue {
	if !filtered(r) {
		return kvs
	}
	return slices.DeleteFunc(kvs, func(kv *mvccpb.KeyValue) bool {
		return outside(kv.ModRevision, r.MinModRevision, r.MaxModRevision) ||
			outside(kv.CreateRevision, r.MinCreateRevision, r.MaxCreateRevision)
	})
}

// outside reports whether rev is outside of [lo, hi]. A bound of 0 means none.
func outside(rev, lo, hi int64) bool {
	tooLow := lo != 0 && rev < lo
	tooHigh := hi != 0 && rev > hi
	return tooLow || tooHigh
}

// sortKVs sorts by the target, and records with equal targets by key. For a target other than KEY,
// order NONE means ascending.
func sortKVs(kvs []*mvccpb.KeyValue, r *pb.RangeRequest) {
	direction := 1
	if r.SortOrder == pb.RangeRequest_DESCEND {
		direction = -1
	}

	switch r.SortTarget {
	case pb.RangeRequest_VERSION, pb.RangeRequest_CREATE, pb.RangeRequest_MOD:
		sortByNumber(kvs, r.SortTarget, int64(direction))
	case pb.RangeRequest_VALUE:
		slices.SortStableFunc(kvs, func(a, b *mvccpb.KeyValue) int { return direction * bytes.Compare(a.Value, b.Value) })
	default:
		if direction < 0 {
			slices.Reverse(kvs)
		}
	}
}

// sortByNumber is a stable sort by a numeric target; direction is 1 or -1. It sorts copies of the numbers with
// their positions, which is faster than slices.SortStableFunc on the records.
func sortByNumber(kvs []*mvccpb.KeyValue, target pb.RangeRequest_SortTarget, direction int64) {
	type item struct {
		number   int64
		position int
		kv       *mvccpb.KeyValue
	}
	items := make([]item, len(kvs))
	for i, kv := range kvs {
		items[i] = item{direction * numberOf(kv, target), i, kv}
	}

	slices.SortFunc(items, func(a, b item) int {
		if a.number != b.number {
			return cmp.Compare(a.number, b.number)
		}
		return a.position - b.position
	})
	for i := range items {
		kvs[i] = items[i].kv
	}
}

func numberOf(kv *mvccpb.KeyValue, target pb.RangeRequest_SortTarget) int64 {
	switch target {
	case pb.RangeRequest_VERSION:
		return kv.Version
	case pb.RangeRequest_CREATE:
		return kv.CreateRevision
	}
	return kv.ModRevision
}

// applyLimit shortens kvs to limit; 0 or less means no limit.
func applyLimit(kvs []*mvccpb.KeyValue, limit int64) (kept []*mvccpb.KeyValue, more bool) {
	if limit > 0 && int64(len(kvs)) > limit {
		return kvs[:limit], true
	}
	return kvs, false
}
