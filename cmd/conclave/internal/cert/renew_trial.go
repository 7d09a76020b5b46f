package cert

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/client"
	"github.com/conclave-kv/conclave/pki"
)

// checkEarly reports whether a certificate that is not due must be renewed, because its CA is old. If not, it warns
// if the renewal would fail: a timer would otherwise succeed for months, and fail when it matters. text is the
// content of the certificate's file. passed says that there was no warning.
func (r *certRenewal) checkEarly(cert *x509.Certificate, text []byte) (oldCA, passed bool) {
	oldCA, err := r.dryRun(cert, text)
	switch {
	case errors.Is(err, client.ErrRenewalDenied): // not Warn: the remedy needs other credentials
		session.PrintMessage(r.c.App.ErrWriter, "Warning: ", "the renewal will be denied: "+err.Error())
	case err != nil:
		session.Warn(r.c, "cannot confirm that the renewal will succeed, or that the CA is current: "+err.Error())
	case oldCA:
		session.PrintMessage(r.c.App.ErrWriter, "Note: ", term.Escapef("%s is due for renewal, because its CA was rotated", r.file))
		return true, true
	}
	return false, err == nil
}

// dryRun makes the checks of a renewal, and issues nothing.
func (r *certRenewal) dryRun(cert *x509.Certificate, text []byte) (oldCA bool, err error) {
	job, err := r.newJob(cert, text)
	if err != nil {
		return false, err
	}
	if _, err := job.signer(); err != nil {
		return false, err
	}

	switch dataDir := r.c.String("data-dir"); {
	case r.c.String("ca-dir") != "": // a standalone CA is not rotated
		return false, nil
	case dataDir != "":
		knowsCA := pki.CheckRenewable(dataDir, cert) == nil // otherwise the directory may be older than the certificate
		oldCA = knowsCA && cert.CheckSignatureFrom(job.offlineCA.Certificate()) != nil
		return oldCA, job.renewalError(r.confirm(job, dataDir, cert))
	case r.wouldPrompt():
		return false, errors.New("it requires a password: set CONCLAVE_PASSWORD")
	}

	err = r.connect(func(ctx context.Context, _ *session.Session, cl *clientv3.Client) error {
		var checkErr error
		oldCA, checkErr = client.FromOldCA(ctx, cl, cert)
		if oldCA {
			return nil // a denial is now an error of the renewal, and not a warning
		}
		return cmp.Or(client.CheckMayRenew(ctx, cl, job.request), job.renewalError(checkErr))
	})
	return oldCA, err
}

// wouldPrompt reports whether connecting asks for a password.
func (r *certRenewal) wouldPrompt() bool {
	saved, _ := session.SelectedContext(r.c) // connect reports an error
	user := cmp.Or(cmdline.Global(r.c, "user"), saved.User)
	return user != "" && !strings.Contains(user, ":") && !session.AnySet(r.c, "password", "auth-jwt-token")
}
