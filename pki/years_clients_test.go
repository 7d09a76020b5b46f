package pki_test

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	clientpkg "github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/renewal"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

// The users are named after how they renew.
const (
	byTimer   = "timer"
	byContext = "context" // only when somebody runs a command
	never     = "never"
)

// longestPause is how long a person can run no command, and still find a 90-day context working.
const longestPause = 80 * day

type client struct {
	user     string
	lifetime time.Duration
	files    *renewal.Holding // in memory
	*credential

	// worksUntil is longestPause after a context's last command, not counting those in the last 90 days of its CA.
	worksUntil time.Time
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

// renews reports whether a client renews now. A timer asks the cluster, and a context reads its handshake.
func (w *world) renews(c *client, acceptedCAs [][]byte) bool {
	switch {
	case c.user == byTimer:
		newest, _ := w.log.View().Generation()
		rotated := w.log.View().Record(c.Leaf.SerialNumber.Bytes()).GetGeneration() < newest.GetNumber()
		return renewal.Policy{}.Due(c.Leaf, time.Now(), rotated)
	case c.user == byContext && acceptedCAs != nil:
		return renewal.Policy{}.Due(c.Leaf, time.Now(), renewal.RotationOf(c.Leaf, acceptedCAs) != renewal.NotRotated)
	}
	return false
}

// runClients lets each client connect and renew. The operator replaces what has expired.
func (w *world) runClients() {
	for _, c := range w.clients {
		var acceptedCAs [][]byte
		if inUse := pick(w, true, false, false); inUse {
			acceptedCAs = w.checkCredential(w.anyHost(), c.credential)
		}

		// It is a client's own fault if it never renews, or pauses for too long.
		cutShort := c.Leaf.NotAfter.Sub(c.Leaf.NotBefore) < c.lifetime
		switch {
		case c.ended != "":
			w.fail("the certificate that %s uses was %s", c.user, c.ended)
		case c.expired() && (cutShort || c.user == byTimer):
			w.outage("the certificate of " + c.user + " has expired")
			w.issue(c)
		case c.expired() && c.Leaf.NotAfter.Before(c.worksUntil):
			pause := longestPause - c.worksUntil.Sub(c.Leaf.NotAfter)
			w.outage(fmt.Sprintf("a context was locked out after a pause of %d days", pause/day))
			w.issue(c)
		case c.expired():
			w.issue(c)
		case w.renews(c, acceptedCAs):
			w.renew(c)
		case c.user == byContext && acceptedCAs != nil:
			w.finishCommand(c)
		}
	}
}

// finishCommand does what follows a successful command of a context whose certificate is not due.
func (w *world) finishCommand(c *client) {
	caLasts := time.Until(w.calendar().Signing(time.Now()).NotAfter) >= c.lifetime
	if renewal.DueEarly(c.files, time.Now()) {
		if !caLasts {
			w.fail("a context renews early, although the CA's expiry shortens the certificate")
		}
		w.renew(c)
	}
	if caLasts {
		c.worksUntil = time.Now().Add(longestPause)
	}
}

func (w *world) issueAll() {
	for _, c := range w.clients {
		w.issue(c)
	}
}

func (w *world) issue(c *client) {
	key := pkitest.NewKey(w.t)
	issued := w.sign(certificate.Request{Profile: certificate.ProfileClient, CN: c.user, Lifetime: c.lifetime}, key)
	w.install(c, issued.CertPEM, key, issued.CAPEM)
}

func (w *world) sign(r certificate.Request, key crypto.Signer) renewal.Issued {
	r.CSR = pkitest.NewRequest(w.t, key)
	resp, err := w.issuer().Issue(w.t.Context(), ledger.Caller{}, clientpkg.IssueRequest(r))
	w.must("issue", err)
	return renewal.Issued{CertPEM: resp.GetCertificatePem(), CAPEM: resp.GetCaPem()}
}

// renew carries out the plan of package renewal. The certificate must last as long as was first asked, unless its CA does not.
func (w *world) renew(c *client) {
	plan, err := renewal.Policy{KeepKey: true}.Plan(c.files)
	w.must("plan a renewal", err)
	issued := w.sign(plan.Request, c.files.Key)
	for _, g := range w.log.View().Trust().GetGenerations() {
		ca, err := x509.ParseCertificate(g.GetClientCa())
		w.must("read a CA", err)
		if g.GetRetired() != 0 {
			issued.Retired = append(issued.Retired, ca)
		} else {
			issued.Active = append(issued.Active, ca)
		}
	}

	for _, write := range plan.Changes(issued, nil).Writes {
		write.File.Content = write.Content
	}
	w.install(c, c.files.CertFile.Content, c.files.Key, c.files.Beside.Content)

	lasts := time.Until(c.Leaf.NotAfter) > c.lifetime-time.Minute
	if !lasts && !c.Leaf.NotAfter.Equal(w.calendar().Signing(time.Now()).NotAfter) {
		w.fail("the renewed certificate of %s expires early, on %v", c.user, c.Leaf.NotAfter)
	}
}

// issueOnHost issues with the CA in a data directory.
func (w *world) issueOnHost(h *host, c *client) {
	w.note("issue for %s on the host of member %d", c.user, h.id)
	ca, err := pki.ClientAuthority(h.dataDir, vault.Keychain{Secret: w.secret})
	w.must("open the CA", err)
	cert := pkitest.Issue(w.t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: c.user, Lifetime: c.lifetime, Now: time.Now()})
	w.must("note a certificate", pki.Note(h.dataDir, certificate.ProfileClient, cert.Leaf, nil))

	caPEM, err := pki.ClientCAs(h.dataDir)
	w.must("read the CAs", err)
	chain := append([]*x509.Certificate{cert.Leaf}, ca.Intermediates()...)
	w.install(c, certificate.EncodeCertificates(chain...), cert.PrivateKey.(crypto.Signer), caPEM)
}

func (w *world) install(c *client, certPEM []byte, key crypto.Signer, caPEM []byte) {
	leaf, err := certificate.FirstCertificate(certPEM)
	w.must("read a certificate", err)
	c.files = &renewal.Holding{Leaf: leaf, Key: key, CertFile: &renewal.File{Content: certPEM}, Beside: &renewal.File{Content: caPEM}}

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
// It returns the CAs that the member has named in the handshake.
func (w *world) checkCredential(h *host, c *credential) (acceptedCAs [][]byte) {
	valid := c.ended == "" && !c.expired()
	state, err := handshake(&tls.Config{
		ServerName: "localhost", RootCAs: c.roots,
		InsecureSkipVerify: !valid, // the member must be the one that refuses
		GetClientCertificate: func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			acceptedCAs = request.AcceptableCAs
			return &c.Certificate, nil
		},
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
	return acceptedCAs
}
