//go:build linux

package rig

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// trust is what the rig needs to issue client certificates.
type trust struct {
	secret *vault.Secret

	mu    sync.Mutex
	ca    *certificate.Authority
	roots *x509.CertPool // is replaced, never changed
}

// identity is a user's certificate. trust.mu guards it.
type identity struct {
	user   string
	pinned bool // it is not renewed when the CA changes
	ca     *certificate.Authority
	cert   tls.Certificate
}

func (c *Cluster) secretFile() string { return filepath.Join(c.dir, "cluster.secret") }

func (c *Cluster) createTrust() (err error) {
	c.trust.roots = x509.NewCertPool()
	if c.o.Etcd != "" {
		ca, err := certificate.NewAuthority(certificate.AuthorityOptions{CN: "rig", Now: time.Now()})
		if err == nil {
			c.trust.use(ca)
		}
		return err
	}
	if c.trust.secret, err = vault.NewSecret(time.Now()); err != nil {
		return err
	}
	return c.trust.secret.Write(c.secretFile())
}

// loadCA switches to the newest client CA in a member's data directory. It fails if that is in use already.
func (c *Cluster) loadCA(m *member) error {
	ca, err := pki.ClientAuthority(m.files, vault.Keychain{Secret: c.trust.secret})
	if err == nil && !c.trust.use(ca) {
		err = fmt.Errorf("%s has no new CA", m.Name)
	}
	return err
}

func (t *trust) use(ca *certificate.Authority) (changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ca != nil && t.ca.Certificate().Equal(ca.Certificate()) {
		return false
	}
	t.ca = ca
	t.roots = t.roots.Clone()
	t.roots.AddCert(ca.Certificate())
	return true
}

func (t *trust) forgetOldCAs() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.roots = x509.NewCertPool()
	t.roots.AddCert(t.ca.Certificate())
}

// config returns the TLS settings of a client. It first issues a certificate, unless id has one
// from the current CA.
func (t *trust) config(id *identity) (*tls.Config, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	needsRenewal := id.ca != t.ca && !id.pinned
	if id.ca == nil || needsRenewal {
		cert, err := issue(t.ca, certificate.Request{Profile: certificate.ProfileClient, CN: id.user})
		if err != nil {
			return nil, err
		}
		id.ca = t.ca
		id.cert = cert
	}
	return &tls.Config{
		RootCAs: t.roots, NextProtos: []string{"h2"}, CurvePreferences: []tls.CurveID{tls.X25519},
		// Go would withhold a certificate whose CA the server does not list.
		GetClientCertificate: clientCertFunc(id.cert),
	}, nil
}

func clientCertFunc(cert tls.Certificate) func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	return func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
}

func issue(ca *certificate.Authority, req certificate.Request) (tls.Certificate, error) {
	key, err := certificate.NewKey()
	if err != nil {
		return tls.Certificate{}, err
	}
	if req.CSR, err = certificate.NewRequest(key); err != nil {
		return tls.Certificate{}, err
	}
	req.Now = time.Now()
	cert, err := ca.Issue(req)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, nil
}

// issueEtcdCert gives an etcd member one certificate for both of its ports.
func (c *Cluster) issueEtcdCert(m *member) error {
	cert, err := issue(c.trust.ca, certificate.Request{Profile: certificate.ProfilePeer, CN: m.Name, Hosts: []string{"127.0.0.1"}})
	if err != nil {
		return err
	}
	key, err := certificate.EncodeKey(cert.PrivateKey.(crypto.Signer))
	if err != nil {
		return err
	}

	for flag, text := range map[string][]byte{
		"cert-file": certificate.EncodeCertificates(cert.Leaf), "key-file": key,
		"trusted-ca-file": certificate.EncodeCertificates(c.trust.ca.Certificate()),
	} {
		path := filepath.Join(m.Home, flag)
		if err := os.WriteFile(path, text, 0o600); err != nil {
			return err
		}
		m.Args = append(m.Args, "--"+flag, path, "--peer-"+flag, path)
	}

	m.Args = append(m.Args, "--peer-client-cert-auth", "--enable-grpc-gateway=false")
	return nil
}

// rotateCA replaces both CAs and retires the old ones, which closes every client's connection.
func rotateCA(ctx context.Context, c *Cluster) error {
	m := c.pick(c.members())
	old := &identity{user: "root", pinned: true}
	if _, err := c.trust.config(old); err != nil {
		return err
	}

	err := await(ctx, "the rotation", func(ctx context.Context) error {
		_, err := conclavepb.NewPKIClient(m.conn).RotateCA(ctx, &conclavepb.RotateCARequest{})
		return err
	})
	if err != nil {
		return err
	}

	if err := await(ctx, "the new CA", func(context.Context) error { return c.loadCA(m) }); err != nil {
		return err
	}
	if err := c.hold(ctx); err != nil {
		return err
	}

	renewed, err := c.connect(m, &c.root)
	if err != nil {
		return err
	}
	defer renewed.Close()

	err = await(ctx, "the retirement", func(ctx context.Context) error {
		_, err := conclavepb.NewPKIClient(renewed).RetireCA(ctx, &conclavepb.RetireCARequest{Confirmed: true})
		return err
	})
	if err != nil {
		return err
	}
	c.trust.forgetOldCAs()

	return awaitEach(ctx, "to use only the new CA", c.members(), func(ctx context.Context, m *member) error {
		if err := c.readAs(ctx, m, &c.root); err != nil {
			return err
		}
		if err := c.readAs(ctx, m, old); err == nil || status.Code(err) == codes.DeadlineExceeded {
			return errors.Join(errors.New("the old certificate was not rejected"), err)
		}
		return nil
	})
}

// readAs reads on a new connection.
func (c *Cluster) readAs(ctx context.Context, m *member, id *identity) error {
	conn, err := c.connect(m, id)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: probeKey, Serializable: true})
	return err
}
