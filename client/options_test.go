package client

import (
	"bytes"
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// fakeMember serves the calls that Options makes.
type fakeMember struct {
	pb.UnimplementedKVServer
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedAuthServer
	cluster  uint64
	corrupt  bool
	password string
}

func (*fakeMember) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{}, nil
}

func (m *fakeMember) MemberList(context.Context, *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	return &pb.MemberListResponse{Header: &pb.ResponseHeader{ClusterId: m.cluster}}, nil
}

func (m *fakeMember) Alarm(context.Context, *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	resp := &pb.AlarmResponse{Header: &pb.ResponseHeader{MemberId: 1}}
	if m.corrupt {
		resp.Alarms = []*pb.AlarmMember{{MemberID: 1, Alarm: pb.AlarmType_CORRUPT}}
	}
	return resp, nil
}

func (m *fakeMember) Authenticate(_ context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if r.GetPassword() != m.password {
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	return &pb.AuthenticateResponse{Token: "token"}, nil
}

func serve(t *testing.T, m *fakeMember) (endpoint string) {
	t.Helper()
	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, m)
	pb.RegisterClusterServer(server, m)
	pb.RegisterMaintenanceServer(server, m)
	pb.RegisterAuthServer(server, m)
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(server.Stop)
	return "http://" + ln.Addr().String()
}

func options(endpoints ...string) *Options {
	return &Options{Endpoints: endpoints, DialTimeout: time.Minute, CommandTimeout: time.Minute}
}

func TestConnect_missingFile(t *testing.T) {
	o := options(serve(t, &fakeMember{}))
	o.TLS.Cacert = filepath.Join(t.TempDir(), "ca.pem")
	if _, err := o.Connect(); !errors.As(err, new(*ConfigError)) {
		t.Errorf("got %v, want a ConfigError", err)
	}
}

// Waiting does not fix a TLS mismatch, so the call must return before its timeout.
func TestConnectReady_permanentFailure(t *testing.T) {
	o := options(strings.Replace(serve(t, &fakeMember{}), "http:", "https:", 1))
	_, err := o.ConnectReady(t.Context())
	if u, ok := errors.AsType[*UnreachableError](err); !ok || u.Hint != noTLS {
		t.Errorf("got %v, want the hint about TLS", err)
	}
}

func TestHints_connectionRefused(t *testing.T) {
	c := hints{}.dialFailed("m1:2379", &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED})
	if c.permanent || !strings.Contains(c.hint, "start the member") {
		t.Errorf("got %+v", c)
	}
}

func TestConnect_passwordStoredWithBOM(t *testing.T) {
	o := options(serve(t, &fakeMember{password: "\ufeffpw"}))
	o.Auth = &clientv3.AuthConfig{Username: "root", Password: "pw"}
	if _, err := o.Connect(); !errors.As(err, new(*ConnectError)) || !errors.Is(err, rpctypes.ErrAuthFailed) {
		t.Errorf("without a BOM: got %v, want a rejected login", err)
	}
	o.PasswordHadBOM = func() bool { return true }
	if err := o.Do(func(*clientv3.Client) error { return nil }); err != nil {
		t.Error(err)
	}
}

func TestHealthyEndpoint_skipsCorruptMembers(t *testing.T) {
	corrupt := serve(t, &fakeMember{corrupt: true})
	healthy := serve(t, &fakeMember{})
	var stderr bytes.Buffer
	o := options(corrupt, healthy)
	o.Stderr = &stderr
	if got, err := o.HealthyEndpoint(t.Context()); got != healthy || !strings.Contains(stderr.String(), healthy) {
		t.Errorf("got %q, %v, and printed %q; want %s", got, err, &stderr, healthy)
	}
	if _, err := options(corrupt, corrupt).HealthyEndpoint(t.Context()); err == nil || !strings.Contains(err.Error(), "CORRUPT") {
		t.Errorf("only corrupt members: %v", err)
	}
}

func TestRequireOneCluster_differentIDs(t *testing.T) {
	a1 := serve(t, &fakeMember{cluster: 0xa})
	a2 := serve(t, &fakeMember{cluster: 0xa})
	b := serve(t, &fakeMember{cluster: 0xb})
	if err := options(a1, a2).RequireOneCluster(t.Context()); err != nil {
		t.Error(err)
	}
	if err := options(a1, a2, b).RequireOneCluster(t.Context()); err == nil || !strings.Contains(err.Error(), "different clusters") {
		t.Errorf("two clusters: %v", err)
	}
}
