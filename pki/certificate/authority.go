package certificate

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"time"

	"github.com/cloudflare/cfssl/config"
	"github.com/cloudflare/cfssl/csr"
	"github.com/cloudflare/cfssl/helpers"
	"github.com/cloudflare/cfssl/initca"
	"github.com/cloudflare/cfssl/signer"
	"github.com/cloudflare/cfssl/signer/local"
)

// ErrClock means that a certificate is not valid at present, by the clock of this host.
var ErrClock = errors.New("clock or certificate out of date")

// Authority is one CA: a certificate and its private key. It is safe for
// concurrent use.
type Authority struct {
	cert        *x509.Certificate
	key         crypto.Signer
	issuers     []*x509.Certificate // of cert, up to the root; none for a root
	trustDomain string              // "" for a CA outside any cluster: no URIs
	engine      *local.Signer
}

// AuthorityOptions describe a new CA.
type AuthorityOptions struct {
	CN          string
	TrustDomain string        // "" for a CA that belongs to no cluster
	Lifetime    time.Duration // 0: CALifetime
	Now         time.Time
	// Begins is when the CA becomes valid. The zero time means Backdate before Now.
	Begins time.Time
	// Crosses lets the CA certify one more CA below it.
	Crosses bool
}

// NewAuthority creates a self-signed CA with a new P-256 key.
func NewAuthority(o AuthorityOptions) (*Authority, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	request, err := csr.Generate(key, &csr.CertificateRequest{CN: o.CN})
	if err != nil {
		return nil, fmt.Errorf("create the CSR of CA %q: %w", o.CN, err)
	}

	// initca.New would take the lifetime as text, count it from the backdated start and read the host's
	// clock. So use its policy and its engine, a signer without a certificate, with explicit dates.
	policy := initca.CAPolicy()
	policy.Default.CSRWhitelist = keyOnly()
	policy.Default.CAConstraint = config.CAConstraint{IsCA: true, MaxPathLenZero: !o.Crosses}
	if o.Crosses {
		policy.Default.CAConstraint.MaxPathLen = 1
	}
	engine, err := local.NewSigner(key, nil, signer.DefaultSigAlgo(key), policy)
	if err != nil {
		return nil, fmt.Errorf("create CA %q: %w", o.CN, err)
	}

	o.Lifetime = cmp.Or(o.Lifetime, CALifetime)
	if o.Begins.IsZero() {
		o.Begins = o.Now.Add(-Backdate)
	}
	certPEM, err := engine.Sign(signer.SignRequest{
		Request:   string(request),
		Hosts:     []string{}, // not nil: nil would copy those of the request
		Subject:   &signer.Subject{CN: o.CN},
		NotBefore: o.Begins.Truncate(time.Second),
		NotAfter:  o.Now.Add(o.Lifetime).Truncate(time.Second),
	})
	if err != nil {
		return nil, fmt.Errorf("sign CA %q: %w", o.CN, err)
	}

	cert, err := parseOne(certPEM)
	if err != nil {
		return nil, fmt.Errorf("sign CA %q: %w", o.CN, err)
	}
	return JoinAuthority(cert, key, o.TrustDomain)
}

// JoinAuthority returns the CA with this certificate and private key. issuers are those of the
// certificate, the root last, none for a root.
func JoinAuthority(cert *x509.Certificate, key crypto.Signer, trustDomain string, issuers ...*x509.Certificate) (*Authority, error) {
	installBridge()
	switch {
	case !cert.IsCA || !cert.BasicConstraintsValid || cert.KeyUsage&x509.KeyUsageCertSign == 0:
		return nil, fmt.Errorf("certificate %q is not that of a CA", cert.Subject.CommonName)
	case !Matches(cert, key):
		return nil, fmt.Errorf("private key does not belong to CA certificate %q", cert.Subject.CommonName)
	}
	engine, err := local.NewSigner(key, cert, signer.DefaultSigAlgo(key), signingPolicy())
	if err != nil {
		return nil, fmt.Errorf("set up CA %q: %w", cert.Subject.CommonName, err)
	}
	return &Authority{cert: cert, key: key, issuers: issuers, trustDomain: trustDomain, engine: engine}, nil
}

// ParseAuthority is JoinAuthority for a certificate and a private key in DER.
func ParseAuthority(certDER, keyDER []byte, trustDomain string, issuers ...*x509.Certificate) (*Authority, error) {
	cert, err := x509.ParseCertificate(certDER)
	if err != nil {
		return nil, fmt.Errorf("read a CA certificate: %w", err)
	}
	key, err := ParseKeyDER(keyDER)
	if err != nil {
		return nil, fmt.Errorf("read the key of CA %q: %w", cert.Subject.CommonName, err)
	}
	return JoinAuthority(cert, key, trustDomain, issuers...)
}

// Certificate returns the CA's certificate, which nobody may modify.
func (a *Authority) Certificate() *x509.Certificate { return a.cert }

// Issuers returns the CAs above this one, the root last, none for a root. Nobody may modify them.
func (a *Authority) Issuers() []*x509.Certificate { return a.issuers }

// TrustDomain returns the trust domain the CA signs for, "" for none.
func (a *Authority) TrustDomain() string { return a.trustDomain }

// KeyDER returns the private key as PKCS#8, to be sealed.
func (a *Authority) KeyDER() ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(a.key)
	if err != nil {
		return nil, fmt.Errorf("encode the key of CA %q: %w", a.cert.Subject.CommonName, err)
	}
	return der, nil
}

// Issue signs a certificate for the key in req.CSR, with exactly the names in req. The certificate
// expires no later than the CA. Issue rejects a CSR that requests more than req allows, and a time at
// which the CA is not valid.
func (a *Authority) Issue(req Request) (*x509.Certificate, error) {
	plan, err := a.plan(req)
	if err != nil {
		return nil, err
	}
	cert, err := a.sign(plan, string(req.Profile))
	if err != nil {
		return nil, err
	}
	// cfssl infers the type of each name from its text, so check the certificate against the plan before
	// returning it.
	if err := plan.verify(cert); err != nil {
		return nil, fmt.Errorf("certificate for %q came out wrong: %w", plan.cn, err)
	}
	return cert, nil
}

// Check returns an error if Issue would reject the request.
func (a *Authority) Check(req Request) error {
	_, err := a.plan(req)
	return err
}

// Cross cross-signs another CA, for verifiers that trust only this one. The certificate is valid as long
// as both CAs are.
func (a *Authority) Cross(subject *Authority, now time.Time) (*x509.Certificate, error) {
	request, err := NewRequest(subject.key)
	if err != nil {
		return nil, err
	}
	serial, err := NewSerial()
	if err != nil {
		return nil, err
	}

	_, notAfter, err := a.validity(now, subject.cert.NotAfter.Sub(now))
	if err != nil {
		return nil, err
	}
	notBefore := subject.cert.NotBefore
	if notBefore.Before(a.cert.NotBefore) {
		notBefore = a.cert.NotBefore
	}

	block, _ := pem.Decode(request)
	return a.sign(plan{
		cn: subject.cert.Subject.CommonName, csr: block.Bytes, serial: serial, notBefore: notBefore, notAfter: notAfter,
	}, string(profileCross))
}

// validity returns the validity of a certificate issued now, limited to the CA's own.
func (a *Authority) validity(now time.Time, lifetime time.Duration) (notBefore, notAfter time.Time, err error) {
	if lifetime <= 0 {
		return notBefore, notAfter, fmt.Errorf("lifetime %v: use a positive duration such as 720h", lifetime)
	}
	if now.Before(a.cert.NotBefore) || !now.Before(a.cert.NotAfter) {
		return notBefore, notAfter, clockError(a.cert, fmt.Sprintf("CA %q", a.cert.Subject.CommonName), now)
	}

	notBefore = now.Add(-Backdate).Truncate(time.Second)
	notAfter = now.Add(lifetime).Truncate(time.Second)
	if notBefore.Before(a.cert.NotBefore) {
		notBefore = a.cert.NotBefore
	}
	for _, ca := range append([]*x509.Certificate{a.cert}, a.issuers...) {
		if !now.Before(ca.NotAfter) {
			return time.Time{}, time.Time{}, clockError(ca, fmt.Sprintf("CA %q", ca.Subject.CommonName), now)
		}
		if notAfter.After(ca.NotAfter) {
			notAfter = ca.NotAfter
		}
	}
	return notBefore.UTC(), notAfter.UTC(), nil
}

func (a *Authority) sign(p plan, profile string) (*x509.Certificate, error) {
	hosts := append([]string{}, p.hosts...) // never nil: nil would copy those of the request
	if p.uri != "" {
		hosts = append(hosts, p.uri)
	}

	extensions, err := p.lifetimeExtensions()
	if err != nil {
		return nil, err
	}

	certPEM, err := a.engine.Sign(signer.SignRequest{
		Request:    string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: p.csr})),
		Hosts:      hosts,
		Subject:    &signer.Subject{CN: p.cn},
		Profile:    profile,
		Serial:     new(big.Int).Set(p.serial),
		NotBefore:  p.notBefore,
		NotAfter:   p.notAfter,
		Extensions: extensions,
	})
	if err != nil {
		return nil, fmt.Errorf("sign a certificate for %q: %w", p.cn, err)
	}

	cert, err := parseOne(certPEM)
	if err != nil {
		return nil, fmt.Errorf("sign a certificate for %q: %w", p.cn, err)
	}
	if err := cert.CheckSignatureFrom(a.cert); err != nil {
		return nil, fmt.Errorf("sign a certificate for %q: %w", p.cn, err)
	}
	return cert, nil
}

// parseOne reads exactly one certificate in PEM form.
func parseOne(b []byte) (*x509.Certificate, error) {
	cert, err := helpers.ParseCertificatePEM(bytes.TrimSpace(b))
	if err != nil {
		return nil, errors.New("expected exactly one PEM certificate")
	}
	return cert, nil
}
