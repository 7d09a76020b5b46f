package oldclients

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
)

var errIndirect = errors.New("the client's certificate descends from the built-in CA, but no current CA signed it: " +
	"issue a new one with conclave cert issue")

// tls returns the settings of the https URLs. It requires Options.Files.
func (p *Port) tls() *tls.Config {
	c := p.o.Files.ClientServer()
	c.GetConfigForClient = p.configFor
	return c
}

// oldConfig returns a new copy of the old settings, with the current content of their files.
func (p *Port) oldConfig() (*tls.Config, error) {
	return p.o.Files.ClientServer().GetConfigForClient(new(tls.ClientHelloInfo))
}

func (p *Port) builtInConfig() (*tls.Config, error) {
	return p.ca.ClientServer().GetConfigForClient(new(tls.ClientHelloInfo))
}

// configFor extends the old settings, so that their TLS versions and cipher suites stay.
func (p *Port) configFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	c, oldErr := p.oldConfig()
	builtIn, builtInErr := p.builtInConfig()
	builtInOnly := p.o.TrustedCAFile == "" && !p.admitsAnonymous()
	hasNoCertificate := oldErr == nil && c.Certificates[0].Leaf == nil
	switch {
	case p.unrecorded():
		return builtIn, builtInErr
	case builtInErr != nil && (builtInOnly || hasNoCertificate):
		return nil, builtInErr
	case builtInErr != nil:
		return c, oldErr
	case oldErr != nil:
		return builtIn, nil //nolint:nilerr // Warnings reports it, and the other clients do not need the old files
	}

	if !p.presentsOld(c.Certificates[0].Leaf, builtIn.Certificates[0].Leaf, hello.ServerName) {
		c.Certificates = builtIn.Certificates
		if len(c.CipherSuites) > 0 { // they may all be for RSA keys
			c.CipherSuites = append(c.CipherSuites, builtIn.CipherSuites...)
		}
	}

	switch {
	case builtInOnly:
		c.ClientAuth = tls.RequireAndVerifyClientCert
		c.ClientCAs = builtIn.ClientCAs
		c.VerifyConnection = builtIn.VerifyConnection
	case p.o.TrustedCAFile == "":
		p.acceptAnonymous(c, builtIn)
	default:
		p.acceptBothCAs(c, builtIn)
	}
	return c, nil
}

// presentsOld reports whether a client gets the old server certificate. Old clients trust only that one, and the
// others trust both. So the built-in one is used only where the old one does not cover the requested host.
func (p *Port) presentsOld(old, builtIn *x509.Certificate, serverName string) bool {
	switch {
	case p.o.AutoTLS || old == nil || p.o.Now().After(old.NotAfter):
		return false
	case serverName == "":
		// The client has probably dialed an IP address. Behind NAT or a load balancer, it is not that of the socket.
		// Some clients verify a name that they do not send: see warnNoSNI.
		return hasAddress(old)
	}
	return old.VerifyHostname(serverName) == nil || builtIn.VerifyHostname(serverName) != nil
}

func hasAddress(cert *x509.Certificate) bool {
	return slices.ContainsFunc(cert.IPAddresses, func(ip net.IP) bool { return !ip.IsUnspecified() })
}

// acceptBothCAs adds the built-in CAs to settings that require a certificate of the old ones.
func (p *Port) acceptBothCAs(c, builtIn *tls.Config) {
	c.ClientCAs = c.ClientCAs.Clone()
	issuers, _ := p.ca.ClientIssuers()
	for _, ca := range issuers {
		c.ClientCAs.AddCert(ca)
	}

	verifyOld := c.VerifyConnection
	c.VerifyConnection = func(cs tls.ConnectionState) error {
		if !slices.ContainsFunc(slices.Concat(cs.VerifiedChains...), p.hasBuiltInKey) {
			return verifyOld(cs)
		}

		// An old root may also be above the built-in CA. That path must not bypass a revocation.
		for _, chain := range cs.VerifiedChains {
			if len(chain) == 2 && slices.ContainsFunc(issuers, chain[1].Equal) {
				cs.VerifiedChains = [][]*x509.Certificate{chain}
				return builtIn.VerifyConnection(cs)
			}
		}
		return errIndirect
	}
}

// hasBuiltInKey reports whether cert is a built-in client CA, under any name and from any issuer.
func (p *Port) hasBuiltInKey(cert *x509.Certificate) bool {
	key, ok := cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	return ok && p.anyIssuer(func(ca *x509.Certificate) bool { return key.Equal(ca.PublicKey) })
}

// acceptAnonymous adds the built-in CAs to settings that request no certificate. An old client may have a certificate
// that it was never asked for, and now sends it. Package tls would reject that, so it must not verify: see Identify.
func (p *Port) acceptAnonymous(c, builtIn *tls.Config) {
	c.ClientAuth = tls.RequestClientCert
	c.ClientCAs = builtIn.ClientCAs
	c.VerifyConnection = func(cs tls.ConnectionState) error { return p.Identify(&cs) }
}

// Identify completes the state of a connection whose certificate package tls has not verified. A certificate of the
// built-in CA must be valid. Any other is removed, so its client is anonymous.
func (p *Port) Identify(cs *tls.ConnectionState) error {
	if len(cs.PeerCertificates) == 0 || len(cs.VerifiedChains) > 0 {
		return nil
	}
	leaf := cs.PeerCertificates[0]
	if !p.IsBuiltIn(leaf) {
		cs.PeerCertificates = nil
		return nil
	}

	builtIn, err := p.builtInConfig()
	if err != nil {
		return err
	}
	cs.VerifiedChains, err = leaf.Verify(x509.VerifyOptions{
		Roots: builtIn.ClientCAs, CurrentTime: p.o.Now(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	if err != nil {
		return err
	}
	return builtIn.VerifyConnection(*cs)
}
