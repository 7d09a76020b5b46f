//go:build linux

package robustness

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// persistedRequests returns the requests that the cluster applied, in order. etcd's validators
// replay them to know the state and the events at every revision.
func persistedRequests(dirs []string, etcd bool) (*logDecoder, error) {
	d := newLogDecoder()
	read := readConclaveLog
	decode := d.conclaveEntry
	if etcd {
		read = readEtcdLog
		decode = d.etcdEntry
	}

	var copies []logCopy
	for _, dir := range dirs {
		c, err := read(dir)
		if err != nil {
			return d, fmt.Errorf("read %s: %w", dir, err)
		}
		copies = append(copies, c)
	}

	log, err := committedEntries(copies)
	for _, e := range log {
		if len(e.data) == 0 {
			continue
		}
		if err := decode(e); err != nil {
			return d, fmt.Errorf("entry %d: %w", e.index, err)
		}
	}
	return d, err
}

// A logDecoder turns committed entries into requests of etcd's model. It does not use the state
// machine, so that a bug there cannot confirm itself.
//
// The model rejects a put with an unknown lease and an invalid compaction by itself. It has no
// alarms, so the decoder omits the requests that NOSPACE rejects. All clients are root.
type logDecoder struct {
	requests []model.EtcdRequest
	skipped  int // batches that were committed in a later term than they were proposed for

	applied map[uint64]uint64 // the index of each batch
	noSpace map[uint64]bool   // by member: whether the member raised the alarm itself
}

func newLogDecoder() *logDecoder {
	return &logDecoder{applied: map[uint64]uint64{}, noSpace: map[uint64]bool{}}
}

// conclaveEntry decodes a batch: see fsm.AppendHeader and fsm.AppendRequest.
func (d *logDecoder) conclaveEntry(e logEntry) error {
	// The header is a version byte, the term as a varint, and an 8-byte batch ID.
	term, n := protowire.ConsumeVarint(e.data[1:])
	if e.data[0] != 1 || n < 0 || len(e.data) < 1+n+8 {
		return errors.New("invalid header")
	}
	if term != e.term {
		d.skipped++
		return nil
	}

	batch := binary.BigEndian.Uint64(e.data[1+n:])
	remaining := e.data[1+n+8:]
	countBefore := len(d.requests)
	for len(remaining) > 0 {
		kind := fsm.Kind(remaining[0])
		remaining = remaining[1:]
		for _, field := range []protowire.Type{protowire.BytesType, protowire.VarintType} { // skip the caller's user name and auth revision
			if n = protowire.ConsumeFieldValue(0, field, remaining); n < 0 {
				return protowire.ParseError(n)
			}
			remaining = remaining[n:]
		}

		body, n := protowire.ConsumeBytes(remaining)
		if n < 0 {
			return protowire.ParseError(n)
		}
		remaining = remaining[n:]
		if err := d.conclaveRequest(term, kind, body); err != nil {
			return err
		}
	}

	if len(d.requests) == countBefore {
		return nil
	}
	if first, ok := d.applied[batch]; ok {
		return fmt.Errorf("batch %x was already applied at index %d", batch, first)
	}
	d.applied[batch] = e.index
	return nil
}

func (d *logDecoder) conclaveRequest(term uint64, kind fsm.Kind, body []byte) error {
	var msg proto.Message
	switch kind {
	case fsm.KindPut:
		msg = &pb.PutRequest{}
	case fsm.KindDeleteRange:
		msg = &pb.DeleteRangeRequest{}
	case fsm.KindTxn:
		msg = &pb.TxnRequest{}
	case fsm.KindCompact:
		msg = &pb.CompactionRequest{}
	case fsm.KindLeaseGrant:
		msg = &pb.LeaseGrantRequest{}
	case fsm.KindLeaseRevoke:
		msg = &pb.LeaseRevokeRequest{}
	case fsm.KindLeaseExpire:
		msg = &conclavepb.LeaseExpire{}
	case fsm.KindAlarm, fsm.KindOwnAlarm:
		msg = &pb.AlarmRequest{}
	case fsm.KindLost:
		return errors.New("the cluster marked values as lost")
	default:
		return nil // it changes no key
	}

	if err := proto.Unmarshal(body, msg); err != nil {
		return err
	}

	switch r := msg.(type) {
	case *pb.AlarmRequest:
		return d.alarm(r, kind == fsm.KindOwnAlarm)
	case *conclavepb.LeaseExpire:
		if r.Term == term { // otherwise its leader was deposed
			for _, id := range r.Ids {
				d.requests = append(d.requests, revokeRequest(id))
			}
		}
		return nil
	}
	return d.add(msg)
}

// etcdEntry decodes an entry of the control. etcd's own decoder panics on entries about users.
func (d *logDecoder) etcdEntry(e logEntry) error {
	var r pb.InternalRaftRequest
	if err := proto.Unmarshal(e.data, &r); err != nil {
		return err
	}
	if r.Alarm != nil {
		return d.alarm(r.Alarm, false)
	}
	for _, msg := range []proto.Message{r.Put, r.DeleteRange, r.Txn, r.Compaction, r.LeaseGrant, r.LeaseRevoke} {
		if msg.ProtoReflect().IsValid() {
			return d.add(msg)
		}
	}
	return nil
}

// alarm tracks NOSPACE. A member can clear only an alarm that no user has raised.
func (d *logDecoder) alarm(r *pb.AlarmRequest, own bool) error {
	wasOwn, raised := d.noSpace[r.MemberID]
	switch {
	case r.Alarm == pb.AlarmType_CORRUPT && r.Action == pb.AlarmRequest_ACTIVATE && !own:
		return errors.New("a CORRUPT alarm stopped all writes")
	case r.Alarm != pb.AlarmType_NOSPACE:
	case r.Action == pb.AlarmRequest_ACTIVATE:
		d.noSpace[r.MemberID] = own && (wasOwn || !raised)
	case r.Action == pb.AlarmRequest_DEACTIVATE && (wasOwn || !own):
		delete(d.noSpace, r.MemberID)
	}
	return nil
}

// add appends a client's request, unless NOSPACE rejects it.
func (d *logDecoder) add(msg proto.Message) (err error) {
	request := model.EtcdRequest{Type: model.Txn}
	switch r := msg.(type) {
	case *pb.PutRequest:
		request.Txn = &model.TxnRequest{OperationsOnSuccess: []model.EtcdOperation{modelPut(r)}}
	case *pb.DeleteRangeRequest:
		request.Txn, err = modelTxn(&pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}}})
	case *pb.TxnRequest:
		request.Txn, err = modelTxn(r)
	case *pb.CompactionRequest:
		request = model.EtcdRequest{Type: model.Compact, Compact: &model.CompactRequest{Revision: r.Revision}}
	case *pb.LeaseGrantRequest:
		request = model.EtcdRequest{Type: model.LeaseGrant, LeaseGrant: &model.LeaseGrantRequest{LeaseID: r.ID}}
	case *pb.LeaseRevokeRequest:
		request = revokeRequest(r.ID)
	}

	if len(d.noSpace) == 0 || (request.Type != model.LeaseGrant && len(putsOf(request)) == 0) {
		d.requests = append(d.requests, request)
	}
	return err
}

func revokeRequest(id int64) model.EtcdRequest {
	return model.EtcdRequest{Type: model.LeaseRevoke, LeaseRevoke: &model.LeaseRevokeRequest{LeaseID: id}}
}

// putsOf returns the puts in both branches of a request.
func putsOf(request model.EtcdRequest) (puts []model.PutOptions) {
	if request.Txn == nil {
		return nil
	}
	for _, op := range request.Txn.AllOperations() {
		if op.Type == model.PutOperation {
			puts = append(puts, op.Put)
		}
	}
	return puts
}

func modelPut(r *pb.PutRequest) model.EtcdOperation {
	return model.EtcdOperation{
		Type: model.PutOperation,
		Put:  model.PutOptions{Key: string(r.Key), Value: model.ToValueOrHash(string(r.Value)), LeaseID: r.Lease},
	}
}

func modelTxn(r *pb.TxnRequest) (*model.TxnRequest, error) {
	txn := &model.TxnRequest{}
	for _, c := range r.Compare {
		knownTarget := c.Target == pb.Compare_MOD || c.Target == pb.Compare_VERSION
		if c.Result != pb.Compare_EQUAL || !knownTarget {
			return nil, fmt.Errorf("the model has no comparison %v", c)
		}
		txn.Conditions = append(txn.Conditions,
			model.EtcdCondition{Key: string(c.Key), ExpectedRevision: c.GetModRevision(), ExpectedVersion: c.GetVersion()})
	}

	var ops []model.EtcdOperation
	for _, op := range slices.Concat(r.Success, r.Failure) {
		switch get, put, del := op.GetRequestRange(), op.GetRequestPut(), op.GetRequestDeleteRange(); {
		case get != nil:
			options := model.RangeOptions{Start: string(get.Key), End: string(get.RangeEnd), Limit: get.Limit, KeysOnly: get.KeysOnly}
			ops = append(ops, model.EtcdOperation{Type: model.RangeOperation, Range: options})
		case put != nil:
			ops = append(ops, modelPut(put))
		case del != nil && len(del.RangeEnd) == 0:
			ops = append(ops, model.EtcdOperation{Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: string(del.Key)}})
		default:
			return nil, fmt.Errorf("the model has no operation %v", op)
		}
	}

	txn.OperationsOnSuccess = slices.Clip(ops[:len(r.Success)])
	txn.OperationsOnFailure = ops[len(r.Success):]
	return txn, nil
}

func TestLog_onlyAppliedRequests(t *testing.T) {
	type request struct {
		kind fsm.Kind
		msg  proto.Message
	}
	put := func(key string) request { return request{fsm.KindPut, &pb.PutRequest{Key: []byte(key)}} }
	expire := func(term uint64, ids ...int64) request {
		return request{fsm.KindLeaseExpire, &conclavepb.LeaseExpire{Term: term, Ids: ids}}
	}
	alarm := func(kind fsm.Kind, action pb.AlarmRequest_AlarmAction) request {
		return request{kind, &pb.AlarmRequest{Action: action, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}}
	}

	d := newLogDecoder()
	commitInTerm2 := func(term, batch uint64, requests ...request) error {
		data := fsm.AppendHeader(nil, term, batch)
		for _, r := range requests {
			var err error
			if data, err = fsm.AppendRequest(data, r.kind, fsm.Origin{User: "root", AuthRevision: 300}, r.msg); err != nil {
				t.Fatal(err)
			}
		}
		return d.conclaveEntry(logEntry{term: 2, data: data})
	}

	err := errors.Join(
		commitInTerm2(1, 1, put("a"), put("b")),
		commitInTerm2(2, 1, put("a"), put("b")),
		commitInTerm2(2, 2, expire(1, 6), expire(2, 7, 8), request{fsm.KindTermOpen, &conclavepb.TermOpen{}}),
		commitInTerm2(2, 3, alarm(fsm.KindOwnAlarm, pb.AlarmRequest_ACTIVATE), put("full"), expire(2, 9)),
		commitInTerm2(2, 4, alarm(fsm.KindOwnAlarm, pb.AlarmRequest_DEACTIVATE), put("c")),
		commitInTerm2(2, 5, alarm(fsm.KindAlarm, pb.AlarmRequest_ACTIVATE), alarm(fsm.KindOwnAlarm, pb.AlarmRequest_DEACTIVATE), put("full")),
		commitInTerm2(2, 6, alarm(fsm.KindAlarm, pb.AlarmRequest_DEACTIVATE), put("d")),
	)

	var got []string
	for _, r := range d.requests {
		if r.LeaseRevoke != nil {
			got = append(got, fmt.Sprint(r.LeaseRevoke.LeaseID))
		} else {
			got = append(got, putsOf(r)[0].Key)
		}
	}
	if want := []string{"a", "b", "7", "8", "9", "c", "d"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v and error %v, want %v", got, err, want)
	}

	if commitInTerm2(2, 1, put("a"), put("b")) == nil {
		t.Error("a batch that is applied twice is accepted")
	}
}
