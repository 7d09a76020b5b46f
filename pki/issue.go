package pki

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// issueAdmission issues an admission certificate from the cluster secret. Its key stays in memory.
func (r *Renewer) issueAdmission() (*credential, error) {
	c, err := r.issueOwn(r.o.Secret.Admission(), certificate.ProfilePeer, r.admissionHosts(), certificate.AdmissionLifetime)
	if err != nil {
		return nil, fmt.Errorf("issue an admission certificate from --cluster-secret-file %s: %w", r.o.SecretFile, err)
	}
	return c, nil
}

func (r *Renewer) issueOwn(a *certificate.Authority, p certificate.Profile, hosts []string, life time.Duration, chain ...*x509.Certificate) (*credential, error) {
	return issueCredential(a, certificate.Request{Profile: p, Member: r.o.Member, Hosts: hosts, Lifetime: life, Now: r.o.Now()}, chain...)
}

// issueCredential generates a key, and issues the requested certificate for it.
func issueCredential(a *certificate.Authority, req certificate.Request, chain ...*x509.Certificate) (*credential, error) {
	key, err := certificate.NewKey()
	if err != nil {
		return nil, err
	}
	if req.CSR, err = certificate.NewRequest(key); err != nil {
		return nil, err
	}
	cert, err := a.Issue(req)
	if err != nil {
		return nil, err
	}
	return newCredential(key, cert, chain...), nil
}

// renewalReason says why this member needs new certificates, "" if it does not.
func (r *Renewer) renewalReason(ring *keyring, revoked bool, now time.Time) string {
	switch {
	case ring.admission || ring.peer == nil || ring.server == nil:
		return "missing"
	case revoked:
		return "revoked"
	case ring.needsOtherCAs(now):
		return "new CA"
	case ring.peer.due(now) || ring.server.due(ring.servingTime(now)):
		return "due"
	case !r.o.ReadOnly && (!ring.peer.hasExactHosts(r.o.PeerHosts) || !ring.server.hasExactHosts(r.o.ServerHosts)):
		return "hosts changed"
	}
	return ""
}

// renew issues this member's peer and server certificates if there is a reason to. Both are on disk
// before either is used.
func (r *Renewer) renew() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	ring := r.ring.Load()
	now := r.o.Now()
	if ring.roots == nil {
		return nil
	}

	revoked := r.ownRevoked(ring)
	reason := r.renewalReason(ring, revoked, now)
	if reason == "" {
		return nil
	}

	if ring.cas == nil {
		if revoked {
			revocationErr := cmp.Or(r.checkRevoked(ring.peer.leaf()), r.checkRevoked(ring.server.leaf()), errPeersRefuse)
			if errors.Is(revocationErr, errEvicted) {
				return revocationErr
			}
			return fmt.Errorf("%w; this member cannot decrypt the CA keys to issue a new certificate: start it with the current --cluster-secret-file", revocationErr)
		}
		return r.cannotRenew(ring, now)
	}

	peer, err := r.issueOwn(ring.cas.peer, certificate.ProfilePeer, r.o.PeerHosts, r.o.Lifetime, peerChain(ring.known)...)
	if err != nil {
		return fmt.Errorf("issue this member's peer certificate: %w", err)
	}
	server, err := r.issueServer(ring, now)
	if err != nil {
		return fmt.Errorf("issue this member's server certificate: %w", err)
	}

	if err := r.saveCertificates(peer, server); err != nil {
		return fmt.Errorf("save this member's certificates: %w", err)
	}
	next := *ring
	next.peer = peer
	next.server = server
	next.admission = false
	r.swap(&next)

	if r.o.ReadOnly {
		r.o.Log.Debug().Str("reason", reason).Msg("issued a temporary certificate to query peers")
		return nil
	}
	r.o.Log.Info().Str("reason", reason).Time("not-after", peer.leaf().NotAfter).Time("renew-at", peer.renewAt).
		Str("trust-domain", r.trustDomain).Msg("issued this member's certificates")
	return nil
}

// issueServer issues the certificate of the client port.
func (r *Renewer) issueServer(ring *keyring, now time.Time) (*credential, error) {
	ca := ring.cas.serving(now)
	server, err := issueCredential(ca, certificate.Request{
		Profile: certificate.ProfileServer, Member: r.o.Member, Hosts: r.o.ServerHosts, Lifetime: r.o.Lifetime, Now: ring.servingTime(now),
	}, ca.Intermediates()...)
	if err != nil {
		return nil, err
	}

	if err := ca.Allows(server.leaf(), certificate.ProfileServer); err != nil { // clients may still accept it
		r.o.Log.Warn().Err(err).Strs("hosts", r.o.ServerHosts).
			Msg("clients may reject the server certificate of this member, because it violates the constraints of a parent CA")
	}
	return server, nil
}

// refreshChain replaces the chain of an unchanged certificate, since the cluster secret may have been
// rotated after it was issued.
func (k *keyring) refreshChain() {
	if k.peer != nil && k.signerOf(k.peer.leaf()) == k.roots {
		k.peer = newCredential(k.peer.key, k.peer.leaf(), peerChain(k.known)...)
	}
}

// needsOtherCAs reports whether other CAs should sign this member's certificates, which must exist.
func (k *keyring) needsOtherCAs(now time.Time) bool {
	oldPeerCA := k.signerOf(k.peer.leaf()) != k.roots
	signer := k.signerOf(k.server.leaf())
	return oldPeerCA || signer == nil || signer.generation != calendarOf(k.known).Serving(now).Generation
}

// saveCertificates writes this member's certificates to its data directory.
func (r *Renewer) saveCertificates(peer, server *credential) error {
	if r.o.ReadOnly {
		return nil
	}
	if err := durable.MkdirAll(filepath.Join(r.o.DataDir, mirrorDir), 0o700); err != nil {
		return err
	}
	if err := peer.save(mirrorPath(r.o.DataDir, mirrorPeer)); err != nil {
		return err
	}
	return server.save(mirrorPath(r.o.DataDir, mirrorServer))
}

// cannotRenew is called if this member cannot decrypt the CA keys. It returns an error once its certificates
// have to be renewed.
func (r *Renewer) cannotRenew(ring *keyring, now time.Time) error {
	fresh := func(c *credential) bool { return c.usable(now) && !c.due(now) }
	if fresh(ring.peer) && fresh(ring.server) {
		return nil // only the hosts changed, and the current certificates still work
	}

	condition := "are missing"
	expiry := ""
	if ring.peer != nil {
		condition = "must be renewed before "
		expiry = ring.peer.leaf().NotAfter.UTC().Format(time.RFC3339)
	}
	return fmt.Errorf("%w: this member's certificates %s%s, which requires the cluster secret: start the member with that file", vault.ErrSecretFile, condition, expiry)
}

// peerCertificate returns the current peer certificate. It replaces an admission certificate that is
// due, since those are neither replicated nor stored.
func (r *Renewer) peerCertificate() (*tls.Certificate, error) {
	ring := r.ring.Load()
	if !ring.admission || !ring.peer.due(r.o.Now()) {
		return &ring.peer.tls, nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	// Check again: a concurrent handshake may have replaced the certificate.
	if ring = r.ring.Load(); !ring.admission || !ring.peer.due(r.o.Now()) {
		return &ring.peer.tls, nil
	}

	c, err := r.issueAdmission()
	if err != nil {
		return nil, err
	}
	next := *ring
	next.peer = c
	r.swap(&next)
	return &c.tls, nil
}
