package certificate

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
)

// Root returns the root of this CA's chain: the CA itself, unless another one has certified it.
func (a *Authority) Root() *x509.Certificate {
	if n := len(a.issuers); n > 0 {
		return a.issuers[n-1]
	}
	return a.cert
}

// Intermediate reports whether another CA has certified this one.
func (a *Authority) Intermediate() bool { return len(a.issuers) > 0 }

// Chain returns a certificate of this CA followed by the intermediate CAs, so that anybody who
// trusts the root accepts it. It returns an error if nobody would, since the CAs above may limit
// names and uses.
func (a *Authority) Chain(leaf *x509.Certificate, p Profile) ([]*x509.Certificate, error) {
	if err := a.Allows(leaf, p); err != nil {
		return nil, fmt.Errorf("%w: a CA above %q does not allow it (%w)", ErrRequest, a.cert.Subject.CommonName, err)
	}
	return append([]*x509.Certificate{leaf}, a.Intermediates()...), nil
}

// Intermediates is the function Intermediates for this CA.
func (a *Authority) Intermediates() []*x509.Certificate { return Intermediates(a.cert, a.issuers) }

// Allows returns an error if the CAs above this one forbid a certificate for the profile.
func (a *Authority) Allows(leaf *x509.Certificate, p Profile) error {
	if !a.Intermediate() {
		return nil
	}

	chain := append([]*x509.Certificate{leaf}, a.Intermediates()...)
	uses := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	switch p {
	case ProfileServer:
		uses = uses[:1]
	case ProfileClient:
		uses = uses[1:]
	}

	for _, use := range uses { // verified one by one: Go accepts any one of several
		// At its expiry the certificate is still valid, and so are all its CAs.
		if err := verifyChain(chain, a.Root(), use, leaf.NotAfter); err != nil {
			return err
		}
	}
	return nil
}

func verifyChain(chain []*x509.Certificate, root *x509.Certificate, use x509.ExtKeyUsage, now time.Time) error {
	o := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{use}}
	o.Roots.AddCert(root)
	for _, ca := range chain[1:] {
		o.Intermediates.AddCert(ca)
	}
	_, err := chain[0].Verify(o)
	return err
}

// issuers reads the issuers of the CA's certificate that were imported with it.
func (d CADir) issuers(cert *x509.Certificate) ([]*x509.Certificate, error) {
	text, err := os.ReadFile(filepath.Join(d.Path, caChainFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var certs, issuers []*x509.Certificate
	if err == nil {
		certs, err = ParseCertificates(text)
	}
	if err == nil {
		issuers, err = issuersOf(cert, certs)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", caChainFile, err)
	}
	return issuers, nil
}

// ParseCertificates reads all certificates of a file, at least one.
func ParseCertificates(text []byte) (certs []*x509.Certificate, err error) {
	blocks, err := pemfile.Blocks(text)
	if err != nil {
		return nil, err
	}

	for i, b := range blocks {
		if b.Type != pemfile.Certificate {
			continue
		}
		cert, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			return nil, fmt.Errorf("block %d: %w", i+1, err)
		}
		certs = append(certs, cert)
	}

	if len(certs) == 0 {
		return nil, pemfile.ErrNoCertificate
	}
	return certs, nil
}

// issuersOf finds the issuers of a certificate among certs, and returns them in order, the root last.
func issuersOf(cert *x509.Certificate, certs []*x509.Certificate) (issuers []*x509.Certificate, err error) {
	for range certs { // more steps would mean a cycle
		var issuer *x509.Certificate
		for _, c := range certs {
			signs := bytes.Equal(c.RawSubject, cert.RawIssuer) && c.CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature) == nil
			if signs && (issuer == nil || IsRoot(c)) {
				issuer = c
			}
		}
		if issuer == nil {
			break
		}

		issuers = append(issuers, issuer)
		if IsRoot(issuer) {
			return issuers, nil
		}
		cert = issuer
	}
	return nil, fmt.Errorf("the CA %q, which has issued %q, is missing: name the file with its certificate too, up to that of the root", cert.Issuer.CommonName, cert.Subject.CommonName)
}

// IsRoot reports whether a certificate names itself as its issuer.
func IsRoot(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, c.RawIssuer) }

// Intermediates returns the intermediate CAs that have to follow a certificate, so that everybody
// who trusts only the root accepts it.
func Intermediates(ca *x509.Certificate, issuers []*x509.Certificate) []*x509.Certificate {
	if len(issuers) == 0 {
		return nil
	}
	return append([]*x509.Certificate{ca}, issuers[:len(issuers)-1]...)
}
