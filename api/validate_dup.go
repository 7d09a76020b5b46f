package api

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// A transaction may write a key only once on any path through it. So two operations of one list
// must not put the same key, and one must not put a key that another deletes, in whatever
// order. A nested transaction may write the union of its two branches, which never run together
// and so never collide.

// write is a key or range that an operation may change.
type write struct {
	key, end []byte // end is nil for a put
	toEnd    bool   // the range [key, infinity)
	op       int    // index of the operation in its list
}

func (w *write) isPut() bool { return w.end == nil && !w.toEnd }

// branchWrites returns the writes of a list, including nested ones, in the order of their keys.
// It fails with "duplicate key given in txn request" if two operations of the list collide.
// Each level merges the sorted writes of its operations. So besides the sorting, nesting costs
// at most one comparison per write and level.
func branchWrites(ops []*pb.RequestOp) ([]write, error) {
	direct := make([]write, 0, len(ops)) // without nested writes
	var runs [][]write
	for i, op := range ops {
		switch u := op.GetRequest().(type) {
		case *pb.RequestOp_RequestPut:
			direct = append(direct, write{key: u.RequestPut.GetKey(), op: i})
		case *pb.RequestOp_RequestDeleteRange:
			if w, ok := deletedRange(u.RequestDeleteRange, i); ok {
				direct = append(direct, w)
			}
		case *pb.RequestOp_RequestTxn:
			for _, branch := range [][]*pb.RequestOp{u.RequestTxn.GetSuccess(), u.RequestTxn.GetFailure()} {
				inner, err := branchWrites(branch)
				if err != nil {
					return nil, err
				}
				for j := range inner {
					inner[j].op = i
				}
				runs = append(runs, inner)
			}
		}
	}

	slices.SortFunc(direct, func(a, b write) int { return compareWrites(&a, &b) })
	writes := merge(mergeAll(runs), direct)
	if len(writes) > 1 && hasConflict(writes) {
		return nil, rpctypes.ErrGRPCDuplicateKey
	}
	return writes, nil
}

// mergeAll merges sorted runs, pair by pair.
func mergeAll(runs [][]write) []write {
	switch len(runs) {
	case 0:
		return nil
	case 1:
		return runs[0]
	}
	half := len(runs) / 2
	return merge(mergeAll(runs[:half]), mergeAll(runs[half:]))
}

func merge(a, b []write) []write {
	switch {
	case len(a) == 0:
		return b
	case len(b) == 0:
		return a
	}
	if len(a) < len(b) {
		a, b = b, a
	}

	// Merge from the end, into the free space after a. So a short run costs little more than
	// finding its positions.
	n := len(a)
	a = append(a, b...)
	for dst := len(a) - 1; len(b) > 0; dst-- {
		last := &b[len(b)-1]
		if n > 0 && compareWrites(&a[n-1], last) > 0 {
			n--
			a[dst] = a[n]
		} else {
			a[dst] = *last
			b = b[:len(b)-1]
		}
	}
	return a
}

// compareWrites compares by key. A range comes before a put of its first key, which it covers.
func compareWrites(a, b *write) int {
	if c := bytes.Compare(a.key, b.key); c != 0 {
		return c
	}
	return rank(a) - rank(b)
}

// deletedRange returns the range that a deletion covers, or false if that is empty.
func deletedRange(r *pb.DeleteRangeRequest, op int) (write, bool) {
	key, end := r.GetKey(), r.GetRangeEnd()
	switch {
	case len(end) == 0: // one key: [key, key+"\0")
		return write{key: key, end: append(bytes.Clone(key), 0), op: op}, true
	case len(end) == 1 && end[0] == 0:
		return write{key: key, toEnd: true, op: op}, true
	case bytes.Compare(key, end) >= 0:
		return write{}, false
	}
	return write{key: key, end: end, op: op}, true
}

// hasConflict reports whether two operations collide. It goes through ws, which is in order, once.
// A put collides with another operation's put of the same key, or with another operation's
// range that begins before the key and ends after it. For that it remembers two ranges: the one
// that reaches furthest, and the furthest one of any other operation.
func hasConflict(ws []write) bool {
	var furthest, runnerUp, lastPut *write
	for i := range ws {
		w := &ws[i]
		if !w.isPut() {
			furthest, runnerUp = updateFurthest(furthest, runnerUp, w)
			continue
		}
		if lastPut != nil && lastPut.op != w.op && bytes.Equal(lastPut.key, w.key) {
			return true
		}
		if covers(furthest, w) || covers(runnerUp, w) {
			return true
		}
		lastPut = w
	}
	return false
}

// rank sorts ranges before puts.
func rank(w *write) int {
	if w.isPut() {
		return 1
	}
	return 0
}

// covers reports whether r is a range of another operation that reaches beyond put w. The start
// of r must be at or before w.
func covers(r, w *write) bool {
	return r != nil && r.op != w.op && (r.toEnd || bytes.Compare(r.end, w.key) > 0)
}

// updateFurthest updates the two ranges of different operations that reach furthest.
func updateFurthest(furthest, runnerUp, w *write) (*write, *write) {
	switch {
	case furthest == nil || endsAfter(w, furthest):
		if furthest != nil && furthest.op != w.op {
			runnerUp = furthest
		}
		return w, runnerUp
	case furthest.op != w.op && (runnerUp == nil || endsAfter(w, runnerUp)):
		return furthest, w
	}
	return furthest, runnerUp
}

// endsAfter reports whether range a ends after range b, or is unbounded.
func endsAfter(a, b *write) bool {
	if a.toEnd || b.toEnd {
		return a.toEnd
	}
	return bytes.Compare(a.end, b.end) > 0
}
