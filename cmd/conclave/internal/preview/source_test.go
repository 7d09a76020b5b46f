package preview

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// slowEtcd has etcd 3.4's API, and takes a second for each user. The user and the role "gone" are in its lists, but
// have been deleted since.
type slowEtcd struct {
	pb.UnimplementedAuthServer
	users int
}

func (e slowEtcd) UserList(context.Context, *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	list := &pb.AuthUserListResponse{Users: []string{"gone"}}
	for i := range e.users {
		list.Users = append(list.Users, fmt.Sprint("user", i))
	}
	return list, nil
}

func (slowEtcd) RoleList(context.Context, *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	return &pb.AuthRoleListResponse{Roles: []string{"gone", "reader"}}, nil
}

func (slowEtcd) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	if r.GetName() == "gone" {
		return nil, rpctypes.ErrGRPCUserNotFound
	}
	select {
	case <-time.After(time.Second):
	case <-ctx.Done():
	}
	return &pb.AuthUserGetResponse{Roles: []string{"gone", "reader"}}, ctx.Err()
}

func (slowEtcd) RoleGet(_ context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	if r.GetRole() == "gone" {
		return nil, rpctypes.ErrGRPCRoleNotFound
	}
	return &pb.AuthRoleGetResponse{Perm: []*authpb.Permission{{PermType: authpb.READ, Key: []byte("k")}}}, nil
}

// connect returns a session with a command timeout of five seconds.
func connect(t *testing.T, users int, stderr *strings.Builder) (*session.Session, *clientv3.Client) {
	listener := bufconn.Listen(1 << 16)
	server := grpc.NewServer()
	pb.RegisterAuthServer(server, slowEtcd{users: users})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)

	dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) })
	cl, err := clientv3.New(clientv3.Config{Endpoints: []string{"in-memory"}, DialOptions: []grpc.DialOption{dial}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() })

	c := cli.NewContext(&cli.App{Name: cmdline.Conclave, ErrWriter: stderr}, nil, nil)
	return &session.Session{CLI: c, Options: client.Options{CommandTimeout: 5 * time.Second}}, cl
}

var replaceRead = Of(&pb.AuthRoleGrantPermissionRequest{
	Name: "reader", Perm: &authpb.Permission{PermType: authpb.WRITE, Key: []byte("k")},
})

func TestFindings_moreUsersThanOneTimeoutAllows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		s, cl := connect(t, 150, &stderr)
		findings, err := replaceRead.Findings(s, cl)
		if text := Text(s, findings); err != nil || strings.Count(text, "loses read on k") != 150 {
			t.Errorf("got %v and\n%s", err, text)
		}
		Warn(s, findings)
		if !strings.Contains(stderr.String(), "omitted 130 more") {
			t.Errorf("the warnings are not bounded:\n%s", &stderr)
		}
	})
}

func TestRun_proceedsWithOrWithoutTheEffect(t *testing.T) {
	for users, want := range map[int]string{
		1:   "Warning: user user0: loses read on k",
		10:  "Warning: the effect on access was not checked: ",
		150: "was not checked: this server needs a request for each",
	} {
		synctest.Test(t, func(t *testing.T) {
			var stderr strings.Builder
			var remaining time.Duration
			s, cl := connect(t, users, &stderr)

			err := replaceRead.Run(s, cl, func(ctx context.Context) error {
				deadline, _ := ctx.Deadline()
				remaining = time.Until(deadline)
				return nil
			})
			if err != nil || remaining != s.CommandTimeout || !strings.Contains(stderr.String(), want) {
				t.Errorf("%d users: error %v, %v for the change, and %q; want %q", users, err, remaining, &stderr, want)
			}
		})
	}
}
