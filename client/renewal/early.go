package renewal

import (
	"context"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/durable"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

const (
	// earlyInterval is the shortest pause between two attempts to renew early, whatever their outcome.
	earlyInterval = 24 * time.Hour
	// attemptFile is in a context's directory. Its time is that of the last attempt to renew early.
	attemptFile = "renewal-tried"
)

var errCounted = errors.New("the new certificate would count toward the max of a right to issue")

// DueEarly reports whether a context should renew a certificate before it is due: a tenth of its lifetime has
// passed, and the new one would get the full lifetime.
func DueEarly(h *Holding, now time.Time) bool {
	request, err := certificate.Renewal(h.Leaf)
	if err != nil || request.Profile != certificate.ProfileClient || !inEarlyPeriod(h.Leaf, now) {
		return false
	}

	var candidates []*x509.Certificate
	for _, f := range h.files() {
		candidates = append(candidates, certificatesOf(split(f.Content))...)
	}
	cas := above([]*x509.Certificate{h.Leaf}, candidates)
	shortens := func(ca *x509.Certificate) bool { return ca.NotAfter.Before(now.Add(request.Lifetime)) }
	return len(cas) > 0 && !slices.ContainsFunc(cas, shortens)
}

// inEarlyPeriod reports whether a tenth of the lifetime has passed, and the certificate is not yet due.
func inEarlyPeriod(cert *x509.Certificate, now time.Time) bool {
	lifetime := actualLifetime(cert)
	age := lifetime - cert.NotAfter.Sub(now)
	return age >= lifetime/10 && !Policy{}.Due(cert, now, false)
}

// RenewEarly renews the certificate if it is DueEarly, because the next command may be months away. Call it after a
// command has succeeded. It reports nothing: Refresh tries again when the certificate is due, and warns then.
func (c *Context) RenewEarly(ctx context.Context) {
	if !c.wantsEarlyRenewal() {
		return
	}

	unlock, err := Lock(ctx, c.Saved.Cert, 0)
	if err != nil {
		return
	}
	defer unlock()
	if !c.claimAttempt() {
		return
	}

	job := c.job(ctx, checkEarly)
	h, _, err := job.readAfterCrash()
	if err == nil && DueEarly(h, time.Now()) {
		_ = job.renew(ctx, h, new(Result))
	}
}

// wantsEarlyRenewal runs after every command, so it neither writes nor connects.
func (c *Context) wantsEarlyRenewal() bool {
	if connected := c.clientCAs.Load() != nil; !connected { // an offline command must not wait for the cluster
		return false
	}

	cert := c.Saved.Leaf()
	if cert == nil || !inEarlyPeriod(cert, time.Now()) || c.attemptedRecently() {
		return false
	}
	return c.isAutomatic(cert) && c.Rotation() == NotRotated // Refresh follows a rotation
}

// claimAttempt records an attempt before it starts, so that failures delay only one command a day. It returns false
// if a concurrent command was first, or the directory is read-only.
func (c *Context) claimAttempt() bool {
	return !c.attemptedRecently() && durable.WriteFile(c.attemptPath(), nil, 0o600) == nil
}

func (c *Context) attemptedRecently() bool {
	info, err := os.Stat(c.attemptPath())
	return err == nil && time.Since(info.ModTime()).Abs() < earlyInterval
}

func (c *Context) attemptPath() string { return filepath.Join(filepath.Dir(c.Saved.Cert), attemptFile) }

// checkEarly fails unless the user is known to have the right to renew, and no right's max would count the new
// certificate. Replaced certificates count until they expire, so early renewals would use up to ten of that quota.
func checkEarly(ctx context.Context, cl *clientv3.Client, p Plan) error {
	if err := checkRights(ctx, cl, allowedRequest(ctx, cl, p)); err != nil {
		return err
	}

	// This also applies while authentication is disabled, because the certificate counts once it is enabled.
	grants, err := client.GrantsOf(ctx, cl, p.Request.CN)
	if err != nil && !errors.Is(err, rpctypes.ErrUserNotFound) {
		return err
	}

	counted := &pb.IssueRequest{Profile: string(p.Request.Profile), Cn: p.Request.CN} // the count ignores hosts
	if slices.ContainsFunc(grants.Rights, func(right string) bool { return auth.Covers(right, counted) }) {
		return errCounted
	}
	return nil
}
