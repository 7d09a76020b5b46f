package kv

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// hitBytes is the approximate memory, in bytes, that a key takes in addition to its record while
// a response is built.
const hitBytes = 192

// A Budget bounds the memory of a response while it is built and sent. The store asks the Budget before
// it allocates. A response has its records in up to two forms, and both count.
type Budget struct {
	// Take reserves that many more bytes. If it returns false, the response fails with
	// ErrOverBudget.
	Take func(bytes int64) bool
	// With Measure, the store only calls Take: it keeps no records, and the response has no keys.
	Measure bool
	// Longest bounds the encoded records of the whole response, in bytes; 0 means no bound. A longer
	// response fails with ErrTooLong. Values that are read only to sort by them count too.
	Longest int64
	// Overlap, if not 0, says that the caller drops records while it encodes them: at most that many bytes
	// and one record exist in both forms.
	Overlap int64

	length  int64 // of the response so far
	largest int64 // no record so far is longer
}

// MaxResponse is gRPC's limit for the length of a response, in bytes.
const MaxResponse = math.MaxInt32

// reset prepares for another response.
func (r *Budget) reset() {
	if r != nil {
		r.length = 0
		r.largest = 0
	}
}

func (r *Budget) reserve(n int64) error {
	if r != nil && !r.Take(n) {
		return ErrOverBudget
	}
	return nil
}

// add accounts for records of the response that have the given encoded length.
func (r *Budget) add(length int64) error {
	before := r.recordMemory()
	r.length += length
	r.largest = max(r.largest, length)

	if r.Longest > 0 && r.length > r.Longest {
		return ErrTooLong
	}
	return r.reserve(r.recordMemory() - before)
}

// recordMemory returns the most memory that the records so far take at one time.
func (r *Budget) recordMemory() int64 {
	bothForms := 2 * r.length
	if r.Overlap == 0 {
		return bothForms
	}

	oneForm := r.length + r.length/4 // Go rounds an allocation up by at most a quarter
	return min(bothForms, oneForm+r.Overlap+r.largest)
}

// fieldSize returns the encoded length of kv within a response.
func fieldSize(kv *mvccpb.KeyValue) int64 {
	n := kvSize(kv)
	return int64(1 + varintLen(uint64(n)) + n)
}

// withBudget returns s with a bound on the memory of its responses.
func (s *state) withBudget(budget *Budget) *state {
	if budget == nil {
		return s
	}
	c := *s
	c.budget = budget
	return &c
}

// withoutBudget returns s without its bound.
func (s *state) withoutBudget() *state {
	c := *s
	c.budget = nil
	return &c
}

func (s *state) measuring() bool { return s.budget != nil && s.budget.Measure }

// measureRange reserves the memory that the response to r needs.
func (s *state) measureRange(r *pb.RangeRequest, sp span, at int64) (*pb.RangeResponse, error) {
	var err error
	var hits []hit
	limit := rangeLimit(r)
	measure := func() bool {
		if err = s.budget.reserve(int64(len(hits)) * hitBytes); err == nil {
			err = s.measure(hits, at, needsValues(r))
		}
		hits = hits[:0]
		return err == nil
	}

	n := 0
	s.seek(sp, at, func(h hit) bool {
		n++
		if hits = append(hits, h); len(hits) == chunkRecords && !measure() {
			return false
		}
		return limit == 0 || n < limit
	})

	if err == nil {
		measure()
	}
	return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: s.rev}}, err
}

// measure reserves memory for records that it does not keep.
func (s *state) measure(hits []hit, at int64, values bool) error {
	slab := make([]mvccpb.KeyValue, min(len(hits), chunkRecords))
	for len(hits) > 0 {
		n, err := s.loadPart(hits, slab, at, values)
		if err != nil {
			return err
		}
		clear(slab[:n])
		hits = hits[n:]
	}
	return nil
}

// loadPart loads the first n hits and reserves memory for them. It reserves after loading, so it may
// exceed the budget by chunkBytes and one record.
func (s *state) loadPart(hits []hit, kvs []mvccpb.KeyValue, at int64, values bool) (n int, err error) {
	if n, err = s.load(hits[:min(len(hits), chunkRecords)], kvs, at, values); err != nil || s.budget == nil {
		return n, err
	}
	length := int64(0)
	for i := range n {
		length += fieldSize(&kvs[i])
	}
	return n, s.budget.add(length)
}
