package acme

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	rfc8555 "golang.org/x/crypto/acme"

	"github.com/conclave-kv/conclave/pki/certificate"
)

// errUnusable means that the server has issued a certificate which this member rejects.
var errUnusable = errors.New("the issued certificate cannot be used")

// issued is a usable certificate of an order.
type issued struct {
	cert    *tls.Certificate
	text    []byte   // as it is stored
	omitted []string // the hosts of Options.Hosts that were not ordered
}

// obtain returns the certificate of the journal's order if that is usable, and otherwise places a
// new order. A download counts against no limit, so an interrupted order is never wasted.
func (c *Certificate) obtain(ctx context.Context, server *rfc8555.Client) (*issued, error) {
	j := c.journal
	if j.Order != nil {
		order, err := server.GetOrder(ctx, j.Order.URL)
		switch {
		case err != nil:
		case order.Status == rfc8555.StatusReady: // the server has not accepted the request yet
			j.IssuedAt = c.o.Now()
			return c.download(ctx, server, order)
		case order.Status == rfc8555.StatusInvalid: // it has issued nothing
			j.Order = nil
			j.Issued--
			return c.order(ctx, server)
		default:
			var result *issued
			if result, err = c.download(ctx, server, order); err == nil {
				return result, nil
			}
		}

		if at := j.reissueAt(); c.o.Now().Before(at) {
			return nil, fmt.Errorf("%w; to stay within the server's rate limits, no other certificate is ordered before %s", err, at.UTC().Format(time.RFC3339))
		}
	}

	return c.order(ctx, server)
}

// order requests a certificate for a new key.
func (c *Certificate) order(ctx context.Context, server *rfc8555.Client) (*issued, error) {
	order, hosts, err := c.authorize(ctx, server)
	if err != nil {
		return nil, err
	}
	if order, err = server.WaitOrder(ctx, order.URI); err != nil {
		return nil, err
	}

	key, err := certificate.NewKey()
	if err != nil {
		return nil, err
	}
	keyPEM, err := certificate.EncodeKey(key)
	if err != nil {
		return nil, err
	}

	j := c.journal
	j.Order = &finalizedOrder{URL: order.URI, Hosts: hosts, Key: string(keyPEM)}
	j.Issued++
	j.IssuedAt = c.o.Now()
	return c.download(ctx, server, order)
}

// authorize places an order and answers its challenges. If the server does not certify an
// address, it tries the next variant. It returns the hosts of the order.
func (c *Certificate) authorize(ctx context.Context, server *rfc8555.Client) (*rfc8555.Order, []string, error) {
	dir, err := server.Discover(ctx)
	if err != nil {
		return nil, nil, err
	}

	var failed []string // addresses that the server could not validate
	for _, v := range variants(c.o.Hosts, c.required(), dir) {
		if len(without(v.hosts, failed)) < len(v.hosts) {
			continue
		}

		previousErr := err
		var order *rfc8555.Order
		if order, err = server.AuthorizeOrder(ctx, v.identifiers(), v.options()...); rejectsVariant(err) {
			continue
		}
		if err == nil {
			err = solveChallenges(ctx, server, order, c.o)
		}
		if invalid, ok := errors.AsType[validationError](err); ok && isAddress(invalid.host) {
			failed = append(failed, invalid.host)
			continue
		}

		if omitted := without(c.o.Hosts, v.hosts); err == nil && len(omitted) > 0 {
			c.o.Log.Warn().Err(previousErr).Strs("hosts", omitted).
				Msg("the ACME server does not certify these addresses, so the certificate omits them; clients must connect by name")
		}
		return order, v.hosts, err
	}
	return nil, nil, err
}

// required returns the hosts that a new certificate must not omit: those of the current one, which
// clients may rely on. In the last tenth of its lifetime, fewer hosts are better than none.
func (c *Certificate) required() []string {
	cert := c.current.Load()
	if cert == nil || cert.Leaf.NotAfter.Sub(c.o.Now()) < cert.Leaf.NotAfter.Sub(cert.Leaf.NotBefore)/10 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.o.Hosts), func(h string) bool { return cert.Leaf.VerifyHostname(h) != nil })
}

// download completes the journal's order, and checks its certificate.
func (c *Certificate) download(ctx context.Context, server *rfc8555.Client, order *rfc8555.Order) (*issued, error) {
	chain, err := c.fetch(ctx, server, order)
	if err != nil {
		return nil, err
	}

	ordered := c.journal.Order
	result := &issued{omitted: without(c.o.Hosts, ordered.Hosts), text: []byte(c.origin())}
	if len(result.omitted) > 0 {
		result.text = fmt.Appendf(result.text, "%s%s\n", omittedLine, strings.Join(result.omitted, " "))
	}
	for _, der := range chain {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errUnusable, err)
		}
		result.text = append(result.text, certificate.EncodeCertificates(cert)...)
	}
	result.text = append(result.text, ordered.Key...)

	if result.cert, _, err = c.read(result.text); err == nil {
		err = c.checkIssued(result.cert.Leaf, ordered.Hosts)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnusable, err)
	}
	return result, nil
}

// fetch returns the chain of the journal's order, and finalizes the order first if it is ready.
func (c *Certificate) fetch(ctx context.Context, server *rfc8555.Client, order *rfc8555.Order) ([][]byte, error) {
	if order.Status != rfc8555.StatusReady {
		order, err := server.WaitOrder(ctx, order.URI)
		if err != nil {
			return nil, err
		}
		return server.FetchCert(ctx, order.CertURL, true)
	}

	request, err := c.journal.Order.request()
	if err != nil {
		c.journal.Order = nil // the journal was damaged
		return nil, err
	}
	if err := c.journal.save(c.o.Now()); err != nil {
		return nil, err
	}
	chain, _, err := server.CreateCertFromOrder(ctx, order, request, true)
	return chain, err
}

// request returns the request for a certificate of exactly the order's hosts.
func (o *finalizedOrder) request() ([]byte, error) {
	key, err := certificate.ParseKey([]byte(o.Key))
	if err != nil {
		return nil, err
	}
	template := &x509.CertificateRequest{}
	template.DNSNames, template.IPAddresses = certificate.SplitHosts(o.Hosts)
	return x509.CreateCertificateRequest(rand.Reader, template, key)
}

// countsAgainstLimits reports whether the server may have counted a failed attempt against its limits.
func countsAgainstLimits(err error) bool {
	problem, answered := errors.AsType[*rfc8555.Error](err)
	_, unproven := errors.AsType[validationError](err)
	_, orderFailed := errors.AsType[*rfc8555.OrderError](err)
	clientError := answered && problem.StatusCode < 500
	return clientError || unproven || orderFailed || errors.Is(err, errUnusable)
}
