package listener

import (
	"cmp"
	"crypto/tls"
	"net"
	"slices"
	"sync/atomic"
)

const (
	protoH2    = "h2"
	protoHTTP1 = "http/1.1"
)

// ExtraProtocol is a protocol on the client port other than gRPC and HTTP, with its own TLS settings.
// While they are open, its connections count against MaxHandshakes.
type ExtraProtocol struct {
	// Protocol is the name that clients request in the handshake (ALPN).
	Protocol string
	TLS      func() (*tls.Config, error)
	// Serve serves a connection and closes it. It must return when another goroutine closes it.
	Serve func(net.Conn)
}

// tlsConfig adapts base to the socket: its client authentication, its protocols, and at least TLS
// 1.2. The result records each ClientHello, and delays the handshake until the member is ready.
func (a *acceptor) tlsConfig(base *tls.Config) *tls.Config {
	adapt := func(c *tls.Config) *tls.Config {
		c = c.Clone()
		c.NextProtos = []string{debugProtocol, protoH2, protoHTTP1}
		c.MinVersion = max(c.MinVersion, tls.VersionTLS12)
		switch a.socket.role {
		case roleGRPCOnly:
			c.NextProtos = []string{debugProtocol, protoH2}
		case RoleDiscovery:
			c.ClientAuth = tls.NoClientCert
			c.ClientCAs = nil
			c.VerifyConnection = nil
			c.VerifyPeerCertificate = nil
		}
		optionalByConfig := a.mux.opts.CertificateOptional && a.socket.role != RoleMetrics
		if a.socket.role == RoleConsole || optionalByConfig {
			makeClientCertOptional(c)
		}
		return c
	}

	cfg := adapt(base)
	var cache atomic.Pointer[[2]*tls.Config] // the callback's last result, and its adapted copy
	baseCallback := base.GetConfigForClient
	choose := func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if c, ok := hello.Conn.(*conn); ok {
			c.protocols = hello.SupportedProtos
			c.serverName = hello.ServerName
			c.debug = slices.Contains(c.protocols, debugProtocol)
			if err := a.awaitReady(c); err != nil {
				return nil, err
			}
			if a.extra != nil && slices.Contains(c.protocols, a.extra.Protocol) {
				return a.extra.TLS()
			}
		}

		if baseCallback == nil {
			return nil, nil
		}
		current, err := baseCallback(hello)
		if err != nil || current == nil {
			return nil, err
		}
		// Certificates change rarely, so do not clone the settings for each handshake.
		if p := cache.Load(); p != nil && p[0] == current {
			return p[1], nil
		}
		adapted := adapt(current)
		cache.Store(&[2]*tls.Config{current, adapted})
		return adapted, nil
	}

	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		chosen, err := choose(hello)
		if c, ok := hello.Conn.(*conn); ok {
			c.settings = cmp.Or(chosen, cfg)
		}
		return chosen, err
	}
	return cfg
}

// makeClientCertOptional accepts clients without a certificate. One that is presented must be valid.
func makeClientCertOptional(c *tls.Config) {
	if c.ClientAuth == tls.RequireAndVerifyClientCert {
		c.ClientAuth = tls.VerifyClientCertIfGiven
	}
	if verify := c.VerifyConnection; verify != nil {
		c.VerifyConnection = func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 {
				return nil
			}
			return verify(state)
		}
	}
}
