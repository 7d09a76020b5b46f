package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/internal/base/dnswait"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
)

// DialFunc opens a connection, like net.Dialer.DialContext.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Options are the settings for connections to one cluster. Copy them to derive those of another.
type Options struct {
	Endpoints   []string
	TLS         clientv3.SecureConfig
	Passphrases certificate.Passphrases // for TLS.Key
	LocalTLS    *tls.Config             // replaces TLS for a certificate that was issued in memory on a member's host
	Auth        *clientv3.AuthConfig    // nil: no login
	// PasswordHadBOM reports whether a byte-order mark was removed from the password. Version 0.2
	// and earlier stored it as part of a new password, so a rejected login is retried with it.
	// It may be nil.
	PasswordHadBOM func() bool

	// BeforeDial may replace the files of TLS before a connection is opened. It may be nil.
	BeforeDial func()
	// OnClientCAs gets the subjects of the CAs whose certificates a server accepts, in each handshake. It may be nil.
	OnClientCAs func(subjects [][]byte)
	// Responders, if set, learns which member responds to each client that has one endpoint.
	Responders *Responders

	DialTimeout      time.Duration
	KeepAliveTime    time.Duration
	KeepAliveTimeout time.Duration
	CommandTimeout   time.Duration // of a short call; see WithTimeout
	MaxSendBytes     int           // 0: 2 MiB
	MaxRecvBytes     int           // 0: 2 GiB

	Dialer      DialFunc // for TCP; nil: dnssrv.System
	DialOptions []grpc.DialOption
	Debug       bool           // enables the log of etcd's client
	Stderr      io.Writer      // for warnings; nil discards them
	Expiring    *ExpiringCerts // nil: expiring certificates are not collected
}

// Connect returns a client for the endpoints, which the caller closes. Unless it has to log in,
// it connects on the first call.
func (o *Options) Connect() (*clientv3.Client, error) { return o.ConnectTo(o.Endpoints) }

// ConnectTo is Connect for other endpoints.
func (o *Options) ConnectTo(endpoints []string) (*clientv3.Client, error) {
	cl, _, err := o.ConnectMonitored(endpoints)
	return cl, err
}

// ConnectReady is Connect followed by AwaitConnection.
func (o *Options) ConnectReady(ctx context.Context) (*clientv3.Client, error) {
	cl, err := o.Connect()
	if err != nil {
		return nil, err
	}
	if err := o.AwaitConnection(ctx, cl); err != nil {
		return nil, errors.Join(err, cl.Close())
	}
	return cl, nil
}

// Do calls do with a client for the endpoints, and closes it afterwards.
func (o *Options) Do(do func(*clientv3.Client) error) error {
	cl, monitor, err := o.ConnectMonitored(o.Endpoints)
	if err != nil {
		return err
	}
	defer cl.Close() //nolint:errcheck // do reports the outcome
	return monitor.explainRetries(do(cl))
}

// At calls do with a client for one endpoint, within CommandTimeout.
func (o *Options) At(ctx context.Context, endpoint string, do func(context.Context, *clientv3.Client) error) error {
	cl, err := o.ConnectTo([]string{endpoint})
	if err != nil {
		return err
	}
	defer cl.Close() //nolint:errcheck // do reports the outcome
	ctx, cancel := o.WithTimeout(ctx)
	defer cancel()
	return do(ctx, cl)
}

// ConnectMonitored is ConnectTo for a caller that also needs the monitor of the connections.
func (o *Options) ConnectMonitored(endpoints []string) (*clientv3.Client, *Monitor, error) {
	cfg, err := o.Config(endpoints)
	if err != nil {
		return nil, nil, err
	}
	cl, monitor, err := o.Open(cfg, o.Dial)
	if err != nil {
		return nil, nil, &ConnectError{monitor.explainRetries(err)}
	}
	return cl, monitor, nil
}

// Open returns a client for a configuration from Config, and the monitor of its connections.
func (o *Options) Open(cfg *clientv3.Config, dial DialFunc) (*clientv3.Client, *Monitor, error) {
	creds, secure := transportCredentials(cfg)
	fromCAFile := o.TLS.Cacert != "" && o.LocalTLS == nil
	if secure && cfg.TLS != nil && fromCAFile {
		creds = newReloadingCredentials(cfg.TLS, o.TLS.Cacert)
	}

	monitor := newMonitor(cfg.Endpoints, hints{secure: o.TLS, tls: secure, local: o.LocalTLS != nil})
	monitor.warn = func(err error) { o.printf("Warning: %v; still trying\n", err) }
	cfg.DialOptions = append(cfg.DialOptions, monitor.options(dial, creds)...)
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(sizeHints(cfg)))
	if o.Responders != nil && len(cfg.Endpoints) == 1 {
		cfg.DialOptions = append(cfg.DialOptions, o.Responders.observe(cfg.Endpoints[0]))
	}

	cl, err := clientv3.New(*cfg)
	if errors.Is(err, rpctypes.ErrAuthFailed) && o.PasswordHadBOM != nil && o.PasswordHadBOM() {
		cfg.Password = "\ufeff" + cfg.Password
		cl, err = clientv3.New(*cfg)
	}
	return cl, monitor, err
}

// Dial opens a connection with Dialer, if that is set.
func (o *Options) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if o.BeforeDial != nil {
		o.BeforeDial()
	}

	// Bound the wait for DNS by the shortest timeout that is set.
	for _, timeout := range []time.Duration{o.CommandTimeout, o.DialTimeout} {
		timeoutAt := time.Now().Add(timeout)
		deadline, ok := dnswait.Deadline(ctx)
		if earlier := !ok || timeoutAt.Before(deadline); earlier && timeout > 0 {
			ctx = dnswait.WithDeadline(ctx, timeoutAt)
		}
	}

	if o.Dialer != nil && network == "tcp" {
		return o.Dialer(ctx, network, address)
	}
	return dnssrv.System{}.DialContext(ctx, network, address)
}

// Config reads the certificate files and returns the configuration of etcd's client. Its error
// is a *ConfigError.
func (o *Options) Config(endpoints []string) (*clientv3.Config, error) {
	cfg, err := clientv3.NewClientConfig(&clientv3.ConfigSpec{
		Endpoints: endpoints, Auth: o.Auth,
		DialTimeout: o.DialTimeout, KeepAliveTime: o.KeepAliveTime, KeepAliveTimeout: o.KeepAliveTimeout,
		MaxCallSendMsgSize: o.MaxSendBytes, MaxCallRecvMsgSize: o.MaxRecvBytes,
		Secure: &clientv3.SecureConfig{InsecureTransport: o.TLS.InsecureTransport, InsecureSkipVerify: o.TLS.InsecureSkipVerify},
	}, nil)
	if err != nil {
		return nil, &ConfigError{err}
	}

	// filetls accepts more file formats than etcd's client, and has better errors.
	fromFiles, err := filetls.ClientFiles{
		Cert: o.TLS.Cert, Key: o.TLS.Key, CACert: o.TLS.Cacert, ServerName: o.TLS.ServerName, Passphrases: o.Passphrases,
	}.Config()
	if err != nil {
		return nil, &ConfigError{err}
	}

	if o.LocalTLS != nil {
		fromFiles = o.LocalTLS.Clone()
	}
	if fromFiles != nil {
		fromFiles.InsecureSkipVerify = o.TLS.InsecureSkipVerify
		cfg.TLS = fromFiles
		if o.Expiring != nil {
			o.Expiring.observe(endpoints, fromFiles)
		}
		o.observeClientCAs(fromFiles)
	}

	if !o.Debug {
		cfg.Logger = zap.NewNop() // it would log each error that the caller reports anyway
	}
	// Proxy variables are meant for the web, not for connections to a cluster.
	cfg.DialOptions = append([]grpc.DialOption{grpc.WithNoProxy()}, o.DialOptions...)
	return cfg, nil
}

func (o *Options) observeClientCAs(c *tls.Config) {
	choose := c.GetClientCertificate
	if o.OnClientCAs == nil || choose == nil {
		return
	}
	c.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		o.OnClientCAs(request.AcceptableCAs)
		return choose(request)
	}
}

// WithTimeout returns a context that expires after CommandTimeout.
func (o *Options) WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, o.CommandTimeout)
}

// WaitForReady makes a call to conclave's own services wait for a connection, like the calls of
// etcd's client. Its error can then say why there is none.
var WaitForReady = grpc.WaitForReady(true)

// AwaitConnection waits up to CommandTimeout for a connection, before a call without a deadline.
// Its error says why there is none. A member that is only slow causes no error.
func (o *Options) AwaitConnection(ctx context.Context, cl *clientv3.Client) error {
	ctx, cancel := o.WithTimeout(ctx)
	defer cancel()
	_, err := pb.NewMaintenanceClient(cl.ActiveConnection()).Status(ctx, &pb.StatusRequest{}, WaitForReady)
	if u, ok := errors.AsType[*UnreachableError](err); ok && !u.connected {
		return u
	}
	return nil
}

func (o *Options) printf(format string, args ...any) {
	if o.Stderr != nil {
		fmt.Fprintf(o.Stderr, format, args...)
	}
}
