package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// PeerServer implements Settings. The other side must prove that it is a member. verifyAccepted
// replaces Go's own verification, since it knows trust domains and says what is wrong. No
// connection passes without it.
func (r *Renewer) PeerServer() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13, // both sides are conclave
		SessionTicketsDisabled: true,             // each connection is verified
		Time:                   r.o.Now,
		ClientAuth:             tls.RequireAnyClientCert,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return r.peerCertificate()
		},
		VerifyConnection: r.verifyAccepted,
	}
}

// PeerClient implements Settings. The other side must prove that it is the member id.
func (r *Renewer) PeerClient(id uint64) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
		Time:                   r.o.Now,
		NextProtos:             r.offeredProtocols(),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return r.peerCertificate()
		},
		// Names of hosts do not identify members. verifyDialled verifies chain,
		// trust domain and member id instead.
		InsecureSkipVerify: true,
		VerifyConnection: func(cs tls.ConnectionState) error {
			return r.verifyDialled(cs, id)
		},
	}
}

// ClientServer implements Settings. Clients must present a user's certificate of the client CA. The
// verified chain is in the connection's state.
func (r *Renewer) ClientServer() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS12,
		NextProtos:             []string{"h2", "http/1.1"},
		SessionTicketsDisabled: true,
		Time:                   r.o.Now,
		ClientAuth:             tls.RequireAndVerifyClientCert,
		GetConfigForClient:     r.clientConfig,
	}
}

var errNotReady = errors.New("the client port is not ready, because the cluster has no certificate authorities yet: wait until the cluster has formed")

// Explain implements Settings.
func (r *Renewer) Explain(err error) error { return certificate.Explain(err, r.trustDomain, r.o.Now()) }

// portConfig is the client port's configuration made from one keyring.
type portConfig struct {
	ring   *keyring
	config *tls.Config
}

// tls12Suites are the cipher suites for TLS 1.2: authenticated encryption with forward secrecy,
// for the ECDSA keys of servers. TLS 1.3 has its own.
var tls12Suites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
}

// clientConfig returns the client port's configuration with the current certificates. It returns
// the same pointer until they change.
func (r *Renewer) clientConfig(*tls.ClientHelloInfo) (*tls.Config, error) {
	ring := r.current()
	if ring.roots == nil || ring.server == nil {
		return nil, errNotReady
	}
	if p := r.port.Load(); p != nil && p.ring == ring {
		return p.config, nil
	}

	pool := x509.NewCertPool()
	for _, ca := range clientCAs(ring.known) {
		pool.AddCert(ca)
	}

	config := &tls.Config{
		MinVersion:             tls.VersionTLS12,
		NextProtos:             []string{"h2", "http/1.1"},
		SessionTicketsDisabled: true,
		Time:                   r.o.Now,
		CipherSuites:           tls12Suites,
		Certificates:           []tls.Certificate{ring.server.tls},
		ClientAuth:             tls.RequireAndVerifyClientCert,
		ClientCAs:              pool,
		VerifyConnection:       r.verifyClient,
	}

	r.port.Store(&portConfig{ring: ring, config: config})
	return config, nil
}

// verifyClient runs after Go has verified the chain to the client CA, and the use for client
// authentication. The certificate must name a user in its URI, and the same user in its common
// name.
func (r *Renewer) verifyClient(cs tls.ConnectionState) error {
	if len(cs.VerifiedChains) == 0 {
		return wording.Refuse(certificate.ErrNoCertificate, "the client presented no valid certificate: pass a client certificate with --cert and --key (conclave cert issue --profile client)")
	}

	leaf := cs.VerifiedChains[0][0]
	n, err := certificate.NameOf(leaf)
	switch {
	case err != nil || n.TrustDomain != r.trustDomain:
		return certificate.ForeignError(leaf, r.trustDomain)
	case n.User == "" || n.User != leaf.Subject.CommonName:
		return wording.Refuse(certificate.ErrWrongHolder, "certificate of %s is not a user certificate: issue one with --profile client", n)
	case len(cs.VerifiedChains[0]) != 2, // a CA below that of the cluster signed it
		!bytes.Equal(leaf.AuthorityKeyId, cs.VerifiedChains[0][1].SubjectKeyId): // the authority key ID is forged
		return certificate.ForeignError(leaf, r.trustDomain)
	}

	if n.Login {
		r.awaitRecord(leaf)
	}
	return r.checkRevoked(leaf)
}
