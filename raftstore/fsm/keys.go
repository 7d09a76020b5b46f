package fsm

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
)

// applyKeyRequest applies a put, a deletion, a transaction or a compaction to the
// key-value store, if the caller is authorized and no alarm forbids it.
func (m *Machine) applyKeyRequest(index uint64, t *task, wanted bool) Result {
	m.beginBatch()
	if err := m.authorize(&t.request, t.msg); err != nil {
		return Result{Err: err}
	}
	txn, _ := t.msg.(*pb.TxnRequest)
	if err := m.alarms.check(t.kind, txn); err != nil {
		return Result{Err: err}
	}

	answer := kv.None
	if wanted {
		answer = kv.Lazy
	}
	resp, err := m.changeKeys(t, answer)
	switch {
	case err == nil:
		return Result{Response: resp, Owed: m.batch.Deferred()}
	case kv.IsRequestError(err):
		return Result{Err: err}
	default:
		m.fatal(index, err) // the store could not read its own file
		return Result{}
	}
}

// changeKeys executes a request that has passed all checks.
func (m *Machine) changeKeys(t *task, answer kv.ResponseMode) (any, error) {
	switch r := t.msg.(type) {
	case *pb.PutRequest:
		return m.batch.Put(r, answer)
	case *pb.DeleteRangeRequest:
		return m.batch.DeleteRange(r, answer)
	case *pb.TxnRequest:
		return m.batch.Txn(r, answer)
	default:
		compaction := r.(*pb.CompactionRequest)
		if t.byMember() {
			return m.batch.AutoCompact(compaction, answer)
		}
		return m.batch.Compact(compaction, answer)
	}
}
