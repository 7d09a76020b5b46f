package cert

import (
	"context"
	"errors"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/login"
	"github.com/conclave-kv/conclave/client/renewal"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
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
		s.OnClientCAs = nil // this command reports on the renewal itself

		renewed := renewOldContext(s)
		err = s.WithClient(do)
		if renewed && errors.Is(err, term.ErrNotConfirmed) { // which says that nothing has changed
			return errors.New("not confirmed; the CAs were not retired: type yes on a terminal, or pass --yes")
		}
		return err
	})
}

// renewOldContext renews the certificate of a session's context if its CA is old. A failure is only a warning.
func renewOldContext(s *session.Session) (renewed bool) {
	saved, _ := session.SelectedContext(s.CLI) // New has read it
	cert := saved.Leaf()
	if cert == nil || saved.Cert != s.TLS.Cert {
		return false
	}

	var oldCA bool
	err := s.WithClient(func(ctx context.Context, _ *session.Session, cl *clientv3.Client) (err error) {
		oldCA, err = renewal.FromOldCA(ctx, cl, cert)
		return err
	})
	switch {
	case oldCA && saved.IDTokenCommand != "":
		err = login.Cluster{Options: s.Options}.Refresh(s.CLI.Context, saved, true)
	case oldCA:
		err = (&renewal.Context{Saved: saved, Options: s.Options}).RenewNow(s.CLI.Context)
	}

	stderr := s.CLI.App.ErrWriter
	switch {
	case errors.Is(err, certificate.ErrForeign): // its CA is not among those to retire
	case errors.Is(err, certificate.ErrRevoked):
		session.WarnNotRefreshed(s.CLI, &renewal.ExpiryError{Context: saved, Cert: cert, Cause: err})
	case rejectedInHandshake(err):
		text := term.Escapef("the cluster rejects the certificate of context %q, so it cannot be renewed.\n"+
			"Use another administrator's credentials, or get a new certificate from a member's host or a join token.", saved.Name)
		session.PrintMessage(stderr, "Warning: ", text)
	case err != nil:
		text := term.Escapef("your context %q was not renewed, so retiring the old CAs may lock it out: %s\n"+
			"Before they are retired, run:\n  conclave --context %s cert renew\n"+
			"Afterwards, it needs a new certificate from a member's host or a join token.", saved.Name, err.Error(), saved.Name)
		session.PrintMessage(stderr, "Warning: ", text)
	case oldCA:
		session.PrintMessage(stderr, "", term.Escapef("Renewed the certificate of context %q, which was from an old CA.", saved.Name))
	}
	return oldCA && err == nil
}

// rejectedInHandshake reports whether a member rejected the certificate of the connection.
func rejectedInHandshake(err error) bool {
	unreachable, ok := errors.AsType[*client.UnreachableError](err)
	return ok && unreachable.MayBeRevoked
}
