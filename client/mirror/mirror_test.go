package mirror

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
)

// lateKV is a cluster whose first transaction times out, and can be applied later.
type lateKV struct {
	pb.KVClient
	rev      int64
	keys     map[string]*pb.PutRequest
	mods     map[string]int64 // the mod revision of each key
	timedOut *pb.TxnRequest   // the transaction that timed out
}

func (kv *lateKV) Txn(_ context.Context, r *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	if kv.timedOut == nil {
		kv.timedOut = r
		return nil, status.Error(codes.DeadlineExceeded, "too late")
	}
	return kv.apply(r), nil
}

// apply executes a transaction of puts. The only comparison that can succeed is "mod revision is less than".
func (kv *lateKV) apply(r *pb.TxnRequest) *pb.TxnResponse {
	resp := &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: kv.rev}, Succeeded: true}
	for _, c := range r.Compare {
		resp.Succeeded = resp.Succeeded && c.Target == pb.Compare_MOD && c.Result == pb.Compare_LESS && kv.mods[string(c.Key)] < c.GetModRevision()
	}
	if resp.Succeeded {
		kv.rev++
		resp.Header.Revision = kv.rev
		for _, op := range r.Success {
			put := op.GetRequestPut()
			kv.keys[string(put.Key)] = put
			kv.mods[string(put.Key)] = kv.rev
		}
	}
	return resp
}

// A write that timed out and arrives after the next one does not restore the old value. Writes by
// other clients do not block the mirror.
func TestMirror_lateWrite(t *testing.T) {
	kv := &lateKV{rev: 7, keys: map[string]*pb.PutRequest{}, mods: map[string]int64{"k": 5}}
	m := &mirror{dest: &clientv3.Client{KV: clientv3.NewKVFromKVClient(kv, nil)}}
	write := func(value string) error {
		return m.write(t.Context(), &batch{ops: []clientv3.Op{clientv3.OpPut("k", value)}})
	}

	if err := write("old"); err == nil || errors.Is(err, context.Canceled) {
		t.Fatalf("the write that timed out: %v", err)
	}
	for _, value := range []string{"old", "new"} {
		if err := write(value); err != nil {
			t.Fatal(err)
		}
	}

	if kv.apply(kv.timedOut).Succeeded || string(kv.keys["k"].Value) != "new" {
		t.Errorf("the late write was applied: %s", kv.keys["k"].Value)
	}
}

// A destination whose revision decreases has lost writes, so resuming would leave it incomplete.
func TestMirror_rewoundDestination(t *testing.T) {
	kv := &lateKV{rev: 7, keys: map[string]*pb.PutRequest{}, mods: map[string]int64{}, timedOut: &pb.TxnRequest{}}
	m := &mirror{dest: &clientv3.Client{KV: clientv3.NewKVFromKVClient(kv, nil)}, destRev: 20}
	if err := m.write(t.Context(), &batch{ops: []clientv3.Op{clientv3.OpPut("k", "v")}}); !errors.As(err, new(fatalError)) {
		t.Errorf("got %v, want a fatal error", err)
	}
}

func TestState_survivesRestart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "state")
	first := &mirror{prefix: "app/", known: map[string]keyRecord{}, id: client.Identity{ClusterID: 9}}
	if err := first.loadState(file); err != nil {
		t.Fatal(err)
	}

	kept := &mvccpb.KeyValue{Key: []byte("app/a"), Value: []byte("new"), ModRevision: 4}
	first.remember(&mvccpb.KeyValue{Key: kept.Key, Value: []byte("old"), ModRevision: 2})
	first.remember(&mvccpb.KeyValue{Key: []byte("app/b"), ModRevision: 3})
	first.remember(kept)
	first.forget("app/b")
	first.copied = true
	first.next = 6
	if err := first.saveState(); err != nil {
		t.Fatal(err)
	}

	second := &mirror{prefix: "app/"}
	if err := second.loadState(file); err != nil {
		t.Fatal(err)
	}
	if got := second.previous; got == nil || got.Source != first.id || got.Revision != 5 || got.Digest != hashOfKey(kept) {
		t.Errorf("loaded %+v", got)
	}

	if err := (&mirror{prefix: "other/"}).loadState(file); err == nil {
		t.Error("the state file of another prefix was accepted")
	}
}
