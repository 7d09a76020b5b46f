package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
)

// verify checks an endpoint's certificate on a connection of its own.
func (g *gateway) verify(ctx context.Context, address string) error {
	conn, err := g.dialChecked(ctx, address)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // nothing was sent

	conf := g.tls.Clone()
	if conf.ServerName == "" {
		conf.ServerName, _, _ = net.SplitHostPort(address)
	}

	// With TLS 1.2, a member that requires a client certificate fails the handshake. It requests
	// one only after its own certificate was verified.
	requested := false
	conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		requested = true
		return new(tls.Certificate), nil
	}

	switch err := tls.Client(conn, conf).HandshakeContext(ctx); {
	case err == nil, requested:
		return nil
	case errors.As(err, new(*tls.CertificateVerificationError)), errors.As(err, new(tls.RecordHeaderError)):
		return fmt.Errorf("%w: %w", errUnverified, err)
	default: // such as a member that is starting: it gets no clients either, but is retried sooner
		return fmt.Errorf("TLS handshake: %w", err)
	}
}

// dialChecked connects to an address, unless that leads to the gateway itself.
func (g *gateway) dialChecked(ctx context.Context, address string) (net.Conn, error) {
	conn, err := g.dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if to, ok := conn.RemoteAddr().(*net.TCPAddr); ok && leadsTo(to.AddrPort(), g.addr) {
		return nil, errors.Join(errLoop, conn.Close())
	}
	return conn, nil
}

// verifyAll fails if every endpoint is rejected. One that is unreachable is verified before its
// first use.
func (g *gateway) verifyAll(ctx context.Context) error {
	if g.tls == nil {
		return nil
	}

	var verifying sync.WaitGroup
	for _, e := range g.endpoints {
		verifying.Go(func() {
			if out := g.dialEndpoint(ctx, e); out != nil {
				_ = out.Close()
			}
		})
	}
	verifying.Wait()

	if slices.ContainsFunc(g.endpoints, func(e *gatewayEndpoint) bool { return !e.rejected.Load() }) {
		return nil
	}
	if domain := g.tls.ServerName; domain != "" {
		return fmt.Errorf("no endpoint of %s has a certificate that is valid for %[1]s: specify its CA with --trusted-ca-file, or skip verification with --insecure-discovery; if the certificates lack this form of the domain, add it to the members' --server-cert-hosts", domain)
	}
	return errors.New("no endpoint has a certificate that is valid for its host and signed by --trusted-ca-file: check that file, and that the members serve TLS")
}
