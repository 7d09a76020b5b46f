package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// awaitReadCode repeats a serializable read until it returns the wanted status code.
func awaitReadCode(t *testing.T, conn *grpc.ClientConn, token string, want codes.Code) (err error) {
	t.Helper()
	req := &pb.RangeRequest{Key: []byte("a/1"), Serializable: true}
	testkit.UntilNoError(t, time.Minute, "a serializable read", func() error {
		if _, err = pb.NewKVClient(conn).Range(withToken(testContext(t), token), req); status.Code(err) != want {
			return fmt.Errorf("got %v, want %v", status.Convert(err), want)
		}
		return nil
	})
	return err
}

// A partitioned member cannot learn that permissions were revoked, so it serves reads only for a limited time.
func TestAuth_partitionedMemberServesBriefly(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		electionTimeout := c.Members[0].Config().ElectionTimeout
		setUpUsersOn(t, c)
		leader := c.Members[c.AwaitLeader()]
		follower := c.Members[(leader.Index+1)%3]
		root := userClient(t, "root", leader.ClientURL)
		conn := dialGRPC(t, follower.ClientURL)
		aliceToken := login(t, conn, "alice")
		rootToken := login(t, conn, "root")
		awaitReadCode(t, conn, aliceToken, codes.OK)

		isolatedAt := time.Now()
		c.Isolate(follower.Index)
		if _, err := root.UserRevokeRole(testContext(t), "alice", "a"); err != nil {
			t.Fatal(err)
		}
		if r, err := root.Get(testContext(t), "a/1"); err != nil || len(r.Kvs) != 0 {
			t.Fatal(r, err)
		}

		err := awaitReadCode(t, conn, aliceToken, codes.Unavailable)
		if took := time.Since(isolatedAt); took < 10*electionTimeout || took > 13*electionTimeout {
			t.Errorf("the member served reads for %v, want 10 to 13 election timeouts", took)
		}
		if !errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
			t.Errorf("a read: %v", err)
		}

		for _, token := range []string{aliceToken, rootToken} {
			_, err := pb.NewKVClient(conn).Txn(withToken(testContext(t), token), &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{
				RequestRange: &pb.RangeRequest{Key: []byte("a/1"), Serializable: true}}}}})
			if !errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
				t.Errorf("a transaction: %v", err)
			}
			watch, err := pb.NewWatchClient(conn).Watch(withToken(testContext(t), token))
			if err == nil {
				err = watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a/1"), StartRevision: 1}}})
			}
			if err != nil {
				t.Fatal(err)
			}
			// With this code, a client resumes the watch at another member.
			if r, err := watch.Recv(); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "no leader") {
				t.Errorf("a watch: %v, %v", r, err)
			}
		}

		refused := postStream(t, nil, follower.ClientURL+watchPath, rootToken, watchRangeJSON("a/", "a0"))
		refused.expectLine("no leader")
		refused.expectEOF() // so that the client retries, possibly at another member
		if r, err := pb.NewMaintenanceClient(conn).Status(withToken(testContext(t), rootToken), &pb.StatusRequest{}); err != nil || r.Leader != 0 {
			t.Errorf("member status: %v, %v", r, err)
		}

		c.Heal()
		awaitReadCode(t, conn, rootToken, codes.OK)
		awaitReadCode(t, conn, aliceToken, codes.PermissionDenied)
	})
}
