package kv

import (
	"bytes"
	"cmp"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	// MaxCompared bounds how many keys the compares of one transaction may examine,
	// nested transactions included. It counts live keys, whose number is the same on
	// every member, so all members come to the same answer.
	MaxCompared = 1 << 18
	// valueWeight is how many keys a compare of one value counts as: the value may have
	// to be read from the file.
	valueWeight = 8
)

// A comparer evaluates compares within a bound.
type comparer struct {
	*state
	remaining int               // keys that it may still examine
	hits      []hit             // reused
	kvs       []mvccpb.KeyValue // reused
}

// reset returns a comparer for another transaction, which reuses the buffers of c.
func (c *comparer) reset(s *state) comparer {
	return comparer{state: s, remaining: MaxCompared, hits: c.hits[:0], kvs: c.kvs[:0]}
}

func (c *comparer) all(cs []*pb.Compare) (bool, error) {
	for _, q := range cs {
		if ok, err := c.compare(q); !ok || err != nil {
			return false, err
		}
	}
	return true, nil
}

// compare reports whether all keys in q's range satisfy it. If the range has no key, a compare
// of values fails, and other compares see zeros. Errors: ErrTooManyCompares, ErrLost,
// ErrCorrupt.
func (c *comparer) compare(q *pb.Compare) (bool, error) {
	weight := 1
	values := q.Target == pb.Compare_VALUE
	if values {
		weight = valueWeight
	}

	sp := spanOf(q.Key, q.RangeEnd)
	// The batches double in size, so that a compare that fails early reads few keys.
	for step, maxStep := 1, chunkRecords; ; step = min(2*step, maxStep) {
		more, err := c.readKeys(sp, step, values)
		if step > 1 && valueDamageIn(err) != nil { // damage counts only if the compare reaches it: continue key by key
			step = 1
			maxStep = 1
			more, err = c.readKeys(sp, step, values)
		}
		switch {
		case err != nil:
			return false, err
		case step == 1 && len(c.kvs) == 0:
			return !values && satisfies(q, &mvccpb.KeyValue{}), nil
		}

		// Count keys one by one: every member stops at the same key, but not every member
		// reads as many at a time.
		for i := range c.kvs {
			if c.remaining -= weight; c.remaining < 0 {
				return false, ErrTooManyCompares
			}
			if !satisfies(q, &c.kvs[i]) {
				return false, nil
			}
		}

		if !more {
			return true, nil
		}
		sp.lo = append(bytes.Clone(c.kvs[len(c.kvs)-1].Key), 0)
	}
}

// readKeys reads the first n keys of sp, or fewer if their values are long.
func (c *comparer) readKeys(sp span, n int, values bool) (more bool, err error) {
	c.hits = c.hits[:0]
	c.seek(sp, c.rev, func(h hit) bool {
		if more = len(c.hits) == n; !more {
			c.hits = append(c.hits, h)
		}
		return !more
	})
	c.kvs = append(c.kvs[:0], make([]mvccpb.KeyValue, len(c.hits))...)
	n, err = c.load(c.hits, c.kvs, c.rev, values)
	c.kvs = c.kvs[:n]
	return more || n < len(c.hits), err
}

// satisfies compares one record. If the operand is of another kind than the target, it counts
// as zero.
func satisfies(c *pb.Compare, kv *mvccpb.KeyValue) bool {
	var order int
	switch c.Target {
	case pb.Compare_VALUE:
		order = bytes.Compare(kv.Value, c.GetValue())
	case pb.Compare_CREATE:
		order = cmp.Compare(kv.CreateRevision, c.GetCreateRevision())
	case pb.Compare_MOD:
		order = cmp.Compare(kv.ModRevision, c.GetModRevision())
	case pb.Compare_VERSION:
		order = cmp.Compare(kv.Version, c.GetVersion())
	case pb.Compare_LEASE:
		order = cmp.Compare(kv.Lease, c.GetLease())
	}

	switch c.Result {
	case pb.Compare_EQUAL:
		return order == 0
	case pb.Compare_NOT_EQUAL:
		return order != 0
	case pb.Compare_GREATER:
		return order > 0
	case pb.Compare_LESS:
		return order < 0
	}
	return true
}
