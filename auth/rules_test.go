package auth

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// TestRules_everyMethodHasOne walks the services that are compiled in.
func TestRules_everyMethodHasOne(t *testing.T) {
	seen := 0
	protoregistry.GlobalFiles.RangeFiles(func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			for j := range s.Methods().Len() {
				seen++
				if method := fmt.Sprintf("/%s/%s", s.FullName(), s.Methods().Get(j).Name()); !HasRule(method) {
					t.Errorf("%s has no rule in auth/rules.go", method)
				}
			}
		}
		return true
	})

	if seen < 40 {
		t.Errorf("only %d methods were found", seen)
	}

	for method, r := range rules {
		unreachableCheck := r.check != nil && r.level == public
		if r.level == 0 || unreachableCheck {
			t.Errorf("%s: %+v", method, r)
		}
	}
}

func rangeOp(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
}

func putOp(p *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: p}}
}

func deleteOp(d *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: d}}
}

func nested(t *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: t}}
}

// TestRules_matrix authorizes requests of a user who may read r/, write w/, and both read and write
// b/ and all keys from zz on.
func TestRules_matrix(t *testing.T) {
	b := newFixture(t)
	b.addRole("mixed", perm(read, "r/", "r0"), perm(write, "w/", "w0"), perm(readWrite, "b/", "b0"), perm(readWrite, "zz", openEnd), perm(readWrite, "one", ""))
	b.addRole("other")
	b.addUser("u", "mixed")
	b.addUser("nothing")
	b.enable()

	leases := fakeLeases{1: {"b/1", "w/1"}, 2: {"b/1", "r/1"}, 4: {}}
	k := func(s string) []byte { return []byte(s) }
	for _, c := range []struct {
		method string
		req    any
		may    bool
	}{
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: k("r/1")}, true},
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: k("r/"), RangeEnd: k("r0")}, true},
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: k("r/"), RangeEnd: k("r00")}, false},
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: k("r/"), RangeEnd: k(openEnd)}, false},
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: k("r/"), CountOnly: true, RangeEnd: k("s")}, false},
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: k("w/1")}, false},
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: k("zzz"), RangeEnd: k(openEnd)}, true},
		{pb.KV_RangeStream_FullMethodName, &pb.RangeRequest{Key: k("w/1")}, false},
		{pb.KV_Put_FullMethodName, &pb.PutRequest{Key: k("w/1")}, true},
		{pb.KV_Put_FullMethodName, &pb.PutRequest{Key: k("w/1"), PrevKv: true}, false},
		{pb.KV_Put_FullMethodName, &pb.PutRequest{Key: k("b/1"), PrevKv: true}, true},
		{pb.KV_Put_FullMethodName, &pb.PutRequest{Key: k("r/1")}, false},
		{pb.KV_Put_FullMethodName, &pb.PutRequest{Key: k("w/1"), Lease: 1}, true},
		{pb.KV_Put_FullMethodName, &pb.PutRequest{Key: k("w/1"), Lease: 2}, false},
		{pb.KV_Put_FullMethodName, &pb.PutRequest{Key: k("w/1"), Lease: 3}, true},
		{pb.KV_DeleteRange_FullMethodName, &pb.DeleteRangeRequest{Key: k("w/"), RangeEnd: k("w0")}, true},
		{pb.KV_DeleteRange_FullMethodName, &pb.DeleteRangeRequest{Key: k("w/"), RangeEnd: k("w0"), PrevKv: true}, false},
		{pb.KV_DeleteRange_FullMethodName, &pb.DeleteRangeRequest{Key: k("w/"), RangeEnd: k(openEnd)}, false},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{}, true},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Compare: []*pb.Compare{{Key: k("w/1")}}}, false},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Compare: []*pb.Compare{{Key: k("r/"), RangeEnd: k("r0")}}}, true},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Compare: []*pb.Compare{{Key: k("r/"), RangeEnd: k(openEnd)}}}, false},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{rangeOp("r/1", ""), putOp(&pb.PutRequest{Key: k("w/1")})}}, true},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Failure: []*pb.RequestOp{rangeOp("w/1", "")}}, false},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: k("w/1"), PrevKv: true})}}, false},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: k("w/1"), Lease: 2})}}, false},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{deleteOp(&pb.DeleteRangeRequest{Key: k("w/1"), PrevKv: true})}}, false},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{nested(&pb.TxnRequest{Failure: []*pb.RequestOp{nested(&pb.TxnRequest{Success: []*pb.RequestOp{rangeOp("w/1", "")}})}})}}, false},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{nested(&pb.TxnRequest{Compare: []*pb.Compare{{Key: k("w/1")}}})}}, false},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{{}}}, false},
		{pb.KV_Compact_FullMethodName, &pb.CompactionRequest{}, false},
		{pb.Watch_Watch_FullMethodName, &pb.WatchCreateRequest{Key: k("one")}, true},
		{pb.Watch_Watch_FullMethodName, &pb.WatchCreateRequest{Key: k("one"), RangeEnd: k(openEnd)}, false},
		{pb.Watch_Watch_FullMethodName, &pb.WatchCreateRequest{Key: k("\x00"), RangeEnd: k(openEnd)}, false},
		{pb.Watch_Watch_FullMethodName, &pb.WatchRequest{}, false}, // the wrong request type for the rule
		{pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{}, true},
		{pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{ID: 1}, true},
		{pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{ID: 2}, false},
		{pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: 1}, true},
		{pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: 2}, false},
		{pb.Lease_LeaseTimeToLive_FullMethodName, &pb.LeaseTimeToLiveRequest{ID: 1}, true},
		{pb.Lease_LeaseTimeToLive_FullMethodName, &pb.LeaseTimeToLiveRequest{ID: 1, Keys: true}, false},
		{pb.Lease_LeaseTimeToLive_FullMethodName, &pb.LeaseTimeToLiveRequest{ID: 2, Keys: true}, true},
		{pb.Lease_LeaseLeases_FullMethodName, &pb.LeaseLeasesRequest{}, false},
		{pb.Cluster_MemberList_FullMethodName, &pb.MemberListRequest{}, true},
		{pb.Cluster_MemberAdd_FullMethodName, &pb.MemberAddRequest{}, false},
		{pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{}, true},
		{pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE}, false},
		{pb.Maintenance_Status_FullMethodName, &pb.StatusRequest{}, true},
		{pb.Maintenance_Snapshot_FullMethodName, &pb.SnapshotRequest{}, false},
		{pb.Auth_AuthStatus_FullMethodName, &pb.AuthStatusRequest{}, true},
		{pb.Auth_UserGet_FullMethodName, &pb.AuthUserGetRequest{Name: "u"}, true},
		{pb.Auth_UserGet_FullMethodName, &pb.AuthUserGetRequest{Name: Root}, false},
		{pb.Auth_RoleGet_FullMethodName, &pb.AuthRoleGetRequest{Role: "mixed"}, true},
		{pb.Auth_RoleGet_FullMethodName, &pb.AuthRoleGetRequest{Role: "other"}, false},
		{pb.Auth_UserChangePassword_FullMethodName, &pb.AuthUserChangePasswordRequest{Name: "u"}, false},
		{"/v3lockpb.Lock/Lock", lockRequest{name: k("b"), lease: 1}, true},
		{"/v3lockpb.Lock/Lock", lockRequest{name: k("b"), lease: 2}, false},
		{"/v3lockpb.Lock/Lock", lockRequest{name: k("r")}, false},
		{"/v3lockpb.Lock/Unlock", lockRequest{key: k("b/1")}, true},
		{"/v3lockpb.Lock/Unlock", lockRequest{key: k("r/1")}, false},
		{"/v3electionpb.Election/Campaign", lockRequest{name: k("w")}, false},
		{"/v3electionpb.Election/Leader", lockRequest{name: k("r")}, true},
		{"/v3electionpb.Election/Observe", lockRequest{name: k("w")}, false},
		{"/conclave.pki.v1.PKI/Issue", nil, false},
		{"/conclave.pki.v1.PKI/Revoke", nil, false},
		{"/conclave.pki.v1.PKI/List", nil, false},
		{"/conclave.pki.v1.PKI/Trust", nil, false},
		{"/conclave.pki.v1.PKI/RotateCA", nil, false},
		{"/conclave.pki.v1.PKI/RetireCA", nil, false},
		{"/conclave.pki.v1.PKI/RotateSecret", nil, false},
		{"/conclave.pki.v1.PKI/ForgetSecret", nil, false},
		{"/conclave.pki.v1.PKI/SetRecoveryKey", nil, false},
		{"/conclave.pki.v1.PKI/Evict", nil, false},
		{"/conclave.pki.v1.PKI/RevocationList", nil, true},
		{"/conclave.pki.v1.PKI/CreateJoinToken", nil, false},
		{"/conclave.pki.v1.PKI/ListJoinTokens", nil, false},
		{"/conclave.pki.v1.PKI/RevokeJoinToken", nil, false},
		{"/some.Other/Method", nil, false},
	} {
		if err := b.authorize("u", c.method, c.req, leases); (err == nil) != c.may || (err != nil && !errors.Is(err, ErrPermissionDenied)) {
			t.Errorf("%s %+v: %v, want %t", c.method, c.req, err, c.may)
		}
		if err := b.authorize(Root, c.method, c.req, leases); err != nil && c.method != "/some.Other/Method" {
			t.Errorf("root, %s: %v", c.method, err)
		}

		open := strings.HasSuffix(c.method, "/AuthStatus")
		if err := Authorize(b.Current(), nil, c.method, c.req, leases); open != (err == nil) {
			t.Errorf("anonymous, %s: %v", c.method, err)
		}
		if err := Authorize(b.Current(), &Identity{User: "unknown", Revision: 99}, c.method, c.req, leases); open != (err == nil) {
			t.Errorf("a user that does not exist, %s: %v", c.method, err)
		}
	}

	must(t, b.Disable(nil))
	if err := Authorize(b.Current(), nil, pb.KV_Compact_FullMethodName, nil, nil); err != nil {
		t.Errorf("while authentication is off: %v", err)
	}
}

// lockRequest is a request of the services Lock and Election.
type lockRequest struct {
	name, key []byte
	lease     int64
}

func (n lockRequest) GetName() []byte { return n.name }
func (n lockRequest) GetKey() []byte  { return n.key }
func (n lockRequest) GetLease() int64 { return n.lease }

// BenchmarkAuthorize_put measures a complete authorization, with a role of 1,000 ranges.
func BenchmarkAuthorize_put(b *testing.B) {
	f := newFixture(b)
	f.addRole("r")
	for i := range 1000 {
		must(b, f.RoleGrantPermission(&pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: perm(readWrite, fmt.Sprintf("/app/%04d/", i), fmt.Sprintf("/app/%04d0", i))}))
	}
	f.addUser("u", "r")
	f.enable()

	v := f.Current()
	id := v.User("u").Identity()
	put := &pb.PutRequest{Key: []byte("/app/0567/key")}
	var leases Leases = fakeLeases{}

	b.ReportAllocs()
	for b.Loop() {
		if err := Authorize(v, id, pb.KV_Put_FullMethodName, put, leases); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkStore_grant adds a range to a role that has 1,000 ranges and 100 users.
func BenchmarkStore_grant(b *testing.B) {
	f := newFixture(b)
	f.addRole("r")
	for i := range 1000 {
		must(b, f.RoleGrantPermission(&pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: perm(readWrite, fmt.Sprintf("/app/%04d/", i), fmt.Sprintf("/app/%04d0", i))}))
	}
	for i := range 100 {
		f.addUser(fmt.Sprintf("u%d", i), "r")
	}
	for b.Loop() {
		must(b, f.RoleGrantPermission(&pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: perm(readWrite, "/x", "")}))
		f.Freeze()
	}
}

// Authorize does not allocate, whatever its result, unless it checks the keys of leases.
func TestAuthorize_allocatesNothing(t *testing.T) {
	b := newFixture(t)
	b.addRole("r", perm(readWrite, "a", "b"), perm(readWrite, "c", "d"))
	b.addUser("u", "r")
	b.enable()

	v := b.Current()
	id := b.Current().User("u").Identity()
	for method, req := range map[string]any{
		pb.KV_Put_FullMethodName:      &pb.PutRequest{Key: []byte("aa"), PrevKv: true},
		pb.KV_Range_FullMethodName:    &pb.RangeRequest{Key: []byte("c"), RangeEnd: []byte("d")},
		pb.KV_Compact_FullMethodName:  &pb.CompactionRequest{},
		pb.KV_Txn_FullMethodName:      &pb.TxnRequest{Success: []*pb.RequestOp{rangeOp("aa", ""), putOp(&pb.PutRequest{Key: []byte("x")})}},
		pb.Watch_Watch_FullMethodName: &pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte(openEnd)},
	} {
		var leases Leases = fakeLeases{}
		if n := testing.AllocsPerRun(100, func() { _ = Authorize(v, id, method, req, leases) }); n != 0 {
			t.Errorf("%s: %v allocations", method, n)
		}
	}
}

// countingLeases counts the lease keys that Authorize visits.
type countingLeases struct {
	fakeLeases
	seen int
}

func (c *countingLeases) EachLeaseKey(id int64, fn func(key []byte) bool) {
	c.fakeLeases.EachLeaseKey(id, func(key []byte) bool {
		c.seen++
		return fn(key)
	})
}

// Authorizing a transaction checks each key of a lease once, however many nested puts use the lease.
// A second lease with a key that the user may not write is still denied.
func TestAuthorize_leasesOfATransaction(t *testing.T) {
	b := newFixture(t)
	b.addRole("r", perm(authpb.Permission_READWRITE, "w/", "w0"))
	b.addUser("u", "r")
	b.enable()

	leases := &countingLeases{fakeLeases: fakeLeases{1: {"w/1", "w/2", "w/3"}, 2: {"b/1"}}}
	puts := &pb.TxnRequest{}
	for range 100 {
		puts.Success = append(puts.Success, putOp(&pb.PutRequest{Key: []byte("w/9"), Lease: 1}))
	}
	deep := &pb.TxnRequest{Success: []*pb.RequestOp{nested(puts)}, Failure: []*pb.RequestOp{nested(puts)}}

	id := b.Current().User("u").Identity()
	if err := Authorize(b.Current(), id, pb.KV_Txn_FullMethodName, deep, leases); err != nil || leases.seen != 3 {
		t.Errorf("error %v after checking %d keys, want nil and 3", err, leases.seen)
	}

	deep.Failure = append(deep.Failure, putOp(&pb.PutRequest{Key: []byte("w/9"), Lease: 2}))
	if err := Authorize(b.Current(), id, pb.KV_Txn_FullMethodName, deep, leases); !errors.Is(err, ErrPermissionDenied) {
		t.Errorf("with a lease on a key that the user may not write: %v", err)
	}
}
