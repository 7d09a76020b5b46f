package session

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// Session is the context of one client command.
type Session struct {
	client.Options
	CLI   *cli.Context
	Print printing.Printer
	// Settings are those of the flags, the variables and the context. Name is the context's, or empty.
	Settings contexts.Context
	Identity Identity
	// LocalDataDir is that of the member through which the session acts as root, or empty; see WithLocalAdmin.
	LocalDataDir string
	ownCert      bool // the command has chosen the certificate; see UseCertificate
	denied       *deniedRequest
	cancelReason *atomic.Pointer[string]
}

// New reads the global flags, the environment and the context. It connects to nothing except, with
// --discovery-srv or --discovery-dns, a DNS server.
func New(c *cli.Context) (*Session, error) {
	if err := cmdline.ApplyEnvironment(c); err != nil {
		return nil, err
	}
	return FromFlags(c)
}

// FromFlags is New for a caller that has applied the environment already.
func FromFlags(c *cli.Context) (*Session, error) { return open(c, nil) }

// Reopen returns a new session for the same command, which looks up the endpoints again. It does not prompt for
// the password again. As with New, an error comes with a session if it is about DNS or the context's certificate.
func (s *Session) Reopen() (*Session, error) { return open(s.CLI, s.Auth) }

// open is FromFlags with the login of an earlier session, or nil.
func open(c *cli.Context, login *clientv3.AuthConfig) (*Session, error) {
	cmdline.SetClientLog(c)
	effective, err := EffectiveSettings(c)
	if err != nil {
		return nil, err
	}

	s := &Session{CLI: c, Settings: effective, Options: client.Options{
		Passphrases:      certificate.Passphrases(effective.KeyPassphraseFile),
		DialTimeout:      c.Duration("dial-timeout"),
		KeepAliveTime:    c.Duration("keepalive-time"),
		KeepAliveTimeout: c.Duration("keepalive-timeout"),
		CommandTimeout:   c.Duration("command-timeout"),
		MaxSendBytes:     c.Int("max-request-bytes"),
		MaxRecvBytes:     c.Int("max-recv-bytes"),
		Debug:            c.Bool("debug"),
		Stderr:           c.App.ErrWriter,
	}}
	if s.TLS, err = tlsFlags(c, effective); err != nil {
		return nil, err
	}
	if login == nil {
		if login, err = authFlags(c, effective.User); err != nil {
			return nil, err
		}
	}
	s.Auth = login

	s.identify()
	s.recordDenials()
	s.recordCancelReasons()
	setMetadata(c, sessionKey, s)
	s.PasswordHadBOM = Stdin(c).HadBOM

	if s.Print, err = newPrinter(c); err != nil {
		return nil, err
	}
	if err := s.findEndpoints(); err != nil || c.App.Metadata[keepCertificateKey] != nil {
		return s, err
	}
	return s, s.RefreshCertificate(false)
}

// NewLocal prepares a command that only reads files. It ignores the variables for clusters, DNS
// and users, which are meant for other commands.
func NewLocal(c *cli.Context) (*Session, error) {
	if err := cmdline.ApplyEnvironment(c, "write-out", "hex"); err != nil {
		return nil, err
	}
	p, err := newPrinter(c)
	return &Session{CLI: c, Print: p}, err
}

func newPrinter(c *cli.Context) (printing.Printer, error) {
	return printing.New(c.String("write-out"), c.Bool("hex"), c.App.Writer, c.App.ErrWriter)
}

// Timeout returns a context that expires after --command-timeout.
func (s *Session) Timeout() (context.Context, context.CancelFunc) {
	return s.WithTimeout(s.CLI.Context)
}

// UntilDone sends a request that takes longer the larger the database is. It waits up to --command-timeout for a
// connection. The request itself has no deadline, unless that flag is set.
//
// The request must use conn, and not the methods of cl. Those wait for a lost connection to return, and would do so forever.
func (s *Session) UntilDone(cl *clientv3.Client, request func(ctx context.Context, conn grpc.ClientConnInterface) error) error {
	ctx := s.CLI.Context
	if s.CLI.IsSet("command-timeout") {
		var cancel context.CancelFunc
		ctx, cancel = s.Timeout()
		defer cancel()
	}

	if err := s.AwaitConnection(ctx, cl); err != nil {
		return err
	}
	return clientv3.ContextError(ctx, request(ctx, cl.ActiveConnection()))
}

// WithClient is Session.WithClient for a new session.
func WithClient(c *cli.Context, do func(context.Context, *Session, *clientv3.Client) error) error {
	s, err := New(c)
	if err != nil {
		return err
	}
	return s.WithClient(do)
}

// WithClient connects and calls do, with a context that expires after --command-timeout.
func (s *Session) WithClient(do func(context.Context, *Session, *clientv3.Client) error) error {
	return s.Do(func(cl *clientv3.Client) error {
		ctx, cancel := s.Timeout()
		defer cancel()
		return do(ctx, s, cl)
	})
}

// WithConnection is WithClient without a timeout.
func WithConnection(c *cli.Context, do func(*Session, *clientv3.Client) error) error {
	s, err := New(c)
	if err != nil {
		return err
	}
	return s.Do(func(cl *clientv3.Client) error { return do(s, cl) })
}

// NewWithTargets is New for a command that visits each endpoint. The targets are the endpoints
// or, with --cluster, the client URLs of all members.
func NewWithTargets(c *cli.Context) (s *Session, targets []string, err error) {
	if s, err = New(c); err != nil {
		return nil, nil, err
	}
	if !c.Bool("cluster") {
		return s, s.Endpoints, nil
	}
	targets, err = s.ClientURLs()
	return s, targets, err
}

// ClientURLs returns the client URLs of all members.
func (s *Session) ClientURLs() ([]string, error) {
	cl, err := s.Connect()
	if err != nil {
		return nil, err
	}
	defer cl.Close() //nolint:errcheck // read-only

	ctx, cancel := s.Timeout()
	defer cancel()
	members, err := cl.MemberList(ctx)
	if err != nil {
		return nil, fmt.Errorf("failed to fetch endpoints from etcd cluster member list: %w", err)
	}

	s.Responders = client.NewResponders(members.Members, func(text string) { Warn(s.CLI, text) })

	var out []string
	for _, m := range members.Members {
		if len(m.ClientURLs) == 0 {
			fmt.Fprintf(s.Stderr, "Warning: skipping member %x: it has not started, so it has no client URL\n", m.ID)
		}
		out = append(out, m.ClientURLs...)
	}
	return out, nil
}

// WarnExpiring prints the warnings of Expiring for these endpoints.
func (s *Session) WarnExpiring(endpoints []string) {
	for _, line := range s.Expiring.For(endpoints...) {
		Warn(s.CLI, line)
	}
}
