package login

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/internal/base/override"
	"github.com/conclave-kv/conclave/internal/client"
	"github.com/conclave-kv/conclave/internal/client/contexts"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

const (
	// renewTimeout bounds how long a renewal delays a command.
	renewTimeout = 3 * time.Second
	// warningPeriod bounds how long before its expiry a certificate is reported. A third of its lifetime may be years.
	warningPeriod = 30 * 24 * time.Hour
)

// An ExpiryError means that the certificate of a context has expired or soon will, and was not renewed.
type ExpiryError struct {
	Context contexts.Context
	Cert    *x509.Certificate
	Cause   error // why the renewal failed; nil if none was attempted
}

// Expired reports whether it is too late for a renewal.
func (e *ExpiryError) Expired() bool { return time.Now().After(e.Cert.NotAfter) }

func (e *ExpiryError) Error() string {
	name := e.Context.Name
	at := e.Cert.NotAfter.UTC().Format(time.RFC3339)
	switch {
	case e.Expired():
		return fmt.Sprintf("the certificate of context %q expired at %s", name, at)
	case errors.Is(e.Cause, certificate.ErrRevoked):
		return fmt.Sprintf("the certificate of context %q was not renewed: it was revoked, or its user was deleted", name)
	case e.Cause != nil:
		return fmt.Sprintf("the certificate of context %q expires at %s, and was not renewed: %v", name, at, e.Cause)
	}
	return fmt.Sprintf("the certificate of context %q expires at %s, and is not renewed automatically", name, at)
}

// renewIfDue is Refresh for a context without a token command. Its error is an *ExpiryError.
func (c Cluster) renewIfDue(ctx context.Context, saved contexts.Context) error {
	cert := saved.Leaf()
	if cert == nil {
		return nil
	}
	request, renewalErr := certificate.Renewal(cert)
	_, nameErr := certificate.NameOf(cert)
	ownsFiles := saved.Owns(saved.Cert) && saved.Owns(saved.Key)
	automatic := ownsFiles && renewalErr == nil && nameErr == nil

	remaining := time.Until(cert.NotAfter)
	expiring := &ExpiryError{Context: saved, Cert: cert}
	report := certificate.ExpiresSoon(cert, time.Now())
	// Renewal is due in the last third of the lifetime.
	if automatic && 0 < remaining && remaining <= request.Lifetime/3 {
		expiring.Cause = c.renew(ctx, saved, cert, request)
		report = expiring.Cause != nil
	}
	if report && remaining <= warningPeriod {
		return expiring
	}
	return nil
}

// renew replaces old, unless another command does so. It keeps the key, because two files cannot be replaced
// atomically: a concurrent command, or the one after a crash, would find a key that does not match.
func (c Cluster) renew(ctx context.Context, saved contexts.Context, old *x509.Certificate, r certificate.Request) error {
	lock, err := durable.Lock(filepath.Dir(saved.Cert))
	if errors.Is(err, durable.ErrInUse) {
		return nil // old is still valid, so there is no need to wait
	} else if err != nil {
		return err
	}
	defer lock.Unlock() //nolint:errcheck // at the latest, the exit releases it
	return c.renewLocked(ctx, saved, old, r)
}

// RenewNow replaces the certificate old of a context and updates its CAs, even if that is not due.
func (c Cluster) RenewNow(ctx context.Context, saved contexts.Context, old *x509.Certificate) error {
	if saved.IDTokenCommand != "" {
		return c.Refresh(ctx, saved, true)
	}
	request, err := certificate.Renewal(old)
	if err != nil {
		return err
	}
	if !saved.Owns(saved.Cert) || !saved.Owns(saved.Key) || !saved.Owns(saved.CACert) {
		return errors.New("its files are not stored with the context, and may belong to an application")
	}

	lock, err := LockFiles(ctx, saved.Cert)
	if err != nil {
		return err
	}
	defer lock.Unlock() //nolint:errcheck // at the latest, the exit releases it
	return c.renewLocked(ctx, saved, old, request)
}

// renewLocked is renew for a caller that has locked the files.
func (c Cluster) renewLocked(ctx context.Context, saved contexts.Context, old *x509.Certificate, r certificate.Request) error {
	if !old.Equal(saved.Leaf()) {
		return nil
	}

	issued, err := c.reissue(ctx, saved, old, r)
	if err != nil || !old.Equal(saved.Leaf()) { // --save-context --force takes no lock
		return err
	}

	cert, err := certificate.FirstCertificate(issued.GetCertificatePem())
	if err != nil {
		return err
	}
	if err := contexts.SetHookPending(saved.Cert, cert); err != nil {
		return err
	}

	var files []durable.File
	if saved.Owns(saved.CACert) { // first, because only another renewal would update it
		files = append(files, durable.File{Path: saved.CACert, Data: issued.GetCaPem()})
	}
	return durable.ReplaceFiles(append(files, durable.File{Path: saved.Cert, Data: issued.GetCertificatePem()})...)
}

// reissue requests a new certificate for the key of a context.
func (c Cluster) reissue(ctx context.Context, saved contexts.Context, old *x509.Certificate, r certificate.Request) (*pb.IssueResponse, error) {
	if saved.Cert == saved.Key || saved.Cert == saved.CACert || saved.Key == saved.CACert {
		return nil, errors.New("the certificate, the key and the CA are not in separate files")
	}

	text, err := os.ReadFile(saved.Key)
	if err != nil {
		return nil, err
	}
	key, err := c.Passphrases.ParseKey(text)
	if err != nil {
		return nil, err
	}
	if r.CSR, err = certificate.NewRequest(key); err != nil {
		return nil, err
	}

	cl, err := c.connectAs(saved)
	if err != nil {
		return nil, err
	}
	defer cl.Close() //nolint:errcheck // the response tells the outcome
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(override.RenewTimeout, renewTimeout))
	defer cancel()

	if err := client.CheckMayRenew(ctx, cl, r); errors.Is(err, client.ErrRenewalDenied) {
		return nil, err // after any other error, the cluster decides
	}
	if err := client.CheckRenewable(ctx, cl, old); err != nil {
		return nil, err
	}

	resp, err := pb.NewPKIClient(cl.ActiveConnection()).Issue(ctx, client.IssueRequest(r), client.WaitForReady)
	if err != nil {
		return nil, client.StripStatus(err)
	}
	if cert, err := certificate.FirstCertificate(resp.GetCertificatePem()); err != nil || !certificate.Matches(cert, key) {
		return nil, errOtherKey
	}
	return resp, client.CheckRenewable(ctx, cl, old) // a revocation may have come in between
}

// connectAs connects with the files of a context, and with no credential or TLS flag of the command. It accepts
// only members, because their response replaces the context's CAs.
func (c Cluster) connectAs(saved contexts.Context) (*clientv3.Client, error) {
	o := client.Options{
		TLS:         clientv3.SecureConfig{Cert: saved.Cert, Key: saved.Key, Cacert: saved.CACert, ServerName: c.TLS.ServerName},
		Passphrases: c.Passphrases,
		Dialer:      c.Dialer,
	}
	cfg, err := o.Config(c.Endpoints)
	if err != nil {
		return nil, err
	}
	if !client.UsesTLS(cfg) {
		return nil, errNotMember
	}
	cfg.TLS.VerifyConnection = requireMember
	cfg.TLS.NextProtos = append(cfg.TLS.NextProtos, joinwire.MemberCertificate)
	cl, _, err := o.Open(cfg, o.Dial)
	return cl, err
}
