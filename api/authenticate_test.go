package api

import (
	"context"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/member"
)

// failingLogins fails one login for each queued error.
type failingLogins struct {
	*fakeBackend
	failures chan error
}

func (b failingLogins) Authenticate(context.Context, *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	select {
	case err := <-b.failures:
		return nil, err
	default:
		return &pb.AuthenticateResponse{}, nil
	}
}

func TestAuthenticate_goClientRetriesTemporaryFailures(t *testing.T) {
	const tries = 2
	backend := failingLogins{newFakeBackend(), make(chan error, tries)}
	f := start(t, "http", func(o *Options) { o.Backend = backend })
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{f.addr()}, Username: "alice", Password: "right", MaxUnaryRetries: tries, Logger: zap.NewNop(),
	})
	must(t, err)
	defer c.Close()

	watch := func(ctx context.Context, failures ...error) clientv3.WatchResponse {
		for _, err := range failures {
			backend.failures <- err
		}
		w := clientv3.NewWatcher(c) // a new stream, as after a restart
		defer w.Close()
		return <-w.Watch(ctx, "k", clientv3.WithCreatedNotify())
	}

	for _, cause := range []error{
		member.ErrTimeout, member.ErrTimeoutLeaderFail, member.ErrTimeoutConnLost, member.ErrTimeoutApply, member.ErrNoLeader,
		member.ErrLeaderChanged, member.ErrStopped, member.ErrTooManyRequests, member.ErrLoginsBusy, context.DeadlineExceeded,
	} {
		if r := watch(testContext(t), cause); !r.Created || r.Err() != nil {
			t.Errorf("%v: the watch was canceled: %v", cause, r.Err())
		}
		if err := retryableLogin(t.Context(), toGRPC(cause)); !errors.Is(err, toGRPC(cause)) {
			t.Errorf("%v: other clients get %v", cause, err)
		}
	}

	for want, r := range map[error]clientv3.WatchResponse{
		rpctypes.ErrAuthFailed:         watch(testContext(t), auth.ErrFailed),
		toGRPC(member.ErrLoginsSlowed): watch(testContext(t), member.ErrLoginsSlowed),
		rpctypes.ErrNoLeader:           watch(clientv3.WithRequireLeader(testContext(t)), member.ErrNoLeader),
		rpctypes.ErrTimeout:            watch(testContext(t), member.ErrTimeout, member.ErrTimeout),
	} {
		if !errors.Is(r.Err(), want) {
			t.Errorf("got %v, want %v", r.Err(), want)
		}
	}
}
