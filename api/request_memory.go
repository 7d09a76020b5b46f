package api

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/grpcserver"
	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// requestMemory connects conclave's own gRPC server to the budget.
func requestMemory(o Options, m *meter) grpcserver.MemoryOptions {
	return grpcserver.MemoryOptions{
		Budget:    o.Memory,
		Client:    m.authn.presumedClient,
		Timeout:   o.RequestTimeout,
		Exhausted: status.Convert(errTooManyRequests),
		Refused:   func(ctx context.Context, r refusal.Resource) { m.reportRefusal(m.authn.presumeUser(ctx), r) },
		Blocking:  func(method string) bool { return methods.Lookup(method).Blocking },
		Paced:     []string{pb.Maintenance_Snapshot_FullMethodName},
	}
}

// presumedClient returns whose memory a call uses before it is authenticated.
func (i authenticator) presumedClient(ctx context.Context) budget.Client {
	return i.caller(i.presumeUser(ctx))
}

// presumeUser adds the user of a call's token, if this member has stored that token. It neither blocks nor
// verifies a JWT. The result is only for accounting: the token may have expired.
func (i authenticator) presumeUser(ctx context.Context) context.Context {
	tokens := tokenOf(ctx)
	if len(tokens) == 0 || !i.backend.AuthView().Enabled() {
		return ctx
	}
	t, found := i.backend.AuthView().Token(token.Hash(strings.TrimPrefix(tokens[0], "Bearer ")))
	if !found {
		return ctx
	}
	return auth.NewContext(ctx, &auth.Identity{User: t.User})
}
