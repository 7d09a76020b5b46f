package member

import (
	"bytes"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A read of the newest state never gets ErrCompacted, even if compactions happen between taking
// the view and reading the file.
func TestRead_newestWhileCompacted(t *testing.T) {
	parallelUnlessShort(t)
	f := startCluster(t, 1)[0]
	key := []byte("k")
	value := bytes.Repeat([]byte("v"), 64<<10) // not kept in memory
	put := func() {
		t.Helper()
		if _, err := f.Put(testContext(t), &pb.PutRequest{Key: key, Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	put()

	tries := 0
	compactOnFirstTry := func() {
		if tries++; tries > 1 {
			return
		}
		put()
		if _, err := f.Compact(testContext(t), &pb.CompactionRequest{Revision: f.View().KV.Rev(), Physical: true}); err != nil {
			t.Fatal(err)
		}
	}

	for name, query := range map[string]func(v *fsm.View, budget *kv.Budget) (*pb.RangeResponse, error){
		"get": func(v *fsm.View, budget *kv.Budget) (*pb.RangeResponse, error) {
			return v.KV.RangeWithin(&pb.RangeRequest{Key: key}, budget)
		},
		"list": func(v *fsm.View, budget *kv.Budget) (*pb.RangeResponse, error) {
			return v.KV.RangeWithin(&pb.RangeRequest{Key: key, RangeEnd: []byte("k\x00")}, budget)
		},
		"txn": func(v *fsm.View, budget *kv.Budget) (*pb.RangeResponse, error) {
			op := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}
			r, err := v.KV.ReadTxn(&pb.TxnRequest{Success: []*pb.RequestOp{op}}, budget)
			if err != nil {
				return nil, err
			}
			return r.Responses[0].GetResponseRange(), nil
		},
	} {
		tries = 0
		resp, err := readWithBudget(testContext(t), f.Member, func(v *fsm.View, budget *kv.Budget) (*pb.RangeResponse, error) {
			compactOnFirstTry()
			return query(v, budget)
		})
		if err != nil || len(resp.Kvs) != 1 || !bytes.Equal(resp.Kvs[0].Value, value) {
			t.Errorf("%s: %d keys, %v", name, len(resp.GetKvs()), err)
		}
	}

	// A stream does not get that error before its first part either.
	tries = 0
	scan := kv.NewScan(&pb.RangeRequest{Key: key, RangeEnd: []byte("k\x00")}, 1)
	resp, err := read(f.Member, func(v *fsm.View) (resp *pb.RangeResponse, err error) {
		compactOnFirstTry()
		resp, _, err = scan.Next(v.KV)
		return resp, err
	})
	if err != nil || len(resp.Kvs) != 1 {
		t.Errorf("stream: %v", err)
	}

	// A read of a compacted revision still gets an error.
	tries = 0
	oldRev := f.View().KV.Rev()
	_, err = readWithBudget(testContext(t), f.Member, func(v *fsm.View, budget *kv.Budget) (*pb.RangeResponse, error) {
		compactOnFirstTry()
		return v.KV.RangeWithin(&pb.RangeRequest{Key: key, Revision: oldRev}, budget)
	})
	if !errors.Is(err, kv.ErrCompacted) {
		t.Errorf("a revision that was compacted: %v", err)
	}
}
