package pki_test

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

// The users are named after how they renew.
const (
	byTimer   = "timer"
	byContext = "context" // only when somebody runs a command
	never     = "never"
)

type client struct {
	user     string
	lifetime time.Duration
	*credential
}

// A credential is a certificate with its key and the ca.pem that came with it.
type credential struct {
	tls.Certificate
	roots *x509.CertPool
	ended string // why it must not work, apart from its dates
}

func (c *credential) expired() bool { return time.Now().After(c.Leaf.NotAfter) }

func newClients() []*client {
	return []*client{
		{user: byTimer, lifetime: certificate.ClientLifetime},
		{user: byContext, lifetime: certificate.ClientLifetime},
		{user: never, lifetime: 2 * year},
	}
}

// renews is the rule by which a client decides to renew now.
func (c *client) renews(inUse bool) bool {
	checks := c.user == byTimer || (c.user == byContext && inUse)
	return checks && !time.Now().Before(certificate.RenewAt(c.Leaf))
}

// runClients lets each client connect and renew. The operator replaces what has expired.
func (w *world) runClients() {
	for _, c := range w.clients {
		inUse := pick(w, true, false, false)
		if inUse {
			w.checkCredential(w.anyHost(), c.credential)
		}

		// It is a client's own fault if it lets the whole lifetime pass.
		cutShort := c.Leaf.NotAfter.Sub(c.Leaf.NotBefore) < c.lifetime
		switch {
		case c.ended != "":
			w.fail("the certificate that %s uses was %s", c.user, c.ended)
		case c.expired() && (cutShort || c.user == byTimer):
			w.outage("the certificate of " + c.user + " has expired")
			w.issue(c)
		case c.expired(), c.renews(inUse):
			w.issue(c)
		}
	}
}

func (w *world) issueAll() {
	for _, c := range w.clients {
		w.issue(c)
	}
}

func (w *world) issue(c *client) {
	key := pkitest.NewKey(w.t)
	resp, err := w.issuer().Issue(w.t.Context(), &pb.IssueRequest{
		Profile: "client", Cn: c.user, Csr: pkitest.NewRequest(w.t, key), LifetimeSeconds: int64(c.lifetime.Seconds()),
	})
	w.must("issue", err)

	leaf, err := certificate.FirstCertificate(resp.GetCertificatePem())
	w.must("read a certificate", err)
	w.install(c, leaf, key, resp.GetCaPem())
}

// issueOnHost issues with the CA in a data directory.
func (w *world) issueOnHost(h *host, c *client) {
	w.note("issue for %s on the host of member %d", c.user, h.id)
	ca, err := pki.ClientAuthority(h.dataDir, vault.Keychain{Secret: w.secret})
	w.must("open the CA", err)
	cert := pkitest.Issue(w.t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: c.user, Lifetime: c.lifetime, Now: time.Now()})
	w.must("note a certificate", pki.Note(h.dataDir, certificate.ProfileClient, cert.Leaf))

	caPEM, err := pki.ClientCAs(h.dataDir)
	w.must("read the CAs", err)
	w.install(c, cert.Leaf, cert.PrivateKey, caPEM)
}

func (w *world) install(c *client, leaf *x509.Certificate, key crypto.PrivateKey, caPEM []byte) {
	c.credential = &credential{
		Certificate: tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf},
		roots:       x509.NewCertPool(),
	}
	c.roots.AppendCertsFromPEM(caPEM)
	w.credentials = append(w.credentials, c.credential)
}

// end marks credentials that must never work again.
func (w *world) end(why string, selected func(*credential) bool) {
	for _, c := range w.credentials {
		if selected(c) {
			c.ended = why
		}
	}
}

func (w *world) checkEverything() {
	w.checkPeers()
	_, err := w.issuer().RevocationList(w.t.Context(), nil)
	w.must("sign the revocation lists", err)

	h := w.anyHost()
	for _, c := range w.credentials {
		w.checkCredential(h, c)
	}
	w.credentials = slices.DeleteFunc(w.credentials, (*credential).expired)
}

// checkCredential checks that a credential works if and only if it should, and that the inventory then has it.
func (w *world) checkCredential(h *host, c *credential) {
	valid := c.ended == "" && !c.expired()
	state, err := handshake(&tls.Config{
		ServerName: "localhost", RootCAs: c.roots,
		InsecureSkipVerify:   !valid, // the member must be the one that refuses
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.Certificate, nil },
	}, h.member.ClientServer())
	if err == nil {
		err = h.member.ClientRevoked(state.PeerCertificates)
	}

	user := c.Leaf.Subject.CommonName
	switch {
	case valid && err != nil:
		w.fail("a valid certificate of %s does not work on member %d: %v", user, h.id, err)
	case valid && w.log.View().Record(c.Leaf.SerialNumber.Bytes()) == nil:
		w.fail("the inventory has lost a valid certificate of %s", user)
	case !valid && err == nil:
		w.fail("member %d accepts a certificate of %s (ended: %q, expiry: %v)", h.id, user, c.ended, c.Leaf.NotAfter)
	}
}
