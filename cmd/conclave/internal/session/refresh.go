package session

import (
	"errors"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/client/login"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// Keys in the application's metadata.
const (
	keepCertificate = "no login"  // KeepCertificate sets it
	refresherKey    = "refresher" // shared by the sessions of a command, so that it warns once
)

// KeepCertificate makes the sessions of a command leave the certificate of their context as it is.
func KeepCertificate(c *cli.Context) { remember(c, keepCertificate, true) }

// RefreshCertificate calls login.Cluster.Refresh if the session uses the certificate of its context, now and
// whenever it reconnects. A failed login is an error, and a failed renewal only a warning.
func (s *Session) RefreshCertificate(force bool) error {
	c := s.CLI
	saved, _ := SelectedContext(c) // EffectiveSettings has read it
	if saved.Cert == "" || saved.Cert != s.TLS.Cert {
		return nil
	}
	cluster := login.Cluster{Options: s.Options}
	refresh, ok := c.App.Metadata[refresherKey].(func())
	if !ok {
		refresh = cluster.Refresher(c.Context, saved, func(err error) { WarnNotRefreshed(c, err) })
		remember(c, refresherKey, refresh)
	}
	s.BeforeDial = refresh
	if saved.IDTokenCommand != "" {
		return cluster.Refresh(c.Context, saved, force)
	}
	refresh() // before the command's timeout starts
	return nil
}

// WarnNotRefreshed prints an error of login.Cluster.Refresh with its remedy. Unlike Warn, it does not add the
// session's flags to the commands, which need other credentials.
func WarnNotRefreshed(c *cli.Context, err error) {
	text := term.Escape(err.Error())
	if e, ok := errors.AsType[*login.ExpiryError](err); ok {
		text += expiryAdvice(c, e)
	}
	PrintMessage(c.App.ErrWriter, "Warning: ", text)
}

// expiryAdvice returns the lines that say how to replace the certificate of a context.
func expiryAdvice(c *cli.Context, e *login.ExpiryError) string {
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
	return "\nTo replace it on a member's host, run:" +
		"\n  conclave cert issue --cn " + user + " " + term.ShellJoin(signerFlags(c, e)) + save +
		"\nOn another host, ask an administrator for a join token, and use it:" +
		"\n  conclave join-token create --user " + user + " --out " + saved.Name + ".token" +
		"\n  conclave cert request --join-token-file " + saved.Name + ".token" + save
}

// signerFlags returns the flags with which cert issue uses the CA of this host's member, if that belongs to the
// certificate's cluster. Otherwise they have the usual paths.
func signerFlags(c *cli.Context, e *login.ExpiryError) []string {
	member, ok := localSettings(c)
	if ok {
		err := pki.CheckRenewable(member.DataDir, e.Cert)
		ok = err == nil || errors.Is(err, certificate.ErrRevoked)
	}
	switch {
	case !ok:
		return []string{"--data-dir", usualDataDir, "--cluster-secret-file", daemon.DefaultClusterSecretFile}
	case member.ClusterSecretFile == "":
		return []string{"--data-dir", member.DataDir, "--host-key-file", config.HostKeyFile(member)}
	}
	return []string{"--data-dir", member.DataDir, "--cluster-secret-file", member.ClusterSecretFile}
}
