package cert

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/login"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// loginCheckInterval is the longest time for which cert request --daemon keeps a certificate that the cluster
// has revoked, or whose CA was rotated.
const loginCheckInterval = time.Minute

func idTokenFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "id-token-file", Usage: "file with an OIDC token, or - for standard input"},
		&cli.StringFlag{Name: "id-token-command", Usage: "shell command that prints an OIDC token"},
	}
}

func tokenSource(c *cli.Context) (login.Source, error) {
	source := login.Source{File: c.String("id-token-file"), Command: c.String("id-token-command"), Stderr: c.App.ErrWriter}
	if (source.File == "") == (source.Command == "") {
		return source, exit.Failf(exit.BadArgs, "specify exactly one of --id-token-file FILE and --id-token-command COMMAND")
	}
	return source, nil
}

// A certLogin is cert request with OIDC tokens.
type certLogin struct {
	certRenewal // for --then
	source      login.Source
	name        string             // of the files; it stays if the rule gets another user, because an application reads them
	last        *login.Certificate // what the files contain; nil before the first login
	hookPending bool               // --then has not succeeded for last; it needs no marker, because each start logs in
}

func runCertLogin(c *cli.Context) (err error) {
	l := &certLogin{certRenewal: certRenewal{c: c}}
	if l.source, err = tokenSource(c); err != nil {
		return err
	}

	if c.Bool(session.IfMissing) && !c.IsSet(saveContext) {
		return exit.Failf(exit.BadArgs, "--if-missing requires --save-context with an OIDC token: without a context, the command can be repeated as it is")
	}

	session.KeepCertificate(c)
	ctx, stop := session.Interruptible(c)
	defer stop()
	if !c.Bool("daemon") {
		return l.runOnce(ctx)
	}

	if c.IsSet(saveContext) {
		return exit.Failf(exit.BadArgs, "--daemon cannot be used with --save-context: a context with --id-token-command logs in again automatically")
	}
	return keepRenewed(ctx, c.App.ErrWriter, wait.Backoff{Min: time.Second, Max: loginCheckInterval}, func() (time.Time, error) {
		if err := l.runOnce(ctx); err != nil {
			return time.Time{}, err
		}
		return time.Now().Add(min(time.Until(certificate.RenewAt(l.last.Leaf)), wait.Jitter(loginCheckInterval))), nil
	})
}

// runOnce logs in and writes the files, unless those of its last call are still current.
func (l *certLogin) runOnce(ctx context.Context) error {
	c := l.c
	s, err := session.New(c)
	if err != nil {
		return err
	}

	job := &certJob{c: c, request: certificate.Request{Profile: certificate.ProfileClient}, signers: s.Endpoints}
	if existing, found := session.ExistingContext(c, c.String(saveContext)); found {
		job.request.CN, _ = existing.Certificate() // only a login would tell which user the rule selects
		job.out = certificate.OutputPaths(c.String("out"), job.request.CN)
	}
	if err := job.planContext(nil); err != nil {
		return err
	}
	if job.existingContext != nil {
		return job.keep(func(*x509.Certificate) error { return job.callAsHolder(s.Options, checkHolder) })
	}

	cert, err := login.Cluster{Options: s.Options}.Renew(ctx, l.source, l.last)
	switch {
	case errors.Is(err, login.ErrNoCA):
		return exit.With(exit.BadArgs, err)
	case err != nil, cert == l.last && !l.hookPending:
		return err
	case cert == l.last:
		return l.runLoginHook()
	}

	job.request.CN = cert.Leaf.Subject.CommonName // the rule decides the user, and so the names of the files
	l.name = cmp.Or(l.name, job.request.CN)
	job.out = certificate.OutputPaths(c.String("out"), l.name)
	if err := job.planContext(nil); err != nil {
		return err
	}

	if err := cert.Write(job.out, c.Bool("force") || c.Bool("daemon")); err != nil {
		return err
	}
	if job.context != nil && l.source.Command != "" {
		job.context.IDTokenCommand = l.source.Command
		job.context.IDTokenDir, _ = os.Getwd() // it is optional
	}
	if err := job.storeContext(); err != nil {
		return err
	}

	job.Report(signResult{certPEM: cert.CertPEM, notAfter: cert.Leaf.NotAfter})
	l.noteSeveralCAs(job.out.CA, cert.CAPEM)
	l.last = cert
	l.hookPending = true
	return l.runLoginHook()
}

// runLoginHook calls runHook, and records whether it must be repeated.
func (l *certLogin) runLoginHook() error {
	err := l.runHook()
	l.hookPending = err != nil
	return err
}
