package api

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/internal/base/budget"
)

func TestRequestMemory_renewalsAndStatusPassWithoutAny(t *testing.T) {
	memory := budget.New(512 << 20)
	f := start(t, "http", func(o *Options) { o.Memory, o.RequestTimeout, o.GRPCServer = memory, 100*time.Millisecond, false })
	conn := f.dialPlain(t)
	put := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)}
	_, err := pb.NewKVClient(conn).Put(testContext(t), put)
	must(t, err)

	for kind := range budget.Kinds {
		hold := memory.Hold(kind, budget.Client{})
		hold.Force(memory.Limit())
	}
	if _, err := pb.NewKVClient(conn).Put(testContext(t), put); !errors.Is(err, errTooManyRequests) {
		t.Errorf("a large put: %v", err)
	}

	renewals, err := pb.NewLeaseClient(conn).LeaseKeepAlive(testContext(t))
	must(t, err)
	const leases = 1000
	for range leases {
		must(t, renewals.Send(&pb.LeaseKeepAliveRequest{ID: 5}))
	}
	for range leases {
		_, err = renewals.Recv()
		must(t, err)
	}

	_, err = pb.NewMaintenanceClient(conn).Status(testContext(t), &pb.StatusRequest{})
	must(t, err)
}

func TestRequestMemory_boundsRunningRenewals(t *testing.T) {
	backend := newFakeBackend()
	synctest.Test(t, func(t *testing.T) {
		stream := &fakeKeepAlive{ctx: t.Context(), ids: make([]int64, maxInFlightRenewals)}
		b := &slowRenewals{Backend: backend, saturated: make(chan struct{}), release: make(chan struct{})}
		s := newLeaseService(b)
		s.memory = budget.New(1 << 20)

		time.AfterFunc(time.Second, func() {
			if n := b.started.Load(); n <= includedRenewals || n*renewalBytes > s.memory.Limit() {
				t.Errorf("%d renewals run at once", n)
			}
			close(b.release)
		})

		must(t, s.LeaseKeepAlive(stream))
		s.receivers.Wait()
		if held := s.memory.Usage().Held[budget.Streams]; held != 0 || len(stream.sent) != maxInFlightRenewals {
			t.Errorf("%d bytes are held after %d responses", held, len(stream.sent))
		}
	})
}

func TestRequestMemory_tokenNamesTheClient(t *testing.T) {
	b := newAuthStoreBackend(t)
	must(t, b.users.RoleAdd(&pb.AuthRoleAddRequest{Name: auth.Root}))
	must(t, b.users.UserAdd(&pb.AuthUserAddRequest{Name: auth.Root}))
	must(t, b.users.UserGrantRole(&pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}))
	must(t, b.users.Enable(nil))

	view, _ := b.users.Freeze()
	issued := auth.Token{User: auth.Root, Deadline: 1}
	must(t, b.users.IssueToken(token.Hash("issued"), issued, view.User(auth.Root).Credential(), 0))
	b.users.Freeze()

	for text, want := range map[string]string{"issued": auth.Root, "Bearer issued": auth.Root, "guessed": ""} {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("token", text))
		if got := (authenticator{backend: b}).presumedClient(ctx); got.Name != want {
			t.Errorf("token %q counts for %q, want %q", text, got.Name, want)
		}
	}
}
