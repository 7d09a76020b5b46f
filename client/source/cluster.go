package source

import (
	"context"
	"errors"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/client"
)

// CallTimeout bounds one call to either cluster.
const CallTimeout = 30 * time.Second

// ErrStopped is wrapped by the error of a replication whose context was canceled.
var ErrStopped = errors.New("stopped")

// A Cluster is one side of a replication.
type Cluster struct {
	client.Options
	// Name is "source" or "destination", and FlagPrefix begins the names of the cluster's own
	// flags. Both are empty for the cluster that the global flags configure.
	Name, FlagPrefix string
	// LoginOptional applies to the destination. If that rejects the login, Connect clears Auth, and relies on
	// the client certificate.
	LoginOptional bool
}

// String returns the endpoints, for messages.
func (c *Cluster) String() string { return strings.Join(c.Endpoints, ",") }

// Wrap attributes err to the cluster, and makes its hints name the cluster's own flags.
func (c *Cluster) Wrap(err error) error {
	if c.Name == "" {
		return err
	}
	p := c.FlagPrefix
	flags := strings.NewReplacer("--cacert", p+"cacert", "--cert", p+"cert", "--key", p+"key", "--user", p+"user", "--endpoints", "the "+c.Name)
	return &clusterError{text: c.Name + ": " + flags.Replace(err.Error()), cause: err}
}

type clusterError struct {
	text  string
	cause error
}

func (e *clusterError) Error() string { return e.text }
func (e *clusterError) Unwrap() error { return e.cause }

// Connect calls do with a client for each cluster, and closes them afterwards. It fails if a
// cluster is unreachable, or if its endpoints belong to different clusters.
func Connect(ctx context.Context, from, to *Cluster, do func(source, dest *clientv3.Client) error) error {
	source, err := from.ConnectReady(ctx)
	if err != nil {
		return from.Wrap(err)
	}
	defer source.Close()

	dest, err := to.ConnectReady(ctx)
	if to.LoginOptional && isLoginRejected(err) {
		to.Auth = nil
		dest, err = to.ConnectReady(ctx)
	}
	if err != nil {
		return to.Wrap(err)
	}
	defer dest.Close()

	for _, c := range []*Cluster{from, to} {
		if err := c.RequireOneCluster(ctx); err != nil {
			return c.Wrap(err)
		}
	}
	return do(source, dest)
}

// errNoPassword is a server's error for the login of a user without a password. etcd's client has no variable for it.
var errNoPassword = status.Error(codes.Unknown, auth.ErrNoPassword.Error())

func isLoginRejected(err error) bool {
	return errors.Is(err, rpctypes.ErrAuthFailed) || errors.Is(err, errNoPassword)
}

// LogIn renews the auth token of a connection. etcd's client has no method for that, but it logs in
// before it opens any stream.
func LogIn(ctx context.Context, cc *grpc.ClientConn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	_, err := pb.NewLeaseClient(cc).LeaseKeepAlive(ctx)
	return err
}
