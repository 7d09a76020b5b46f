package session

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/client/login"
	"github.com/conclave-kv/conclave/client/renewal"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/wait"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// Keys in the application's metadata.
const (
	keepCertificateKey = "no login"  // KeepCertificate sets it
	refresherKey       = "refresher" // shared by the sessions of a command, so that it warns once
)

// KeepCertificate makes the sessions of a command leave the certificate of their context as it is.
func KeepCertificate(c *cli.Context) { setMetadata(c, keepCertificateKey, true) }

// A refresher keeps the certificate of a command's context valid.
type refresher struct {
	renewals *renewal.Context // nil for a context with a token command
	refresh  func() error
	timer    *time.Timer // renews while a command keeps running; nil without renewals
	warn     func(error)
	// onlyIfDue rules out an early renewal: after a timer's command, a dry run or a revocation.
	onlyIfDue atomic.Bool

	mu      sync.Mutex
	backoff wait.Backoff
	retryAt time.Time
}

func newRefresher(s *Session, saved contexts.Context) *refresher {
	c := s.CLI
	r := &refresher{warn: func(err error) { WarnNotRefreshed(c, err) }}
	if saved.IDTokenCommand != "" {
		cluster := login.Cluster{Options: s.Options}
		r.refresh = func() error { return cluster.Refresh(c.Context, saved, false) }
		r.backoff = wait.Backoff{Min: 500 * time.Millisecond, Max: time.Minute} // each attempt may open a browser
		return r
	}

	r.renewals = &renewal.Context{Saved: saved, Options: s.Options}
	r.refresh = func() error { return r.renewals.Refresh(c.Context) }
	r.onlyIfDue.Store(c.App.Metadata[keepCertificateKey] != nil || c.Bool("dry-run"))
	r.backoff = renewal.Backoff() // a retry would use up the timeout of a short command
	r.timer = time.AfterFunc(renewal.CheckInterval, func() {
		r.timer.Reset(renewal.CheckInterval)
		r.attempt(func() error { return r.renewals.Recheck(c.Context) })
	})
	return r
}

// observeClientCAs starts a renewal beside a command such as watch, which may be killed before it ends.
func (r *refresher) observeClientCAs(subjects [][]byte) {
	const longCommand = 500 * time.Millisecond

	r.renewals.ObserveClientCAs(subjects)
	if r.renewals.Rotation() != renewal.NotRotated {
		r.timer.Reset(longCommand)
	}
}

// observeRevocations is an interceptor. A command may have revoked its own certificate, and members would report
// another connection with it as a client that is locked out.
func (r *refresher) observeRevocations(ctx context.Context, method string, req, reply any,
	conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	switch method {
	case pb.PKI_Revoke_FullMethodName, pb.PKI_Evict_FullMethodName, pb.PKI_RetireCA_FullMethodName:
		r.onlyIfDue.Store(true)
	}
	return invoke(ctx, method, req, reply, conn, opts...)
}

func (r *refresher) run() { r.attempt(r.refresh) }

// attempt calls refresh, unless the last attempt has failed recently.
func (r *refresher) attempt(refresh func() error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Now().Before(r.retryAt) {
		return
	}

	if err := refresh(); err != nil {
		r.retryAt = time.Now().Add(r.backoff.Next())
		r.warn(err)
		return
	}
	r.backoff.Reset()
}

// RefreshCertificate renews the certificate or logs in if the session uses the certificate of its context, now and
// whenever it reconnects. A failed login is an error, and a failed renewal only a warning.
func (s *Session) RefreshCertificate(force bool) error {
	c := s.CLI
	saved, _ := SelectedContext(c) // EffectiveSettings has read it
	if saved.Cert == "" || saved.Cert != s.TLS.Cert {
		return nil
	}

	cluster := login.Cluster{Options: s.Options}
	r, ok := c.App.Metadata[refresherKey].(*refresher)
	if !ok {
		r = newRefresher(s, saved)
		setMetadata(c, refresherKey, r)
	}
	s.BeforeDial = r.run
	if r.renewals == nil {
		return cluster.Refresh(c.Context, saved, force)
	}

	s.OnClientCAs = r.observeClientCAs
	s.DialOptions = append(s.DialOptions, grpc.WithChainUnaryInterceptor(r.observeRevocations))
	r.run() // before the command's timeout starts
	return nil
}

// FinishRefreshing ends the renewals beside a command, whose result is err. It first renews the certificate of the
// context if the command's connections have shown a newer CA, or early if the command has succeeded.
func FinishRefreshing(app *cli.App, err error) {
	r, ok := app.Metadata[refresherKey].(*refresher)
	if !ok || r.renewals == nil {
		return
	}
	r.timer.Stop()

	_, unreachable := errors.AsType[*client.UnreachableError](err)
	if !unreachable && r.renewals.Rotation() != renewal.NotRotated {
		r.run()
	}
	if err == nil && !r.onlyIfDue.Load() {
		r.renewals.RenewEarly(context.Background())
	}
}

// WarnNotRefreshed prints an error of a context's renewal or login with its remedy. Unlike Warn, it does not add the
// session's flags to the commands, which need other credentials.
func WarnNotRefreshed(c *cli.Context, err error) {
	text := term.Escape(err.Error())
	if e, ok := errors.AsType[*renewal.ExpiryError](err); ok {
		text += expiryAdvice(c, e)
	}
	PrintMessage(c.App.ErrWriter, "Warning: ", text)
}

// expiryAdvice returns the lines that say how to replace the certificate of a context.
func expiryAdvice(c *cli.Context, e *renewal.ExpiryError) string {
	saved := e.Context
	save := " --save-context " + saved.Name + " --force"
	name, err := certificate.NameOf(e.Cert)
	switch {
	case err != nil:
		return term.Escapef("\nReplace %s with a new certificate from its CA.", saved.Cert)
	case name.Login:
		return "\nLog in again:\n  conclave --context " + saved.Name + " cert request --id-token-file FILE" + save
	case !e.Expired() && e.Cause != nil:
		return ""
	case !e.Expired():
		return "\nRenew it before then:\n  conclave --context " + saved.Name + " cert renew"
	}

	if len(saved.Endpoints) > 0 {
		save += " --endpoints " + term.ShellQuote(strings.Join(saved.Endpoints, ","))
	}
	user := term.ShellQuote(name.User)
	return "\nTo replace it on the host of a member of its cluster, run:" +
		"\n  conclave cert issue --cn " + user + " " + term.ShellJoin(signerFlags(c, e)) + save +
		"\nOn another host, ask an administrator of that cluster for a join token, and use it:" +
		"\n  conclave join-token create --user " + user + " --out " + saved.Name + ".token" +
		"\n  conclave cert request --join-token-file " + saved.Name + ".token" + save
}

// signerFlags returns the flags with which cert issue uses the CA of this host's member, if that belongs to the
// certificate's cluster. Otherwise they have placeholders: the usual paths may hold the CA of another cluster.
func signerFlags(c *cli.Context, e *renewal.ExpiryError) []string {
	placeholders := []string{"--data-dir", "DIR", "--cluster-secret-file", "FILE"}
	member, ok := localSettings(c)
	if !ok {
		return placeholders
	}
	if err := pki.CheckRenewable(member.DataDir, e.Cert); err != nil && !errors.Is(err, certificate.ErrRevoked) {
		return placeholders
	}

	// Either key may be outdated, as the secret is after a rotation. cert issue tries both.
	var keys []string
	if _, err := vault.LoadSecret(member.ClusterSecretFile); err == nil {
		keys = append(keys, "--cluster-secret-file", member.ClusterSecretFile)
	}
	if _, err := vault.LoadHostKey(config.HostKeyFile(member)); err == nil {
		keys = append(keys, "--host-key-file", config.HostKeyFile(member))
	}
	if keys == nil {
		return placeholders
	}
	return append([]string{"--data-dir", member.DataDir}, keys...)
}
