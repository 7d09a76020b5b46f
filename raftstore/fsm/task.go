package fsm

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// A task is a request that is about to be applied. A request about keys is decoded already.
type task struct {
	request
	msg proto.Message // nil: not about keys
	put pb.PutRequest // msg of a put
}

// nextTasks decodes the next requests of an entry, none at its end. The store prefetches
// the keys of all of them together, because each lookup mostly waits for memory. The tasks are
// valid until the next call.
func (m *Machine) nextTasks(index uint64, e *entry) []task {
	var keys [len(m.tasks)][]byte
	n := 0
	keyCount := 0
	for ; n < len(m.tasks); n++ {
		t := &m.tasks[n]
		var ok bool
		var err error
		if t.request, ok, err = e.next(); err != nil {
			m.fatal(index, err)
		}
		if !ok {
			break
		}

		m.decodeKeys(index, t)
		if key := firstKey(t.msg); len(key) > 0 {
			keys[keyCount] = key
			keyCount++
		}
	}

	if keyCount > 1 {
		m.beginBatch()
		m.batch.Prefetch(keys[:keyCount])
	}
	return m.tasks[:n]
}

// decodeKeys decodes t if it is about keys.
func (m *Machine) decodeKeys(index uint64, t *task) {
	switch t.kind {
	case KindPut:
		if err := decodePut(t.body, &t.put); err != nil {
			m.fatal(index, err)
		}
		t.msg = &t.put
		return
	case KindDeleteRange:
		t.msg = &pb.DeleteRangeRequest{}
	case KindTxn:
		t.msg = &pb.TxnRequest{}
	case KindCompact:
		t.msg = &pb.CompactionRequest{}
	default:
		t.msg = nil
		return
	}

	m.decode(index, t.body, t.msg)
}

// firstKey returns the key that a request looks up first, or nil if that is not obvious.
func firstKey(msg proto.Message) []byte {
	switch r := msg.(type) {
	case *pb.PutRequest:
		return r.Key
	case *pb.DeleteRangeRequest:
		return r.Key
	case *pb.TxnRequest:
		if len(r.Compare) > 0 {
			return r.Compare[0].Key
		}
		if len(r.Success) > 0 {
			return r.Success[0].GetRequestPut().GetKey()
		}
	}
	return nil
}
