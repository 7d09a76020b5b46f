package main

import (
	"context"
	"path"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

// busyKV refuses the first transaction, and keeps the keys of the others.
type busyKV struct {
	pb.KVClient
	refused bool
	keys    []string
}

func (c *busyKV) Txn(_ context.Context, r *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	if !c.refused {
		c.refused = true
		return nil, rpctypes.ErrGRPCRequestTooManyRequests
	}
	for _, op := range r.Success {
		c.keys = append(c.keys, string(op.GetRequestPut().Key))
	}
	return &pb.TxnResponse{}, nil
}

func TestLarge_namespaces(t *testing.T) {
	o, err := largeOptions([]string{"-systems=conclave", "-namespaces=1000", "-keys=2050", "-quota=64"})
	if err != nil {
		t.Fatal(err)
	}
	if got := o.largeFlags(conclaveSystem); !slices.Equal(got, []string{"--quota-backend-bytes", "68719476736"}) {
		t.Errorf("flags %q", got)
	}

	client := &busyKV{}
	for from := 0; from < o.keys; from += bulkPuts {
		if err := o.putKeys(t.Context(), client, from, nil); err != nil {
			t.Fatal(err)
		}
	}

	namespaces := map[string]bool{}
	for _, key := range client.keys[:bulkPuts] {
		namespaces[path.Dir(key)] = true
	}
	keys := slices.Compact(slices.Sorted(slices.Values(client.keys)))
	if len(namespaces) != bulkPuts || len(keys) != o.keys {
		t.Errorf("%d keys, and %d namespaces in one transaction", len(keys), len(namespaces))
	}

	// With 2,050 keys in 1,000 namespaces, each list request covers two or three keys.
	listed := map[string]bool{}
	for _, r := range o.listRequests() {
		from, _ := slices.BinarySearch(keys, string(r.Key))
		to, _ := slices.BinarySearch(keys, string(r.RangeEnd))
		if n := to - from; n < 2 || n > 3 || listed[string(r.Key)] {
			t.Errorf("%s has %d keys; listed before: %v", r.Key, n, listed)
		}
		listed[string(r.Key)] = true
	}
}

func TestLarge_refusalNamesFlag(t *testing.T) {
	for _, args := range [][]string{{"-quota=-1"}, {"-memory=-1"}, {"-namespaces=-1"}, {"-namespaces=11", "-keys=10"}, {"-namespaces=10", "-pods"}} {
		name, _, _ := strings.Cut(args[0], "=")
		if _, err := largeOptions(append(args, "-systems=conclave")); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%q: error %v does not name %s", args, err, name)
		}
	}
}
