package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/bootstrap"
)

// registryPrefix is where etcd's v3 protocol has its tokens.
const registryPrefix = "/_etcd/registry/"

// Cluster is the bootstrap.Source behind --discovery-token: a running cluster of
// etcd or conclave, among whose keys the members of the new one register.
type Cluster struct {
	options       ClusterOptions
	client        *clientv3.Client          // nil before the first lookup
	revision      int64                     // of the cluster, at the last lookup
	lastConnError atomic.Value              // string: why the last request found no connection, or ""
	lastConn      atomic.Pointer[peer.Peer] // of the last successful request
	mode          lookupMode
}

var (
	_ bootstrap.Source = (*Cluster)(nil)
	_ bootstrap.Waiter = (*Cluster)(nil)
)

// ClusterOptions are the settings of a Cluster: etcd's flags that begin with
// --discovery-.
type ClusterOptions struct {
	Token          string   // --discovery-token
	Endpoints      []string // --discovery-endpoints
	User, Password string
	// CertFile and KeyFile authenticate this member to the cluster, and CAFile verifies the
	// cluster. Any of them turns TLS on, and so does an https endpoint.
	CertFile, KeyFile, CAFile string
	// InsecureTransport allows plaintext if nothing else turns TLS on. InsecureSkipVerify
	// accepts any certificate.
	InsecureTransport, InsecureSkipVerify bool
	// RequestTimeout bounds each request, DialTimeout connecting and logging in.
	RequestTimeout, DialTimeout, KeepAliveTime, KeepAliveTimeout time.Duration
}

// NewClusterOptions returns etcd's defaults.
func NewClusterOptions() ClusterOptions {
	return ClusterOptions{
		InsecureTransport: true,
		RequestTimeout:    5 * time.Second, DialTimeout: 2 * time.Second,
		KeepAliveTime: 2 * time.Second, KeepAliveTimeout: 6 * time.Second,
	}
}

// NewCluster checks the options. Errors count as bootstrap.ErrRefused.
func NewCluster(o ClusterOptions) (*Cluster, error) {
	if o.Token == "" || strings.ContainsAny(o.Token, "/ \t\r\n") {
		return nil, bootstrap.Refusef("--discovery-token %q is not a valid token; use letters and digits, and the same token for all members of a new cluster", o.Token)
	}
	if len(o.Endpoints) == 0 {
		return nil, bootstrap.Refusef("--discovery-token requires --discovery-endpoints, the client URLs of a running cluster")
	}
	if o.RequestTimeout <= 0 {
		return nil, bootstrap.Refusef("--discovery-request-timeout %s must be positive, as in 5s", o.RequestTimeout)
	}
	return &Cluster{options: o}, nil
}

// connect makes the client. With a user it logs in, which needs the cluster.
func (c *Cluster) connect(ctx context.Context) error {
	if c.client != nil {
		return nil
	}

	o := c.options
	config, err := clientv3.NewClientConfig(&clientv3.ConfigSpec{
		Endpoints: o.Endpoints, DialTimeout: o.DialTimeout, KeepAliveTime: o.KeepAliveTime, KeepAliveTimeout: o.KeepAliveTimeout,
		Secure: &clientv3.SecureConfig{InsecureTransport: o.InsecureTransport, InsecureSkipVerify: o.InsecureSkipVerify},
		Auth:   &clientv3.AuthConfig{Username: o.User, Password: o.Password},
	}, zap.NewNop())
	if err != nil {
		return bootstrap.Refusef("--discovery-endpoints: %w", err)
	}

	customTLS, err := o.tlsConfig()
	if err != nil {
		return bootstrap.Refusef("%w", err)
	}
	config.TLS = cmp.Or(customTLS, config.TLS)
	config.Logger = zap.NewNop()
	config.DialOptions = append(config.DialOptions, grpc.WithNoProxy(), grpc.WithChainUnaryInterceptor(c.recordConnection))
	config.Context = context.WithoutCancel(ctx) // the client outlives this lookup; the dial timeout bounds the login

	client, err := clientv3.New(*config)
	if err != nil {
		return c.wrapError(err)
	}
	c.client = client
	return nil
}

// Close ends the connections.
func (c *Cluster) Close() error {
	if c.client == nil {
		return nil
	}
	return c.client.Close()
}

func (c *Cluster) key(name string) string { return registryPrefix + c.options.Token + name }

// Lookup implements bootstrap.Source.
func (c *Cluster) Lookup(ctx context.Context, self bootstrap.Self) (bootstrap.Answer, error) {
	if !slices.ContainsFunc(c.options.Endpoints, func(e string) bool { return !isSelf(e, self) }) {
		return bootstrap.Answer{}, bootstrap.Refusef("--discovery-endpoints %s is this member itself, which serves no requests until its cluster has formed; specify a running cluster", strings.Join(c.options.Endpoints, ","))
	}
	if err := c.connect(ctx); err != nil {
		return bootstrap.Answer{}, err
	}

	remote := slices.ContainsFunc(c.options.Endpoints, func(e string) bool { return !isLocal(e) })
	f := finder{client: c, flag: "--discovery-token", value: hiddenToken, tokens: []string{c.options.Token}, mode: c.mode, local: !remote}
	return f.lookup(ctx, self)
}

// OnlyLook keeps lookups from registering this member. elsewhere means that this host will not
// be a member; otherwise there must be room for it.
func (c *Cluster) OnlyLook(elsewhere bool) { c.mode = lookupMode{readOnly: true, nonMember: elsewhere} }

// Wait implements bootstrap.Waiter: it returns when another member registered.
func (c *Cluster) Wait(ctx context.Context) bool {
	if c.client == nil || c.revision == 0 {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := c.client.Watch(clientv3.WithRequireLeader(ctx), c.key("/members/"), clientv3.WithPrefix(), clientv3.WithRev(c.revision+1))
	for change := range changes {
		if len(change.Events) > 0 {
			return true
		}
	}
	return false
}

func (c *Cluster) size(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, c.options.RequestTimeout)
	defer cancel()
	resp, err := c.client.Get(ctx, c.key("/"+sizeKey))
	switch {
	case err != nil:
		return "", c.wrapError(err)
	case len(resp.Kvs) == 0:
		return "", errNoSize
	}
	return strings.TrimSpace(string(resp.Kvs[0].Value)), nil
}

func (c *Cluster) members(ctx context.Context) ([]registration, error) {
	ctx, cancel := context.WithTimeout(ctx, c.options.RequestTimeout)
	defer cancel()
	prefix := c.key("/members/")
	resp, err := c.client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithLimit(bootstrap.MaxPeers+1),
		clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
	if err != nil {
		return nil, c.wrapError(err)
	}

	c.revision = resp.Header.GetRevision()
	list := make([]registration, 0, len(resp.Kvs))
	for _, kv := range resp.Kvs {
		list = append(list, registration{id: strings.TrimPrefix(string(kv.Key), prefix), value: string(kv.Value)})
	}
	return list, nil
}

// register uses a transaction, unlike etcd's unconditional put, so that two members with the same URL cannot
// overwrite each other's registration.
func (c *Cluster) register(ctx context.Context, r registration) error {
	ctx, cancel := context.WithTimeout(ctx, c.options.RequestTimeout)
	defer cancel()
	key := c.key("/members/" + r.id)
	resp, err := c.client.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).
		Then(clientv3.OpPut(key, r.value)).Commit()
	if err != nil {
		return c.wrapError(err)
	}
	if !resp.Succeeded {
		return errRegistered
	}
	return nil
}

func (c *Cluster) localAddr() net.Addr {
	if conn := c.lastConn.Load(); conn != nil {
		return conn.LocalAddr
	}
	return nil
}

// recordConnection is a gRPC interceptor. It records the connection of a request, or why there was none, because
// etcd's client reports only that the deadline was exceeded.
func (c *Cluster) recordConnection(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	used := new(peer.Peer)
	err := invoke(ctx, method, req, reply, conn, append(slices.Clip(opts), grpc.Peer(used))...)
	if err == nil {
		c.lastConn.Store(used)
	}

	_, reason, _ := strings.Cut(status.Convert(err).Message(), "latest balancer error: ")
	c.lastConnError.Store(reason)
	return err
}

// wrapError adds the endpoints to an error, and marks authentication errors as permanent.
func (c *Cluster) wrapError(err error) error {
	endpoints := strings.Join(c.options.Endpoints, ",")
	if errors.Is(err, rpctypes.ErrPermissionDenied) || errors.Is(err, rpctypes.ErrAuthFailed) || errors.Is(err, rpctypes.ErrUserEmpty) {
		return bootstrap.Refusef("--discovery-endpoints %s: %w; set --discovery-user and --discovery-password to a user with write permission on %s", endpoints, err, c.key("/"))
	}
	if reason, _ := c.lastConnError.Load().(string); reason != "" {
		return fmt.Errorf("--discovery-endpoints %s: %w: %s", endpoints, err, reason)
	}
	return fmt.Errorf("--discovery-endpoints %s: %w", endpoints, err)
}
