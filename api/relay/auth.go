package relay

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

var errNotReplicated = errcode.New(problem.NotReplicated, codes.DeadlineExceeded, "etcdserver: the followed cluster has done it, and it is not in force here yet: wait until conclave follow has copied it")

var errEnableAuth = errcode.New(problem.FollowAuth, codes.FailedPrecondition,
	"etcdserver: cannot enable authentication while this cluster follows another one, because that can lock all clients out of the source: cut over first")

// CheckEnableAuth refuses to enable authentication while rl is Active. The source would enable it, and may be unable
// to identify anybody then, not even the replicator: it does not share this cluster's CA.
func (rl *Relay) CheckEnableAuth(ctx context.Context) error {
	if !rl.Active() {
		return nil
	}
	if err := rl.Member.Shown(ctx); err != nil { // until then, the setting is not that of the source
		return err
	}
	if !rl.Member.AuthView().Enabled() {
		return errEnableAuth
	}
	return nil
}

// ChangeAuth changes users or roles. While rl is Active, it does so in the source, and waits until the
// change has been replicated to this member. Otherwise it calls local.
func ChangeAuth[Q proto.Message, T any, A response[T]](ctx context.Context, rl *Relay, method string, req Q, local func(context.Context, Q) (A, error)) (A, error) {
	if !rl.Active() {
		return local(ctx, req)
	}
	resp, err := forward(ctx, rl, method, req, local)
	if err == nil && rl.Active() {
		err = rl.awaitAuth(ctx)
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// awaitAuth waits until the users here are as new as those of the source.
func (rl *Relay) awaitAuth(ctx context.Context) error {
	source := new(pb.AuthStatusResponse)
	err := rl.roundTrip(ctx, pb.Auth_AuthStatus_FullMethodName, &pb.AuthStatusRequest{}, source)
	switch {
	case status.Code(err) == codes.Unimplemented: // etcd 3.4
		return nil
	case err != nil:
		return errNotReplicated
	}

	ctx, cancel := context.WithTimeout(ctx, rl.Timeout)
	defer cancel()
	for {
		changed := rl.Member.Changed()
		// The auth revision does not change when authentication is enabled or disabled.
		local := rl.Member.AuthView()
		caughtUp := local.Revision() >= source.GetAuthRevision() && local.Enabled() == source.GetEnabled()
		if caughtUp || !rl.Active() {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return errNotReplicated
		}
	}
}
