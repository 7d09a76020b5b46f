package api

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// authStoreBackend is a backend that takes its users and limits from a real auth.Store.
type authStoreBackend struct {
	*fakeBackend
	users *auth.Store
	views []*auth.View // AuthView returns these in order, and then the current view
}

func newAuthStoreBackend(t *testing.T) *authStoreBackend {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, nil)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	b := &authStoreBackend{fakeBackend: newFakeBackend()}
	must(t, db.View(func(tx *bbolt.Tx) (err error) {
		b.users, err = auth.Open(tx)
		return err
	}))
	return b
}

func (b *authStoreBackend) AuthView() *auth.View {
	if len(b.views) == 0 {
		return b.users.View()
	}
	next := b.views[0]
	b.views = b.views[1:]
	return next
}

func (b *authStoreBackend) Authorize(ctx context.Context, method string, req any) error {
	return auth.Authorize(b.users.View(), auth.FromContext(ctx), method, req, nil)
}

// Identify accepts every token as root's.
func (b *authStoreBackend) Identify(context.Context, string) (*auth.Identity, error) {
	return &auth.Identity{User: auth.Root, Revision: auth.Certified}, nil
}

// limit sets a limit for a prefix.
func (b *authStoreBackend) limit(t *testing.T, prefix string, l *conclavepb.Limit) *auth.View {
	t.Helper()
	l.Subject = &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_Prefix{Prefix: []byte(prefix)}}
	must(t, b.users.SetLimit(l))
	v, _ := b.users.Freeze()
	return v
}

func contextWithUser(t *testing.T, user string) context.Context {
	return auth.NewContext(t.Context(), &auth.Identity{User: user, Revision: auth.Certified})
}

// serveOne passes a request through a meter to a handler that returns resp immediately. A request
// that would have to wait is refused.
func serveOne(ctx context.Context, m *meter, req, resp any) error {
	ctx, cancel := context.WithTimeout(ctx, time.Millisecond)
	defer cancel()
	_, err := m.serve(ctx, req, time.Now(), func(context.Context, any) (any, error) { return resp, nil })
	return err
}

// A user without permission for a prefix cannot use up its rate limit.
func TestMeter_limitsOnlyAuthorizedRequests(t *testing.T) {
	b := newAuthStoreBackend(t)
	for _, name := range []string{auth.Root, "ci", "guest"} {
		must(t, b.users.RoleAdd(&pb.AuthRoleAddRequest{Name: name}))
		must(t, b.users.UserAdd(&pb.AuthUserAddRequest{Name: name}))
		must(t, b.users.UserGrantRole(&pb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	must(t, b.users.RoleGrantPermission(&pb.AuthRoleGrantPermissionRequest{Name: "ci", Perm: &authpb.Permission{PermType: authpb.READWRITE, Key: []byte("/jobs/"), RangeEnd: []byte("/jobs0")}}))
	must(t, b.users.Enable(nil))
	b.limit(t, "/jobs/", &conclavepb.Limit{Writes: 1})

	m := newMeter(authenticator{backend: b}, Options{Registry: prometheus.NewRegistry(), Log: zerolog.Nop()})
	put := &pb.PutRequest{Key: []byte("/jobs/1")}
	for range 10 {
		must(t, serveOne(contextWithUser(t, "guest"), m, put, &pb.PutResponse{})) // a real backend would deny it
	}

	if err := serveOne(contextWithUser(t, "ci"), m, put, &pb.PutResponse{}); err != nil {
		t.Errorf("a user without permission used up the limit: %v", err)
	}
	if err := serveOne(contextWithUser(t, "ci"), m, put, &pb.PutResponse{}); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("beyond the limit: %v", err)
	}
}

// Previous values count toward a byte limit. Keys outside the prefix do not.
func TestMeter_bytesOfAPrefix(t *testing.T) {
	b := newAuthStoreBackend(t)
	b.limit(t, "/jobs/", &conclavepb.Limit{Bytes: 1000})
	m := newMeter(authenticator{backend: b}, Options{Registry: prometheus.NewRegistry(), Log: zerolog.Nop()})
	long := func(key string) *mvccpb.KeyValue {
		return &mvccpb.KeyValue{Key: []byte(key), Value: make([]byte, 10_000)}
	}

	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	for range 3 {
		if err := serveOne(t.Context(), m, all, &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{long("/other/1")}}); err != nil {
			t.Fatalf("keys outside the prefix were counted: %v", err)
		}
	}

	must(t, serveOne(t.Context(), m, &pb.PutRequest{Key: []byte("/jobs/1"), PrevKv: true}, &pb.PutResponse{PrevKv: long("/jobs/1")}))
	if err := serveOne(t.Context(), m, all, nil); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("after a large previous value: %v", err)
	}
}

// A request that started before the limits changed does not restore the old limits.
func TestMeter_newestLimits(t *testing.T) {
	b := newAuthStoreBackend(t)
	old := b.limit(t, "", &conclavepb.Limit{Writes: 1})
	b.limit(t, "", &conclavepb.Limit{Writes: 2})
	m := newMeter(authenticator{backend: b}, Options{Registry: prometheus.NewRegistry(), Log: zerolog.Nop()})
	put := &pb.PutRequest{Key: []byte("k")}
	must(t, serveOne(t.Context(), m, put, &pb.PutResponse{}))

	b.views = []*auth.View{old, old}
	_ = serveOne(t.Context(), m, put, &pb.PutResponse{})
	if n := m.limiter.States()[0].GetLimit().GetWrites(); n != 2 {
		t.Errorf("the write limit is %d, want 2", n)
	}
}

// Limits whose long names share a prefix do not cause duplicate series.
func TestUseMetrics_limitsWithLongNames(t *testing.T) {
	b := newAuthStoreBackend(t)
	for _, end := range []string{"a", "b"} {
		b.limit(t, "/registry/"+strings.Repeat("long", 20)+end, &conclavepb.Limit{Writes: 1})
	}
	registry := prometheus.NewPedanticRegistry()
	newMeter(authenticator{backend: b}, Options{Registry: registry, Log: zerolog.Nop()})
	if _, err := registry.Gather(); err != nil {
		t.Error(err)
	}
}
