//go:build linux

package robustness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/test/external/robustness/rig"
)

// guest is the name of the user whose permissions change, and of its role.
const guest = "guest"

func guardedKey(n int) []byte { return fmt.Appendf(nil, "guarded/%d", n) }

// startPermissions lets root grant and revoke a permission for one key after another, and write these
// keys. Meanwhile the guest uses them through every member.
func (s *clientGroup) startPermissions(t *testing.T, c *rig.Cluster) {
	t.Helper()
	auth := pb.NewAuthClient(s.root[0])
	if err := poll(s.ctx, 20*time.Millisecond, func(ctx context.Context) error {
		// The last request fails unless the others have taken effect.
		_, roleErr := auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: guest})
		_, userErr := auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: guest, Options: &authpb.UserAddOptions{NoPassword: true}})
		if _, err := auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: guest, Role: guest}); err != nil {
			return errors.Join(roleErr, userErr, err)
		}
		return nil
	}); err != nil {
		t.Fatalf("add a user: %v", err)
	}

	s.every(0, s.grantAndRevoke)
	kinds := slices.DeleteFunc(slices.Sorted(maps.Keys(accessKinds)), func(kind string) bool { return kind == "watch" })
	for i := range s.root {
		conn := c.Client(t, guest, i).ActiveConnection()
		for _, kinds := range [][]string{kinds, {"watch"}} {
			lastAllowed := 0 // the last key that this member allowed: a stale member still would
			s.every(time.Duration(len(s.root))*5*time.Millisecond, func() {
				newest := s.newestGrant()
				key := []int{lastAllowed, newest, newest, newest, newest + 1}[rand.IntN(5)]
				if s.tryAccess(conn, kinds[rand.IntN(len(kinds))], key) {
					lastAllowed = key
				}
			})
		}
	}
}

func (s *clientGroup) newestGrant() (n int) {
	s.record(func(h *coordinationHistory) { n = max(len(h.Permissions.Grants)-1, 0) })
	return n
}

// grantAndRevoke gives the guest a permission for the next key, for a moment. It writes the key before
// and after the revocation.
func (s *clientGroup) grantAndRevoke() {
	kind := []authpb.Permission_Type{authpb.READ, authpb.WRITE, authpb.READWRITE, authpb.READWRITE}[rand.IntN(4)]
	var n int
	s.record(func(h *coordinationHistory) {
		n = len(h.Permissions.Grants)
		grant := permissionGrant{access: access{Read: kind != authpb.WRITE, Write: kind != authpb.READ}, From: s.now()}
		h.Permissions.Grants = append(h.Permissions.Grants, grant)
	})

	key := guardedKey(n)
	conn := s.anyMember()
	write := func() { _, _, _ = timed(s, pb.NewKVClient(conn).Put, &pb.PutRequest{Key: key}) } // only gives watches an event
	grant := &pb.AuthRoleGrantPermissionRequest{Name: guest, Perm: &authpb.Permission{PermType: kind, Key: key}}
	if _, _, err := timed(s, pb.NewAuthClient(conn).RoleGrantPermission, grant); err != nil {
		sleep(s.ctx.Done(), 20*time.Millisecond)
		return // the grant may still take effect after any revocation
	}

	sleep(s.ctx.Done(), 50*time.Millisecond)
	write()

	var header *pb.ResponseHeader
	var revocation span
	if !s.retryOnMembers(nil, func(member *grpc.ClientConn) error {
		conn = member
		resp, revoked, err := timed(s, pb.NewAuthClient(conn).RoleRevokePermission, &pb.AuthRoleRevokePermissionRequest{Role: guest, Key: key})
		header = resp.GetHeader()
		revocation = revoked
		if errors.Is(err, rpctypes.ErrGRPCPermissionNotGranted) { // an earlier attempt took effect
			var read *pb.RangeResponse
			read, _, err = timed(s, pb.NewKVClient(conn).Range, &pb.RangeRequest{Key: key})
			header = read.GetHeader()
		}
		return err
	}) {
		return
	}

	s.record(func(h *coordinationHistory) {
		h.Permissions.Grants[n].Revoked = revocation.Return
		h.Permissions.Grants[n].Revision = header.GetRevision()
	})
	write()
}

// tryAccess sends one request of the guest, records it if it was allowed or denied, and reports
// whether it was allowed.
func (s *clientGroup) tryAccess(conn *grpc.ClientConn, kind string, n int) bool {
	revision, timing, err := timed(s, func(ctx context.Context, key []byte, _ ...grpc.CallOption) (int64, error) {
		return sendAccess(ctx, conn, kind, key)
	}, guardedKey(n))
	if err == nil || errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		s.record(func(h *coordinationHistory) {
			h.Permissions.Requests = append(h.Permissions.Requests, accessRequest{timing, kind, n, err == nil, revision})
		})
	}
	return err == nil
}

func sendAccess(ctx context.Context, conn *grpc.ClientConn, kind string, key []byte) (revision int64, err error) {
	var resp interface{ GetHeader() *pb.ResponseHeader }
	kv := pb.NewKVClient(conn)
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}

	switch kind {
	case "get", "serializable get":
		resp, err = kv.Range(ctx, &pb.RangeRequest{Key: key, Serializable: kind != "get"})
	case "read-only txn":
		resp, err = kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{get}})
	case "put":
		resp, err = kv.Put(ctx, &pb.PutRequest{Key: key})
	case "delete":
		resp, err = kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key})
	case "txn":
		resp, err = kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{get, put}})
	default:
		return watchUntilCanceled(ctx, conn, key)
	}
	return resp.GetHeader().GetRevision(), err
}

// watchUntilCanceled returns the revision of the last event, and no error if the watch was created.
func watchUntilCanceled(ctx context.Context, conn *grpc.ClientConn, key []byte) (revision int64, err error) {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return 0, err
	}
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: create}); err != nil {
		return 0, err
	}

	resp, err := stream.Recv()
	switch {
	case err != nil:
		return 0, err
	case resp.Canceled && resp.CancelReason == rpctypes.ErrGRPCPermissionDenied.Error():
		return 0, rpctypes.ErrGRPCPermissionDenied
	case resp.Canceled:
		return 0, errors.New(resp.CancelReason)
	}

	for ; resp != nil && !resp.Canceled; resp, _ = stream.Recv() { // the events count however the stream ends
		for _, event := range resp.Events {
			revision = max(revision, event.Kv.ModRevision)
		}
	}
	return revision, nil
}
