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
	"github.com/conclave-kv/conclave/internal/client"
)

// warnIfDenied warns if the renewal of a certificate that is not due would fail. Otherwise a timer would
// succeed for months, and fail when it matters. text is the content of the certificate's file.
func (r *certRenewal) warnIfDenied(cert *x509.Certificate, text []byte) {
	switch err := r.trial(cert, text); {
	case errors.Is(err, client.ErrRenewalDenied): // not Warn: the remedy needs other credentials
		session.PrintMessage(r.c.App.ErrWriter, "Warning: ", "the renewal will be denied: "+err.Error())
	case err != nil:
		session.Warn(r.c, "cannot confirm that the renewal will succeed: "+err.Error())
	}
}

// trial makes the checks of a renewal, and issues nothing.
func (r *certRenewal) trial(cert *x509.Certificate, text []byte) error {
	job, err := r.newJob(cert, text)
	if err != nil {
		return err
	}
	if _, err := job.signer(); err != nil {
		return err
	}
	switch dataDir := r.c.String("data-dir"); {
	case r.c.String("ca-dir") != "":
		return nil
	case dataDir != "":
		return job.renewalError(r.confirm(job, dataDir))
	case r.wouldPrompt():
		return errors.New("it requires a password: set CONCLAVE_PASSWORD")
	}
	return r.connect(func(ctx context.Context, _ *session.Session, cl *clientv3.Client) error {
		if err := client.CheckMayRenew(ctx, cl, job.request); err != nil {
			return err
		}
		return job.renewalError(client.CheckRenewable(ctx, cl, cert))
	})
}

// wouldPrompt reports whether connecting asks for a password.
func (r *certRenewal) wouldPrompt() bool {
	saved, _ := session.SelectedContext(r.c) // connect reports an error
	user := cmp.Or(cmdline.Global(r.c, "user"), saved.User)
	return user != "" && !strings.Contains(user, ":") && !session.Given(r.c, "password", "auth-jwt-token")
}
