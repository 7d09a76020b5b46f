package renewal

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/internal/base/override"
	"github.com/conclave-kv/conclave/pki/certificate"
)

const (
	// contextTimeout bounds how long a renewal delays a command.
	contextTimeout = 3 * time.Second
	// warningPeriod bounds how long before its expiry a certificate is reported. A third of its lifetime may be years.
	warningPeriod = 30 * 24 * time.Hour
	// checkedFile is in a context's directory. Its time is when the cluster was last asked whether the CA is the newest.
	checkedFile = "ca-checked"
)

// An ExpiryError means that the certificate of a context has stopped working or soon will, and was not renewed.
type ExpiryError struct {
	Context contexts.Context
	Cert    *x509.Certificate
	Rotated bool  // its CA was replaced, and may be retired at any time
	Cause   error // why the renewal failed; nil if none was attempted
}

// Expired reports whether it is too late for a renewal.
func (e *ExpiryError) Expired() bool { return time.Now().After(e.Cert.NotAfter) }

func (e *ExpiryError) Error() string {
	subject := fmt.Sprintf("the certificate of context %q", e.Context.Name)
	at := e.Cert.NotAfter.UTC().Format(time.RFC3339)
	threat := "expires at " + at
	if e.Rotated {
		threat = "stops working when its replaced CA is retired"
	}

	switch {
	case e.Expired():
		return fmt.Sprintf("%s expired at %s", subject, at)
	case errors.Is(e.Cause, certificate.ErrRevoked):
		return subject + " was not renewed: it was revoked, or its user was deleted"
	case e.Cause != nil:
		return fmt.Sprintf("%s %s, and was not renewed: %v", subject, threat, e.Cause)
	}
	return fmt.Sprintf("%s %s, and is not renewed automatically", subject, threat)
}

// A Context renews the certificate that is stored with a context, while commands use it. It is safe for concurrent use.
type Context struct {
	Saved contexts.Context
	// Options has the endpoints. Its credentials are not used.
	Options client.Options

	clientCAs atomic.Pointer[[][]byte]
}

// ObserveClientCAs is a client.Options.OnClientCAs. Each handshake tells whether the CA was rotated, so that no
// command needs a request for that.
func (c *Context) ObserveClientCAs(subjects [][]byte) { c.clientCAs.Store(&subjects) }

// A Rotation says whether a handshake has shown a newer CA than that of a certificate.
type Rotation int

const (
	// NotRotated also stands for a handshake that tells nothing.
	NotRotated Rotation = iota
	// MaybeRotated means that the newest CA and an older one have the same name, as a company's intermediates may.
	MaybeRotated
	// Rotated means that there is a newer CA.
	Rotated
)

// RotationOf interprets the subjects of the CAs that a member accepts. It lists the newest first.
func RotationOf(cert *x509.Certificate, subjects [][]byte) Rotation {
	isIssuer := func(subject []byte) bool { return bytes.Equal(subject, cert.RawIssuer) }
	_, err := certificate.NameOf(cert) // other CAs are in no order
	switch {
	case err != nil || len(subjects) < 2 || !slices.ContainsFunc(subjects[1:], isIssuer):
		return NotRotated
	case isIssuer(subjects[0]):
		return MaybeRotated
	}
	return Rotated
}

// Rotation returns what the last handshake has told about the context's current certificate.
func (c *Context) Rotation() Rotation {
	subjects := c.clientCAs.Load()
	if subjects == nil {
		return NotRotated
	}
	cert := c.Saved.Leaf()
	if cert == nil {
		return NotRotated
	}

	rotation := RotationOf(cert, *subjects)
	info, err := os.Stat(c.checkedPath())
	if rotation == MaybeRotated && err == nil && time.Since(info.ModTime()).Abs() < CheckInterval {
		return NotRotated
	}
	return rotation
}

func (c *Context) checkedPath() string { return filepath.Join(filepath.Dir(c.Saved.Cert), checkedFile) }

// Refresh renews the certificate if it is due. Concurrent commands renew it once. Its error is an *ExpiryError.
func (c *Context) Refresh(ctx context.Context) error { return c.refresh(ctx, c.Rotation()) }

// Recheck is Refresh for a command that has run for CheckInterval. It asks the cluster, because an open connection
// shows no rotation.
func (c *Context) Recheck(ctx context.Context) error {
	return c.refresh(ctx, max(c.Rotation(), MaybeRotated))
}

func (c *Context) refresh(ctx context.Context, rotation Rotation) error {
	cert := c.Saved.Leaf()
	if cert == nil {
		return nil
	}

	now := time.Now()
	problem := &ExpiryError{Context: c.Saved, Cert: cert, Rotated: rotation == Rotated}
	report := problem.Rotated || certificate.ExpiresSoon(cert, now)
	if c.isAutomatic(cert) && now.Before(cert.NotAfter) && (Policy{}).Due(cert, now, rotation != NotRotated) {
		c.renew(ctx, problem)
		report = problem.Cause != nil
	}

	if report && (problem.Rotated || cert.NotAfter.Sub(now) <= warningPeriod) {
		return problem
	}
	return nil
}

// isAutomatic reports whether commands may replace a certificate. Files elsewhere may belong to an application.
func (c *Context) isAutomatic(cert *x509.Certificate) bool {
	_, renewalErr := certificate.Renewal(cert)
	_, nameErr := certificate.NameOf(cert)
	return c.Saved.Owns(c.Saved.Cert) && c.Saved.Owns(c.Saved.Key) && renewalErr == nil && nameErr == nil
}

// renew runs the job, and records a failure in problem.
func (c *Context) renew(ctx context.Context, problem *ExpiryError) {
	result, err := c.job(ctx, checkDenied).Run(ctx)
	switch {
	case errors.Is(err, durable.ErrInUse): // the certificate is still valid, so there is no need to wait for the other command
	case err != nil:
		problem.Cause = err
		problem.Rotated = problem.Rotated || result.Rotated
	case problem.Rotated:
		problem.Cause = result.CheckErr
	case len(result.Changed) == 0:
		_ = durable.WriteFile(c.checkedPath(), nil, 0o600) // without it, the next command asks again
	}
}

// RenewNow replaces the certificate and updates the CAs, even if that is not due.
func (c *Context) RenewNow(ctx context.Context) error {
	if saved := c.Saved; !saved.Owns(saved.Cert) || !saved.Owns(saved.Key) || !saved.Owns(saved.CACert) {
		return errors.New("its files are not stored with the context, and may belong to an application")
	}

	job := c.job(ctx, checkDenied)
	job.Policy.Force = true
	job.LockTimeout = LockTimeout
	_, err := job.Run(ctx)
	return err
}

// job returns the renewal of the context's files. Each of its connections first runs check.
func (c *Context) job(ctx context.Context, check func(context.Context, *clientv3.Client, Plan) error) Job {
	paths := Paths{Cert: c.Saved.Cert, Key: c.Saved.Key}
	if c.Saved.Owns(c.Saved.CACert) {
		paths.CACert = c.Saved.CACert
	}

	connect := func(p Plan, call Call) error {
		return c.call(ctx, func(ctx context.Context, cl *clientv3.Client) error {
			if err := check(ctx, cl, p); err != nil {
				return err
			}
			return call(ctx, cl)
		})
	}
	return Job{Paths: paths, Policy: Policy{KeepKey: true}, Passphrases: c.Options.Passphrases, Signer: Cluster{Connect: connect}}
}

// call connects with the files of the context, and with no credential or TLS flag of the command. It accepts
// only members, because their response replaces the context's CAs.
func (c *Context) call(ctx context.Context, call Call) error {
	o := client.Options{
		TLS:         clientv3.SecureConfig{Cert: c.Saved.Cert, Key: c.Saved.Key, Cacert: c.Saved.CACert, ServerName: c.Options.TLS.ServerName},
		Passphrases: c.Options.Passphrases,
		Dialer:      c.Options.Dialer,
	}
	cfg, err := o.Config(c.Options.Endpoints)
	if err != nil {
		return err
	}
	if !client.UsesTLS(cfg) {
		return client.ErrNotMember
	}
	cfg.TLS.VerifyConnection = client.RequireMember
	cfg.TLS.NextProtos = append(cfg.TLS.NextProtos, joinwire.MemberCertificate)

	cl, _, err := o.Open(cfg, o.Dial)
	if err != nil {
		return err
	}
	defer cl.Close() //nolint:errcheck // the response tells the outcome
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(override.RenewTimeout, contextTimeout))
	defer cancel()
	return call(ctx, cl)
}

// checkDenied fails if the cluster would refuse to sign. Each command of a user without the right would otherwise
// leave a denial in the audit log.
func checkDenied(ctx context.Context, cl *clientv3.Client, p Plan) error {
	if signs := p.Request.CSR != nil; !signs {
		return nil
	}
	if err := checkRights(ctx, cl, allowedRequest(ctx, cl, p)); errors.Is(err, ErrDenied) {
		return err
	}
	return nil // after any other error, the cluster decides
}
