package follow

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/source"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Options configure a replicator.
type Options struct {
	Source client.Options
	// Cluster is the new cluster. Without a login of its own it uses that of Source, because it
	// gets the source's users. If it rejects that login, as a new cluster with the built-in CA does,
	// the client certificate alone identifies the replicator.
	Cluster        client.Options
	Stdout, Stderr io.Writer // for progress, and for warnings
	JSON           bool      // progress is printed as one JSON object per line
}

// Run replicates the source and relays client requests to it, until a cutover completes. It
// retries while either cluster is unavailable. If ctx is canceled, the error wraps
// source.ErrStopped.
func Run(ctx context.Context, o Options) error {
	r := newReplicator(o)
	return r.withConnections(ctx, func() error {
		ctx, cancel := context.WithCancel(ctx)
		var relaying sync.WaitGroup
		defer relaying.Wait()
		defer cancel()
		relaying.Go(func() { r.runRelay(ctx) })
		return r.run(ctx)
	})
}

// CutOver makes the new cluster replace the source, or resumes an interrupted cutover. With force,
// it does not check that all clients have left the source.
func CutOver(ctx context.Context, o Options, force bool) error {
	r := newReplicator(o)
	return r.withConnections(ctx, func() error { return r.cutOver(ctx, force) })
}

// A replicator sends the records of the source to the new cluster.
type replicator struct {
	from, to        source.Cluster
	source, cluster *clientv3.Client
	service         conclavepb.FollowClient // of the new cluster
	id              client.Identity         // of the source; set only while nothing is being sent
	verified        verifiedSource
	copies          atomic.Uint64 // number of the last copy that this process started
	authEnabled     atomic.Bool   // of the new cluster, when it was last observed
	progress        reporter
	stderr          io.Writer
}

func newReplicator(o Options) *replicator {
	r := &replicator{
		from:     source.Cluster{Options: o.Source, Name: "source", FlagPrefix: "--source-"},
		to:       source.Cluster{Options: o.Cluster},
		progress: reporter{out: o.Stdout, json: o.JSON, terminal: term.IsTerminal(o.Stdout) && !o.JSON},
		stderr:   o.Stderr,
	}
	r.from.DialOptions = slices.Concat(r.from.DialOptions, tagRequests())

	hasCertificate := r.to.TLS.Cert != "" || r.to.LocalTLS != nil
	r.to.LoginOptional = r.to.Auth == nil && hasCertificate
	r.to.Auth = cmp.Or(r.to.Auth, r.from.Auth)
	for _, c := range []*source.Cluster{&r.from, &r.to} {
		if c.Auth != nil {
			c.DialOptions = append(slices.Clip(c.DialOptions), grpc.WithChainUnaryInterceptor(logInWhenDenied))
		}
	}
	return r
}

// withConnections calls do with both clusters connected.
func (r *replicator) withConnections(ctx context.Context, do func() error) error {
	return source.Connect(ctx, &r.from, &r.to, func(source, dest *clientv3.Client) error {
		r.source = source
		r.cluster = dest
		r.service = conclavepb.NewFollowClient(dest.ActiveConnection())
		return do()
	})
}

// logInWhenDenied retries a denied call once, after a login. A client that connected before
// authentication was enabled has no token. etcd's client then logs in only if the server sees no
// user at all, not if it sees the user of a client certificate.
func logInWhenDenied(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	err := invoke(ctx, method, req, reply, cc, opts...)
	if !isDenied(err) || method == pb.Auth_Authenticate_FullMethodName {
		return err
	}
	if err := source.LogIn(ctx, cc); err != nil {
		return err
	}
	return invoke(ctx, method, req, reply, cc, opts...)
}

// isDenied reports whether a call failed because its user is not root, or does not exist.
func isDenied(err error) bool {
	err = rpctypes.Error(err)
	return errors.Is(err, rpctypes.ErrPermissionDenied) || errors.Is(err, rpctypes.ErrUserNotFound)
}

func (r *replicator) maintenance() pb.MaintenanceClient {
	return pb.NewMaintenanceClient(r.source.ActiveConnection())
}

// withTimeout bounds one call to either cluster.
func (r *replicator) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, source.CallTimeout)
}
