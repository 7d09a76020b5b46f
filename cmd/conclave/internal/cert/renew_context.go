package cert

import (
	"context"
	"errors"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/client"
	"github.com/conclave-kv/conclave/internal/client/login"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// withRenewedContext is withoutArgs for cert ca retire, which would otherwise lock out the context that runs it.
// The connection of do uses the new certificate.
func withRenewedContext(do func(context.Context, *session.Session, *clientv3.Client) error) cli.ActionFunc {
	return session.WithoutArgs(func(c *cli.Context) error {
		s, err := session.New(c)
		if err != nil {
			return err
		}
		renewOldContext(s)
		return s.WithClient(do)
	})
}

// renewOldContext renews the certificate of a session's context if its CA is old. A failure is only a warning.
func renewOldContext(s *session.Session) {
	saved, _ := session.SelectedContext(s.CLI) // New has read it
	cert := saved.Leaf()
	if cert == nil || saved.Cert != s.TLS.Cert {
		return
	}

	var oldCA bool
	err := s.WithClient(func(ctx context.Context, _ *session.Session, cl *clientv3.Client) (err error) {
		oldCA, err = client.FromOldCA(ctx, cl, cert)
		return err
	})
	if oldCA {
		err = login.Cluster{Options: s.Options}.RenewNow(s.CLI.Context, saved, cert)
	}

	stderr := s.CLI.App.ErrWriter
	switch {
	case errors.Is(err, certificate.ErrForeign): // its CA is not among those to retire
	case errors.Is(err, certificate.ErrRevoked):
		session.WarnNotRefreshed(s.CLI, &login.ExpiryError{Context: saved, Cert: cert, Cause: err})
	case err != nil:
		text := term.Escapef("your context %q was not renewed, so retiring the old CAs may lock it out: %s\n"+
			"Before they are retired, run:\n  conclave --context %s cert renew\n"+
			"Afterwards, it needs a new certificate from a member's host or a join token.", saved.Name, err.Error(), saved.Name)
		session.PrintMessage(stderr, "Warning: ", text)
	case oldCA:
		session.PrintMessage(stderr, "", term.Escapef("Renewed the certificate of context %q, which was from an old CA.", saved.Name))
	}
}
