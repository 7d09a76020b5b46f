package session

import (
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/client"
	"github.com/conclave-kv/conclave/internal/client/contexts"
	"github.com/conclave-kv/conclave/internal/client/login"
	"github.com/conclave-kv/conclave/internal/client/renewal"
	"github.com/conclave-kv/conclave/internal/host/config"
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
	r.run() // before the command's timeout starts
	return nil
}

// FinishRefreshing ends the renewals beside a command, whose result is err. If its connections have shown a newer
// CA, it renews the certificate of the context first.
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
