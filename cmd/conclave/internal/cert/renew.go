package cert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/client/renewal"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func certRenewCommand() *cli.Command {
	return &cli.Command{
		Name:      "renew",
		Usage:     "Renew a certificate when a third of its lifetime is left, or after a CA rotation",
		ArgsUsage: "[file]",
		Description: "The new certificate has the same names and lifetime. A P-256 key in PKCS#8 format is replaced, if it is in NAME-key.pem\n" +
			"or in the same file. Any other key is kept.\n" +
			"The signer is selected as for cert issue. A client certificate requests its own renewal unless\n" +
			"--cert is set; a server certificate needs a context or other credentials. While authentication is enabled, users other\n" +
			"than root need a right to renew or issue.\n" +
			"With --data-dir, the member must run and have a quorum. Until the certificate is due, warns if the renewal will be denied.\n" +
			"  conclave cert renew                                                  the context's certificate\n" +
			"  conclave cert renew alice.pem                                        from cron or a timer, at any interval\n" +
			"  conclave cert renew alice.pem --daemon --then 'systemctl reload x'   as a service",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "key-file", Usage: "private key file (default: the certificate file, or NAME-key.pem next to it)"},
			&cli.BoolFlag{Name: "force", Usage: "renew even if the certificate is not due, or (without --daemon) is from another CA"},
			&cli.BoolFlag{Name: "new-key", Usage: "renew now, and overwrite the key with a new one, whatever its type and file"},
			&cli.StringFlag{Name: "then", Usage: "shell command to run after the files are replaced, and at each later check until it succeeds; with --daemon, for up to 5 minutes"},
			&cli.BoolFlag{Name: "daemon", Usage: "keep running, and renew whenever the certificate is due; checks hourly for a CA rotation"},
		}, signerFlags()...),
		Action: runCertRenew,
	}
}

// A certRenewal is the command line of cert renew.
type certRenewal struct {
	c    *cli.Context
	file string
	job  renewal.Job
}

func runCertRenew(c *cli.Context) error {
	r := &certRenewal{c: c, file: c.Args().First()}
	key := c.String("key-file")
	session.KeepCertificate(c)
	if c.NArg() == 0 {
		selected, err := session.SelectedContext(c)
		if err != nil {
			return err
		}
		r.file = selected.Cert
		key = cmp.Or(key, selected.Key)
		if selected.IDTokenCommand != "" && !c.Bool("daemon") {
			return r.loginAgain(selected)
		}
	}
	if c.NArg() > 1 || r.file == "" {
		return exit.Failf(exit.BadArgs, "cert renew requires one file, such as conclave cert renew alice.pem, or a context with a certificate")
	}
	if err := r.setUpJob(key); err != nil {
		return err
	}

	ctx, stop := session.Interruptible(c)
	defer stop()
	runOnce := func() (time.Time, error) { return r.runOnce(ctx) }
	if !c.Bool("daemon") {
		_, err := runOnce()
		return err
	}
	return keepRenewed(ctx, c.App.ErrWriter, renewal.Backoff(), runOnce)
}

// keepRenewed is renewal.Keep. It retries errors, unless they are caused by the command's arguments.
func keepRenewed(ctx context.Context, stderr io.Writer, backoff wait.Backoff, renew func() (due time.Time, err error)) error {
	return renewal.Keep(ctx, backoff, renew, func(err error, delay time.Duration) bool {
		if exit.Code(err) == exit.BadArgs {
			return false
		}
		fmt.Fprintf(stderr, "Error: %v; trying again in %v\n", err, delay)
		return true
	})
}

// loginAgain replaces the certificate of a context with a token command. It does not wait until that is due,
// because a change of the login rule may have revoked it.
func (r *certRenewal) loginAgain(saved contexts.Context) error {
	s, err := session.New(r.c)
	if err != nil {
		return err
	}

	s.TLS.Cert = r.file
	oldPEM, _ := os.ReadFile(r.file) // only for a warning
	oldCert, _ := certificate.FirstCertificate(oldPEM)
	if err := s.RefreshCertificate(true); err != nil {
		return err
	}

	newPEM, _ := os.ReadFile(r.file) // it was just written
	cert, err := certificate.FirstCertificate(newPEM)
	if err != nil {
		return err
	}
	if user := cert.Subject.CommonName; oldCert != nil && user != oldCert.Subject.CommonName {
		session.Warn(r.c, fmt.Sprintf("the login rules have changed: the certificate is now for user %q, not %q", user, oldCert.Subject.CommonName))
	}

	r.report(renewal.Result{Cert: cert, Changed: []string{saved.CACert, saved.Key, r.file}})
	caPEM, _ := os.ReadFile(saved.CACert) // only for a note
	r.noteSeveralCAs(saved.CACert, caPEM)
	return r.runHook()
}

// runOnce renews the certificate if it is due, and returns when it is next due.
func (r *certRenewal) runOnce(ctx context.Context) (renewAt time.Time, err error) {
	result, err := r.job.Run(ctx)
	if _, badFiles := errors.AsType[*renewal.FileError](err); badFiles {
		return renewAt, exit.With(exit.BadArgs, err)
	}
	if result.Rotated {
		session.PrintMessage(r.c.App.ErrWriter, "Note: ", term.Escapef("%s is due for renewal, because its CA was rotated", r.file))
	}
	if err != nil {
		return renewAt, err
	}

	if errors.Is(result.CheckErr, renewal.ErrLockedOut) && len(result.Changed) == 0 {
		return renewAt, errors.Join(result.CheckErr, r.runPendingHook(result.Cert))
	}

	r.job.Policy.Force = false // with --daemon, both apply once
	r.job.Policy.NewKey = false
	r.report(result)
	return certificate.RenewAt(result.Cert), r.runPendingHook(result.Cert)
}

// report prints the result of one attempt. A failure to print must not prevent --then; the output
// stream records it for the exit code.
func (r *certRenewal) report(result renewal.Result) {
	switch err := result.CheckErr; {
	case errors.Is(err, renewal.ErrDenied): // not Warn: the remedy needs other credentials
		session.PrintMessage(r.c.App.ErrWriter, "Warning: ", "the renewal will be denied: "+err.Error())
	case err != nil:
		session.Warn(r.c, "cannot confirm that the renewal will succeed, or that the CA is current: "+err.Error())
	}

	expiresAt := printing.Time(result.Cert.NotAfter)
	renewAt := printing.Time(certificate.RenewAt(result.Cert))
	renewed := len(result.Changed) > 0
	var text string
	switch {
	case renewed:
		text = fmt.Sprintf("renewed %s: valid until %s (wrote %s)\n", r.file, expiresAt, strings.Join(result.Changed, ", "))
	case r.c.Bool("daemon"):
		return
	case result.CheckErr != nil: // its dates would be a false reassurance
		text = fmt.Sprintf("%s was not renewed: a check failed; see the warning\n", r.file)
	default:
		text = fmt.Sprintf("%s was not renewed: it expires on %s, and is due for renewal on %s\n", r.file, expiresAt, renewAt)
	}

	_ = session.PrintResult(r.c, text, session.Fields{
		"file": r.file, "renewed": renewed, "serial": result.Cert.SerialNumber.Text(16),
		"expires_at": expiresAt, "renew_at": renewAt, "changed_files": append([]string{}, result.Changed...),
	})
	for _, m := range result.Messages {
		r.printMessage(m)
	}
}

func (r *certRenewal) printMessage(m renewal.Message) {
	label := "Note: "
	if m.Warning {
		label = "Warning: "
	}
	session.PrintMessage(r.c.App.ErrWriter, label, m.Text)
	fmt.Fprint(r.c.App.ErrWriter, string(certificate.EncodeCertificates(m.CAs...)))
}

// noteSeveralCAs names the recipe for Java if a login has written more than one CA to file, which may be "".
func (r *certRenewal) noteSeveralCAs(file string, caPEM []byte) {
	cas, _ := certificate.ParseCertificates(caPEM) // only for a note
	if file != "" && len(cas) > 1 {
		r.printMessage(renewal.SeveralCAs(file, len(cas)))
	}
}
