package cluster_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A user whose role has the backup privilege can save snapshots on every member. If the user loses the role during
// a download, the download is aborted.
func TestAuth_backupPrivilege(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 2, testcluster.Options{})
		setUpUsersOn(t, c)
		ctx := testContext(t)
		root := userClient(t, "root", c.Members[0].ClientURL)
		for _, key := range []string{"1", "2", "3", "4", "5", "6", "7", "8"} {
			if _, err := root.Put(ctx, key, strings.Repeat("x", 1<<20)); err != nil {
				t.Fatal(err)
			}
		}

		members := make([]*clientv3.Client, len(c.Members))
		for i, m := range c.Members {
			members[i] = userClient(t, "poor", m.ClientURL)
			if err := snapshot(ctx, members[i]); !errors.Is(err, rpctypes.ErrPermissionDenied) {
				t.Fatalf("without the privilege: %v", err)
			}
		}

		if _, err := root.RoleAdd(ctx, "savers"); err != nil {
			t.Fatal(err)
		}
		if _, err := root.UserGrantRole(ctx, "poor", "savers"); err != nil {
			t.Fatal(err)
		}
		grant := &conclavepb.GrantRightRequest{Role: "savers", Right: "backup"}
		access := conclavepb.NewAccessClient(root.ActiveConnection())
		if _, err := access.GrantRight(ctx, grant); err != nil {
			t.Fatal(err)
		}

		for _, member := range members {
			if err := snapshot(ctx, member); err != nil {
				t.Fatalf("with the privilege: %v", err)
			}
		}

		// gRPC's default window can grow until the whole snapshot fits, and then the member does not wait.
		slow := userClientWith(t, "poor", []grpc.DialOption{grpc.WithStaticStreamWindowSize(64 << 10)}, c.Members[1].ClientURL)
		stream, err := pb.NewMaintenanceClient(slow.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Recv(); err != nil {
			t.Fatal(err)
		}

		if _, err := root.UserRevokeRole(ctx, "poor", "savers"); err != nil {
			t.Fatal(err)
		}
		// The member applies the revocation before it responds to this request. Earlier chunks may still be in flight.
		if _, err := userClient(t, "root", c.Members[1].ClientURL).UserGet(ctx, "poor"); err != nil {
			t.Fatal(err)
		}
		if err := readAll(stream); status.Code(err) != codes.PermissionDenied {
			t.Errorf("the download was not denied after the privilege was revoked: %v", err)
		}
	})
}

// snapshot downloads a complete snapshot and discards it.
func snapshot(ctx context.Context, c *clientv3.Client) error {
	r, err := c.Snapshot(ctx)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r)
	return err
}

func readAll(stream pb.Maintenance_SnapshotClient) error {
	for {
		if _, err := stream.Recv(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}
