package acme

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// Options are the flags that begin with --acme-, and --listen-acme.
type Options struct {
	// Directory is the URL of the ACME server's directory.
	Directory string
	// CAFile has the CAs that verify the server. If it is empty, the system's do.
	CAFile string
	// Email is sent to the server, which may write to it about problems. It may be empty.
	Email string
	// EABFile has the key id and the HMAC key of an external account binding, for servers that
	// demand one.
	EABFile string
	// OnFiles, if set, lets New succeed without CAFile and EABFile. Run then reads them until they are usable, and
	// calls OnFiles with each result. Until then it orders nothing.
	OnFiles func(error)
	// Hosts are the names and addresses of the certificate.
	Hosts []string
	// Challenge is how this host proves that it controls these names, HTTP01 or TLSALPN01. It responds to the
	// ACME server at the address Listen.
	Challenge, Listen string
	// Dir stores the account's key, the certificate with its key, and the record of recent orders.
	Dir string
	Now func() time.Time
	Log zerolog.Logger
}

// The files of Options.Dir.
const (
	accountFile     = "account.pem"
	certificateFile = "certificate.pem"
	journalFile     = "orders.json"
)

// Certificate orders and renews the one certificate of a port. Its methods are safe for concurrent
// use.
type Certificate struct {
	o       Options
	key     crypto.Signer                   // of the account
	current atomic.Pointer[tls.Certificate] // nil: none yet
	wait    func(ctx context.Context, d time.Duration) bool

	// Owned by Run.
	client      *client // nil until the files of the options are read
	journal     *journal
	omitted     []string // hosts that the server did not certify in current
	unreachable int      // consecutive attempts that did not reach the server
}

// New returns a Certificate with what an earlier process left in Dir. It refuses options that cannot
// work, and does not connect to the server.
func New(o Options) (*Certificate, error) {
	if err := durable.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, err
	}

	o.Hosts = canonical(o.Hosts)
	c := &Certificate{o: o, wait: wait.For, journal: openJournal(o)}
	var err error
	if c.key, err = accountKey(filepath.Join(o.Dir, accountFile)); err != nil {
		return nil, err
	}
	if o.OnFiles == nil {
		if c.client, err = newClient(o, c.key); err != nil {
			return nil, err
		}
	}

	text, err := durable.ReadChecked(filepath.Join(o.Dir, certificateFile))
	if err != nil {
		return c, ignoreMissing(err)
	}
	cert, omitted, err := c.read(text)
	if err != nil {
		o.Log.Warn().Err(err).Str("file", filepath.Join(o.Dir, certificateFile)).Msg("the stored certificate is unusable; ordering a new one")
		return c, nil
	}

	c.current.Store(cert)
	c.omitted = omitted
	return c, nil
}

// Certificate implements filetls.Source: it returns the current certificate.
func (c *Certificate) Certificate() (*tls.Certificate, error) {
	if cert := c.current.Load(); cert != nil {
		return cert, nil
	}
	return nil, fmt.Errorf("no certificate yet: --acme-directory %s has not issued one", c.o.Directory)
}

// maxSleep bounds the time between two checks of the clock, which may jump.
const maxSleep = time.Hour

// Run orders the certificate if there is none, and renews it when it is due, until ctx ends.
func (c *Certificate) Run(ctx context.Context) {
	if !c.awaitClient(ctx) {
		return
	}

	var lastLogged string
	var loggedAt time.Time
	for first := true; ; first = false {
		now := c.o.Now()
		untilRenewal := c.due().Sub(now)
		untilAllowed := c.journal.wait(now)
		pause := max(untilRenewal, untilAllowed)
		if first && untilRenewal <= 0 && untilAllowed > 0 {
			c.logWaiting(errPostponed, untilAllowed)
		}

		if pause <= 0 {
			err := c.renew(ctx)
			if ctx.Err() != nil {
				return
			}
			now = c.o.Now()
			pause = c.journal.wait(now)
			// An unchanged error is logged once an hour.
			if err != nil && (err.Error() != lastLogged || now.Sub(loggedAt) >= time.Hour) {
				lastLogged = err.Error()
				loggedAt = now
				c.logWaiting(err, pause)
			}
		}

		if !c.wait(ctx, min(pause, maxSleep)) {
			return
		}
	}
}

var errPostponed = errors.New("an order failed or was interrupted before this start, and the next one waits to stay within the server's rate limits")

// due returns when to order the next certificate: when a third of this one's life is left, or at once
// if there is none for these hosts.
func (c *Certificate) due() time.Time {
	cert := c.current.Load()
	if cert == nil || firstMissingHost(cert.Leaf, without(c.o.Hosts, c.omitted)) != "" {
		return time.Time{}
	}
	return certificate.RenewAt(cert.Leaf)
}

func (c *Certificate) logWaiting(err error, pause time.Duration) {
	msg := "waiting for a certificate; clients cannot connect until it is issued"
	details := map[string]any{}
	if cert := c.current.Load(); cert != nil {
		msg = "waiting for a new certificate; serving the previous one"
		details["certificate-ends"] = cert.Leaf.NotAfter
	}
	c.o.Log.Warn().Err(err).Str("acme-directory", c.o.Directory).Fields(details).Stringer("next-try-in", pause.Round(time.Second)).Msg(msg)
}

const orderTimeout = 5 * time.Minute

// renew makes one attempt to get a certificate, and schedules the next one if it fails.
func (c *Certificate) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()

	j := c.journal
	failures := c.journal.Failures
	t := &transport{next: c.client.http, now: c.o.Now}
	server, err := c.client.login(ctx, c.o, t)
	if err != nil && !countsAgainstLimits(err) && !t.blocked { // an unreachable server does not count the attempt
		j.NotBefore = c.o.Now().Add(backoff(minBackoff, c.unreachable))
		j.Written = c.o.Now()
		c.unreachable++
		return err
	}
	c.unreachable = 0

	// Until it succeeds, the attempt counts as refused: the process may not live to see the result.
	j.Failures = failures + 1
	j.NotBefore = c.o.Now().Add(backoff(rejectedBackoff, failures))
	if err == nil {
		err = j.save(c.o.Now())
	}
	var obtained *issued
	if err == nil {
		obtained, err = c.obtain(ctx, server)
	}

	now := c.o.Now()
	switch {
	case err == nil:
		c.use(obtained)
	case countsAgainstLimits(err) || ctx.Err() != nil:
		j.NotBefore = now.Add(backoff(rejectedBackoff, failures))
	default:
		j.NotBefore = now.Add(backoff(minBackoff, failures))
	}
	if err != nil && t.retryAfter > 0 {
		j.RetryAfter = now.Add(jitter(t.retryAfter))
	}

	if err := j.save(now); err != nil {
		c.o.Log.Warn().Err(err).Msg("cannot record the result of an ACME order")
	}
	return err
}

// use serves and stores a new certificate.
func (c *Certificate) use(obtained *issued) {
	c.current.Store(obtained.cert)
	c.omitted = obtained.omitted
	leaf := obtained.cert.Leaf
	c.o.Log.Info().Strs("hosts", without(c.o.Hosts, obtained.omitted)).Str("issuer", leaf.Issuer.CommonName).Time("until", leaf.NotAfter).Msg("obtained a certificate for the client port")

	j := c.journal
	j.Failures = 0
	j.NotBefore = time.Time{}
	j.Issued = 0
	if err := durable.WriteChecked(filepath.Join(c.o.Dir, certificateFile), obtained.text, 0o600); err != nil {
		c.o.Log.Warn().Err(err).Msg("cannot store the new certificate; it is in use, and the next start downloads it again")
		j.Issued = 1
		return
	}
	j.Order = nil
}

// origin is the first line of the stored certificate. A certificate from another server is not used.
func (c *Certificate) origin() string { return "From " + c.o.Directory + "\n" }

// omittedLine begins the optional second line, which lists the addresses that the server did not
// certify. They are ordered again at the next renewal, not at each start.
const omittedLine = "Omitted "

// read parses a stored certificate with its chain and key.
func (c *Certificate) read(text []byte) (_ *tls.Certificate, omitted []string, _ error) {
	body, ok := strings.CutPrefix(string(text), c.origin())
	if !ok {
		return nil, nil, errors.New("it was issued by another --acme-directory")
	}
	line, _, _ := strings.Cut(body, "\n")
	if list, ok := strings.CutPrefix(line, omittedLine); ok {
		omitted = strings.Fields(list)
	}
	cert, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil, nil, err
	}
	return &cert, omitted, nil
}

// checkIssued rejects a new certificate that lacks a host or is already due for renewal. It would be
// replaced at once, again and again.
func (c *Certificate) checkIssued(cert *x509.Certificate, hosts []string) error {
	now := c.o.Now()
	if missing := firstMissingHost(cert, hosts); missing != "" {
		return fmt.Errorf("it is not valid for %s", missing)
	}
	if !now.Before(certificate.RenewAt(cert)) {
		return fmt.Errorf("it expires at %s, and the current time is %s: the clock of this host or of the server is off",
			cert.NotAfter.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	return nil
}

// CheckDirectory returns an error if s cannot be the URL of an ACME server's directory.
func CheckDirectory(s string) error {
	u, err := url.Parse(s)
	if err != nil || u.Scheme != "https" || u.Host == "" {
		return fmt.Errorf("--acme-directory %q: specify the https URL of the server's directory, such as https://ca.example.com/acme/acme/directory", s)
	}
	return nil
}
