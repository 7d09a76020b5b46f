package api

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/kv"
)

func TestClientError_damage(t *testing.T) {
	damage := func(kind kv.DamageKind) error { return &kv.Damage{Kind: kind, Key: []byte("secret"), Revision: 2} }
	for _, c := range []struct {
		method string
		err    error
		code   codes.Code
		named  bool
	}{
		{pb.KV_Range_FullMethodName, damage(kv.DamagedValue), codes.Unavailable, true},
		{pb.KV_Range_FullMethodName, damage(kv.MissingValue), codes.Unavailable, true},
		{pb.KV_Range_FullMethodName, damage(kv.DamagedFile), codes.Unavailable, false},
		{pb.KV_Txn_FullMethodName, damage(kv.LostValue), codes.DataLoss, true},
		{pb.KV_Put_FullMethodName, fmt.Errorf("%w: %w", kv.ErrNoResponse, damage(kv.DamagedValue)), codes.DataLoss, true},
		{pb.Watch_Watch_FullMethodName, damage(kv.DamagedValue), codes.Unavailable, false},
		{pb.Maintenance_Snapshot_FullMethodName, damage(kv.LostValue), codes.DataLoss, true},
		{pb.Maintenance_HashKV_FullMethodName, damage(kv.LostValue), codes.DataLoss, false},
		{pb.Maintenance_Defragment_FullMethodName, damage(kv.DamagedValue), codes.Unavailable, false},
	} {
		if err := clientError(c.method, c.err); status.Code(err) != c.code || strings.Contains(err.Error(), "secret") != c.named {
			t.Errorf("%s with %v: %v", c.method, c.err, err)
		}
	}
}
