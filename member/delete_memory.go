package member

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/kv"
)

var (
	// ErrDeleteTooLarge means that a request was not proposed, because applying it could exhaust the member's memory.
	ErrDeleteTooLarge = errors.New(`deleting so many keys at once needs more memory than the member has; ` +
		`nothing was deleted: use "conclave del --in-parts", or add memory`)
	// ErrLeaseTooLarge means that a put was not proposed, because the expiry of its lease could exhaust the member's memory.
	ErrLeaseTooLarge = errors.New("the lease has as many keys as the member's memory can delete at once; use more leases, or add memory")
)

const (
	// Deletions may always take 1/smallDeletionDivisor of the memory, so that a full member can be emptied.
	smallDeletionDivisor = 32
	// A lease's expiry may take 1/leaseMemoryDivisor of the memory. It cannot be refused, and the data may grow until then.
	leaseMemoryDivisor = 4
)

// deletionGate is the gate for requests that delete many keys. Once they are committed, each member must apply
// them, also after a restart. So memory can only be considered before they are proposed.
type deletionGate struct {
	inFlight atomic.Int64  // bytes of the deletions that may share a log entry
	headLock chan struct{} // held by the request that is next
	released chan struct{}
	// unsettled is set while the last measurement of the memory may include a large deletion.
	unsettled atomic.Bool
}

func newDeletionGate() *deletionGate {
	return &deletionGate{headLock: make(chan struct{}, 1), released: make(chan struct{}, 1)}
}

// acquire waits until n more bytes are within limit, or no others are in flight. It returns false if ctx ends first.
func (d *deletionGate) acquire(ctx context.Context, n, limit int64) bool {
	select {
	case d.headLock <- struct{}{}:
		defer func() { <-d.headLock }()
	case <-ctx.Done():
		return false
	}

	for d.inFlight.Load() > max(limit-n, 0) {
		select {
		case <-d.released:
		case <-ctx.Done():
			return false
		}
	}
	d.inFlight.Add(n)
	return true
}

func (d *deletionGate) release(n int64) {
	d.inFlight.Add(-n)
	wait.Signal(d.released)
}

// admitDeletions waits until msg may be proposed. The caller must release the held bytes afterwards.
func (m *Member) admitDeletions(ctx context.Context, msg proto.Message) (held int64, err error) {
	var e deleteEffects
	e.add(msg)
	if len(e.leased) == 0 && len(e.ranges) == 0 && e.revoked == 0 {
		return 0, nil
	}

	smallLimit := m.cfg.Memory.Limit() / smallDeletionDivisor
	if smallLimit == 0 { // the limit is unknown
		return 0, nil
	}
	if err := m.checkLeaseSizes(e.leased); err != nil {
		return 0, err
	}

	need := e.deletionMemory(m.View().KV, smallLimit)
	if need == 0 {
		return 0, nil
	}

	waitCtx, cancel := m.withTimeout(ctx)
	defer cancel()
	if !m.deletions.acquire(waitCtx, need, smallLimit) {
		return 0, m.memoryTimeout(ctx)
	}

	switch {
	case need <= smallLimit:
	case !m.settleDeletions(waitCtx):
		err = m.memoryTimeout(ctx)
	case !e.fitIn(m.View().KV, m.deletionBudget()):
		err = ErrDeleteTooLarge
	default:
		m.deletions.unsettled.Store(true)
	}
	if err != nil {
		m.deletions.release(need)
		return 0, err
	}
	return need, nil
}

// settleDeletions waits until the memory of the last large deletion is free, and reports whether it is.
func (m *Member) settleDeletions(ctx context.Context) bool {
	if !m.deletions.unsettled.Load() {
		return true
	}

	m.committer.flush()
	checks := 0
	committed := func() bool {
		checks++
		return checks > 1 || m.machine.Backlog() == 0
	}
	if m.committer.await(ctx, committed) != nil {
		return false
	}

	if measured := m.cfg.Memory.Usage().Own > 0; measured {
		runtime.GC()
		runtime.GC() // bbolt's pool of pages survives one collection
	}
	m.deletions.unsettled.Store(false)
	return true
}

// deletionBudget returns how many bytes one deletion may take now.
func (m *Member) deletionBudget() int64 {
	memory := m.cfg.Memory
	usage := memory.Usage()
	longLived := usage.Own + usage.Held[budget.Connections] + usage.Held[budget.Streams]
	return max(memory.HeapLimit()-longLived, memory.Limit()/smallDeletionDivisor)
}

// checkLeaseSizes refuses puts that would add keys to a lease whose expiry might not fit in memory.
func (m *Member) checkLeaseSizes(puts []*pb.PutRequest) error {
	keys := m.View().KV
	added := map[int64]int64{}
	for _, put := range puts {
		if !keys.Attached(put.Lease, put.Key) {
			added[put.Lease] += kv.DeletionMemory(put.Key)
		}
	}

	for id, addedBytes := range added {
		available := min(m.deletionBudget(), m.cfg.Memory.Limit()/leaseMemoryDivisor) - addedBytes
		if keys.RevokeMemory(id, available) > available {
			return ErrLeaseTooLarge
		}
	}
	return nil
}

// deleteEffects are the parts of a request that may delete many keys, now or later. Both branches of a transaction
// count, because only applying it decides between them.
type deleteEffects struct {
	ranges  []*pb.DeleteRangeRequest
	leased  []*pb.PutRequest
	revoked int64
}

func (e *deleteEffects) add(msg proto.Message) {
	switch r := msg.(type) {
	case *pb.PutRequest:
		if r.GetLease() != 0 {
			e.leased = append(e.leased, r)
		}
	case *pb.DeleteRangeRequest:
		if len(r.GetRangeEnd()) > 0 {
			e.ranges = append(e.ranges, r)
		}
	case *pb.LeaseRevokeRequest:
		e.revoked = r.GetID()
	case *pb.TxnRequest:
		for _, ops := range [2][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
			for _, op := range ops {
				e.add(op.GetRequestPut())
				e.add(op.GetRequestDeleteRange())
				e.add(op.GetRequestTxn())
			}
		}
	}
}

func (e *deleteEffects) fitIn(keys *kv.View, available int64) bool {
	return e.deletionMemory(keys, available) <= available
}

// deletionMemory returns how many bytes the deletions take, or any number above limit. Each key counts once.
func (e *deleteEffects) deletionMemory(keys *kv.View, limit int64) (sum int64) {
	if e.revoked != 0 {
		return keys.RevokeMemory(e.revoked, limit)
	}

	slices.SortFunc(e.ranges, func(a, b *pb.DeleteRangeRequest) int { return bytes.Compare(a.Key, b.Key) })
	var from []byte // the keys before it have already been counted
	for _, r := range e.ranges {
		from = maxKey(from, r.Key)
		sum += keys.DeleteRangeMemory(from, r.RangeEnd, limit-sum)
		if endless := bytes.Equal(r.RangeEnd, []byte{0}); endless {
			break
		}
		from = maxKey(from, r.RangeEnd)
	}
	return sum
}

func maxKey(a, b []byte) []byte {
	if bytes.Compare(a, b) > 0 {
		return a
	}
	return b
}
