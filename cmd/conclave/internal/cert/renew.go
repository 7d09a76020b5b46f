package cert

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/client/contexts"
	"github.com/conclave-kv/conclave/internal/client/login"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func certRenewCommand() *cli.Command {
	return &cli.Command{
		Name:      "renew",
		Usage:     "Renew a certificate and its key when a third of its lifetime is left, or after a CA rotation",
		ArgsUsage: "[file]",
		Description: "The new certificate has the same names and lifetime. The signer is selected as for cert issue; a request to a cluster uses\n" +
			"the certificate itself unless --cert is set. While authentication is enabled, users other than root need the right renew.\n" +
			"With --data-dir, the member must run and have a quorum. Until the certificate is due, warns if the renewal will be denied.\n" +
			"  conclave cert renew                                                  the context's certificate\n" +
			"  conclave cert renew alice.pem                                        from cron or a timer, at any interval\n" +
			"  conclave cert renew alice.pem --daemon --then 'systemctl reload x'   as a service",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "key-file", Usage: "private key file (default: the certificate file, or NAME-key.pem next to it)"},
			&cli.BoolFlag{Name: "force", Usage: "renew even if the certificate is not due, or (without --daemon) is from another CA"},
			&cli.StringFlag{Name: "then", Usage: "shell command to run after the files are replaced, and at each later check until it succeeds; with --daemon, for up to 5 minutes"},
			&cli.BoolFlag{Name: "daemon", Usage: "keep running, and renew whenever the certificate is due; checks hourly for a CA rotation"},
		}, signerFlags()...),
		Action: runCertRenew,
	}
}

// A certRenewal renews the files of one certificate.
type certRenewal struct {
	c     *cli.Context
	file  string
	key   string // the same as file if that contains both
	force bool   // --force is set, and the files were not replaced yet

	cacert string // the result of ownCACert for the latest connection
}

func runCertRenew(c *cli.Context) error {
	r := &certRenewal{c: c, file: c.Args().First(), key: c.String("key-file"), force: c.Bool("force")}
	session.KeepCertificate(c)
	if c.NArg() == 0 {
		selected, err := session.SelectedContext(c)
		if err != nil {
			return err
		}
		r.file = selected.Cert
		r.key = cmp.Or(r.key, selected.Key)
		if selected.IDTokenCommand != "" && !c.Bool("daemon") {
			return r.loginAgain(selected.CACert)
		}
	}
	if c.NArg() > 1 || r.file == "" {
		return exit.Failf(exit.BadArgs, "cert renew requires one file, such as conclave cert renew alice.pem, or a context with a certificate")
	}

	ctx, stop := session.Interruptible(c)
	defer stop()
	if !c.Bool("daemon") {
		_, err := r.runOnce()
		return err
	}
	return keepRenewed(ctx, c.App.ErrWriter, renewBackoff(), r.runOnce)
}

// loginAgain replaces the certificate of a context with a token command. It does not wait until that is due,
// because a change of the login rule may have revoked it.
func (r *certRenewal) loginAgain(caFile string) error {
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

	r.report(fmt.Sprintf("renewed %s: valid until %s\n", r.file, printing.Time(cert.NotAfter)), true, cert)
	caPEM, _ := os.ReadFile(caFile) // only for a note
	r.noteSeveralCAs(caFile, caPEM)
	return r.runHook()
}

// runOnce renews the certificate if that is due or its CA is old, and returns when it is next due.
func (r *certRenewal) runOnce() (renewAt time.Time, err error) {
	text, err := readCertFile(r.c, r.file)
	if err != nil {
		return renewAt, exit.With(exit.BadArgs, err)
	}
	cert, err := certificate.FirstCertificate(text)
	if err != nil {
		return renewAt, exit.Failf(exit.BadArgs, "%s contains no certificate: %v", r.file, err)
	}

	renewAt = certificate.RenewAt(cert)
	early := !r.force && !certificate.IsLogin(cert) && time.Now().Before(renewAt)
	if early {
		if oldCA, passed := r.checkEarly(cert, text); !oldCA {
			r.reportNotDue(cert, passed)
			return renewAt, r.runPendingHook(cert)
		}
	}

	job, err := r.newJob(cert, text)
	if err != nil {
		return renewAt, exit.With(exit.BadArgs, err)
	}
	sign, err := job.signer()
	if err != nil {
		return renewAt, err
	}
	if dataDir := r.c.String("data-dir"); dataDir != "" {
		sign = r.withConfirmation(job, dataDir, sign)
	}

	renewed, keyPEM, err := job.issue(sign)
	if err != nil {
		return renewAt, err
	}
	if keyPEM, err = r.encrypt(keyPEM); err != nil {
		return renewAt, err
	}
	if cert, err = certificate.FirstCertificate(renewed.certPEM); err != nil {
		return renewAt, err
	}

	if err := r.replace(cert, renewed, keyPEM); err != nil {
		return renewAt, err
	}

	r.force = false
	r.report(fmt.Sprintf("renewed %s: valid until %s\n", r.file, printing.Time(renewed.notAfter)), true, cert)
	r.noteSeveralCAs(r.ca(), renewed.caPEM)
	r.updateCACert(job.renews, cert, renewed)
	return certificate.RenewAt(cert), r.runPendingHook(cert)
}

// reportNotDue says that cert was not renewed. Unless it has passed checkEarly, its dates would be a false reassurance.
func (r *certRenewal) reportNotDue(cert *x509.Certificate, passed bool) {
	if r.c.Bool("daemon") {
		return
	}

	reason := "a check failed; see the warning"
	if passed {
		reason = fmt.Sprintf("it expires on %s, and is due for renewal on %s", printing.Time(cert.NotAfter), printing.Time(certificate.RenewAt(cert)))
	}
	r.report(fmt.Sprintf("%s was not renewed: %s\n", r.file, reason), false, cert)
}

// noteSeveralCAs names the recipe for Java if a renewal has written more than one CA to file, which may be "".
func (r *certRenewal) noteSeveralCAs(file string, caPEM []byte) {
	cas, _ := certificate.ParseCertificates(caPEM) // only for a note
	if file == "" || len(cas) < 2 {
		return
	}
	text := term.Escapef("%s has %d CAs, and clients must trust all of them. Java's keytool imports only the first: "+
		"to build a truststore, see docs/programs.md#java", file, len(cas))
	session.PrintMessage(r.c.App.ErrWriter, "Note: ", text)
}

// newJob returns the job that renews cert. text is the content of its file.
func (r *certRenewal) newJob(cert *x509.Certificate, text []byte) (*certJob, error) {
	if err := r.findKey(text); err != nil {
		return nil, err
	}
	request, err := certificate.Renewal(cert)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.file, err)
	}
	return &certJob{c: r.c, connect: r.connect, renews: cert, request: request}, nil
}

// renewalError explains the result of client.CheckRenewable. It returns nil if the renewal can proceed.
func (j *certJob) renewalError(checkErr error) error {
	var reason string
	switch {
	case errors.Is(checkErr, certificate.ErrRevoked):
		reason = "the cluster rejects it, for example because it was revoked or its user was deleted"
	case !errors.Is(checkErr, certificate.ErrForeign):
		return checkErr
	case j.c.Bool("force") && !j.c.Bool("daemon"):
		session.Warn(j.c, "the certificate is from another CA, so this cluster cannot tell whether it was revoked; renewing it because of --force")
		return nil
	default:
		reason = "it is from another CA, so this cluster cannot tell whether it was revoked"
	}
	return fmt.Errorf("cannot renew the certificate of %s: %s\nIf its holder should have access, create a new one with conclave cert issue", certificate.Holder(j.renews), reason)
}

// report prints the result of one attempt. A failure to print must not prevent --then; the output
// stream records it for the exit code.
func (r *certRenewal) report(text string, renewed bool, cert *x509.Certificate) {
	_ = session.PrintResult(r.c, text, session.Fields{
		"file": r.file, "renewed": renewed, "serial": cert.SerialNumber.Text(16),
		"expires_at": printing.Time(cert.NotAfter), "renew_at": printing.Time(certificate.RenewAt(cert)),
	})
}

// findKey locates the file that contains the key.
func (r *certRenewal) findKey(text []byte) error {
	siblingKey := strings.TrimSuffix(r.file, filepath.Ext(r.file)) + "-key.pem"
	switch {
	case r.key != "":
	case certificate.HasKey(text):
		r.key = r.file
	default:
		if _, err := os.Stat(siblingKey); err != nil {
			return fmt.Errorf("no private key found in %s or %s: specify its file with --key-file", r.file, siblingKey)
		}
		r.key = siblingKey
	}
	return nil
}

// ca returns the file with the CA beside the certificate, or "" if there is none.
func (r *certRenewal) ca() string {
	if r.key == r.file {
		return r.file
	}
	path := filepath.Join(filepath.Dir(r.file), "ca.pem")
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return path
}

// connect connects to a cluster with the certificate, unless flags name another one.
func (r *certRenewal) connect(do func(context.Context, *session.Session, *clientv3.Client) error) error {
	s, err := session.New(r.c)
	if err != nil {
		return err
	}
	if r.c.String("cert") == "" { // not the context's: its cluster may be another one
		secure := &s.TLS
		s.UseCertificate(r.file, r.key)
		if secure.Cacert == "" {
			secure.Cacert = r.ca()
		}
	}
	if saved, _ := session.SelectedContext(r.c); saved.Cert == s.TLS.Cert { // New has read it
		if e := (&login.ExpiryError{Context: saved, Cert: saved.Leaf()}); e.Cert != nil && e.Expired() {
			session.WarnNotRefreshed(r.c, e)
		}
	}

	r.cacert = r.ownCACert(s)
	return s.WithClient(do)
}

// replace writes all of the files or none, and preserves their owners and modes.
func (r *certRenewal) replace(cert *x509.Certificate, renewed signResult, keyPEM []byte) error {
	if contexts.IsStored(r.file) { // another command may be renewing the certificate of the old key
		lock, err := login.LockFiles(r.c.Context, r.file)
		if err != nil {
			return err
		}
		defer lock.Unlock() //nolint:errcheck // at the latest, the exit releases it
	}
	if err := contexts.SetHookPending(r.file, cert); err != nil {
		return fmt.Errorf("cannot replace %s: %w", r.file, err)
	}

	files := []durable.File{{Path: r.key, Data: keyPEM}, {Path: r.file, Data: renewed.certPEM}}
	if r.key == r.file {
		files = []durable.File{{Path: r.file, Data: slices.Concat(renewed.certPEM, keyPEM, renewed.caPEM)}}
	} else if ca := r.ca(); ca != "" {
		files = append(files, durable.File{Path: ca, Data: renewed.caPEM})
	}
	return r.replaceFiles(files)
}

// encrypt encrypts a new key with the passphrase of the old one, if it has one.
func (r *certRenewal) encrypt(keyPEM []byte) ([]byte, error) {
	old, err := os.ReadFile(r.key)
	if err != nil || !certificate.KeyLocked(old) {
		return keyPEM, err
	}
	return session.Passphrases(r.c).Lock(keyPEM)
}

// hookTimeout bounds the command of --then with --daemon, where it would delay all later renewals.
const hookTimeout = 5 * time.Minute

// runPendingHook calls runHook if cert is from a renewal, by any command, and no hook has succeeded since.
func (r *certRenewal) runPendingHook(cert *x509.Certificate) error {
	if r.c.String("then") == "" || !contexts.HookPending(r.file, cert) {
		return nil
	}
	if err := r.runHook(); err != nil {
		return err
	}
	return contexts.ClearHookPending(r.file, cert)
}

// runHook runs the command of --then. It terminates the command if this process is interrupted.
func (r *certRenewal) runHook() error {
	ctx, cancel := session.Interruptible(r.c)
	defer cancel()
	if r.c.Bool("daemon") {
		ctx, cancel = context.WithTimeoutCause(ctx, hookTimeout, fmt.Errorf("terminated after %v", hookTimeout))
		defer cancel()
	}
	if command := r.c.String("then"); command != "" {
		if err := session.RunChild(r.c, []string{"/bin/sh", "-c", command}, nil, ctx.Done()); err != nil {
			return fmt.Errorf("--then %q: %w", command, cmp.Or(context.Cause(ctx), err))
		}
	}
	return nil
}
