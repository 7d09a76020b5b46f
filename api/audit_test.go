package api

import (
	"encoding/json"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// auditLog returns a log that fails closed. Once it is closed, it accepts no records.
func auditLog(t *testing.T, level audit.Level) *audit.Log {
	t.Helper()
	name := filepath.Join(t.TempDir(), "audit.log")
	l, err := audit.Open(audit.Options{Output: name, Rotation: logging.Rotation{MaxSize: 1}, Level: level, FailClosed: true, Log: zerolog.Nop()})
	must(t, err)
	t.Cleanup(func() { _ = l.Close(t.Context()) })
	return l
}

// A request that must be audited is refused if it cannot be recorded. Other requests are served.
func TestAudit_failsClosed(t *testing.T) {
	l := auditLog(t, audit.Writes)
	f := start(t, "http", func(o *Options) { o.Audit = l })
	c := pb.NewKVClient(f.dialPlain(t))
	_, err := c.Put(testContext(t), &pb.PutRequest{Key: []byte("k")})
	must(t, err)

	must(t, l.Close(t.Context()))
	before := f.backend.rev
	_, err = c.Put(testContext(t), &pb.PutRequest{Key: []byte("k")})
	wantStatus(t, "put", err, codes.Unavailable, "etcdserver: "+audit.ErrUnavailable.Error())
	_, err = c.Txn(testContext(t), &pb.TxnRequest{Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: []byte("k")})}})
	wantStatus(t, "txn", err, codes.Unavailable, "etcdserver: "+audit.ErrUnavailable.Error())
	if f.backend.rev != before {
		t.Errorf("a write was applied without an audit record: revision %d, then %d", before, f.backend.rev)
	}

	_, err = c.Range(testContext(t), &pb.RangeRequest{Key: []byte("k")})
	must(t, err)
}

// Reads and streams also fail closed if the audit level includes them.
func TestAudit_readsFailClosed(t *testing.T) {
	l := auditLog(t, audit.All)
	f := start(t, "http", func(o *Options) { o.Audit = l })
	must(t, l.Close(t.Context()))
	cc := f.dialPlain(t)
	wantRefused := func(call string, err error) {
		t.Helper()
		wantStatus(t, call, err, codes.Unavailable, "etcdserver: "+audit.ErrUnavailable.Error())
	}

	_, err := pb.NewKVClient(cc).Range(testContext(t), &pb.RangeRequest{Key: []byte("k")})
	wantRefused("range", err)
	parts, err := pb.NewKVClient(cc).RangeStream(testContext(t), &pb.RangeRequest{Key: []byte("k")})
	must(t, err)
	_, err = parts.Recv()
	wantRefused("range stream", err)

	renewals, err := pb.NewLeaseClient(cc).LeaseKeepAlive(testContext(t))
	must(t, err)
	must(t, renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
	_, err = renewals.Recv()
	wantRefused("renewal", err)

	watches, err := pb.NewWatchClient(cc).Watch(testContext(t))
	must(t, err)
	must(t, watches.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
	resp, err := watches.Recv()
	must(t, err)
	if !resp.GetCanceled() || !strings.Contains(resp.GetCancelReason(), audit.ErrUnavailable.Error()) {
		t.Errorf("the watch was not refused: %v", resp)
	}
}

func TestAuditLevel_byRequest(t *testing.T) {
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("k")}}}
	nested := func(r *pb.TxnRequest) *pb.TxnRequest {
		return &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}}}
	}
	reads := &pb.TxnRequest{Success: []*pb.RequestOp{read}}
	writes := &pb.TxnRequest{Success: []*pb.RequestOp{read, putOp(&pb.PutRequest{Key: []byte("k")})}}

	for _, c := range []struct {
		method string
		req    any
		want   audit.Level
	}{
		{pb.KV_Txn_FullMethodName, reads, audit.All}, {pb.KV_Txn_FullMethodName, nested(reads), audit.All},
		{pb.KV_Txn_FullMethodName, writes, audit.Writes}, {pb.KV_Txn_FullMethodName, nested(nested(writes)), audit.Writes},
		{pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{}, audit.All},
		{pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE}, audit.Writes},
		{pb.Maintenance_Downgrade_FullMethodName, &pb.DowngradeRequest{}, audit.All},
		{pb.Maintenance_Downgrade_FullMethodName, &pb.DowngradeRequest{Action: pb.DowngradeRequest_ENABLE}, audit.Writes},
		{conclavepb.Access_Apply_FullMethodName, &conclavepb.AccessApplyRequest{}, audit.Writes},
		{conclavepb.Access_Apply_FullMethodName, &conclavepb.AccessApplyRequest{DryRun: true}, audit.All},
		{"/a.b/New", nil, audit.Writes},
	} {
		if got := methods.Lookup(c.method).AuditLevel(c.req); got != c.want {
			t.Errorf("%s %v: %s, want %s", c.method, c.req, got, c.want)
		}
	}
}

// When a cluster gets a CA, only the CA's name is recorded, never its key.
func TestAuditTarget_ownCA(t *testing.T) {
	ca := newTestPKI(t).issue(t, "CA at work", time.Now().Add(time.Hour))
	method := methods.Lookup(conclavepb.PKI_RotateCA_FullMethodName)
	target := method.Target(&conclavepb.RotateCARequest{ClientCa: &conclavepb.OwnCA{Certificate: ca.Certificate[0], Key: []byte("secret")}})
	if want := (audit.Target{Facts: []audit.Fact{{Name: "cn", Value: "CA at work"}}}); !reflect.DeepEqual(target, want) {
		t.Errorf("recorded as %v", target)
	}
}

// The description of a transaction stays within limits, even if the transaction is far too deep
// or too long and was not refused yet.
func TestAuditTarget_hostileTxn(t *testing.T) {
	deep := &pb.TxnRequest{}
	for range 5000 {
		deep = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: deep}}, putOp(&pb.PutRequest{Key: []byte("k"), Value: []byte("value")})}}
	}
	long := &pb.TxnRequest{}
	for range 10 * audit.MaxOps {
		long.Success = append(long.Success, putOp(&pb.PutRequest{Key: []byte("k"), Value: []byte("value")}))
	}

	for name, r := range map[string]*pb.TxnRequest{"deep": deep, "long": long} {
		target := methods.Lookup(pb.KV_Txn_FullMethodName).Target(r)
		text, err := json.Marshal(target)
		must(t, err)
		if len(target.Ops) == 0 || len(target.Ops) > audit.MaxOps || target.Left == 0 || len(text) > 64<<10 {
			t.Errorf("%s: %d operations, %d left, %d bytes", name, len(target.Ops), target.Left, len(text))
		}
	}
}
