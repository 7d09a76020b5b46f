package certificate

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/cloudflare/cfssl/csr"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// Request creates the key of a CA that another CA is to certify: ca-key.pem with mode 0600, and
// the certificate request ca.csr, whose path it returns. It never replaces an existing CA, or a
// part of one: then the error wraps fs.ErrExist.
func (d CADir) Request(cn string) (path string, err error) {
	if err := CheckUser(cn); err != nil {
		return "", err
	}
	if err := d.checkNoCA(); err != nil {
		return "", err
	}

	key, err := NewKey()
	if err != nil {
		return "", err
	}
	request, err := csr.Generate(key, &csr.CertificateRequest{CN: cn, CA: &csr.CAConfig{PathLenZero: true}, Extensions: []pkix.Extension{caKeyUsage}})
	if err != nil {
		return "", fmt.Errorf("create the CSR of CA %q: %w", cn, err)
	}
	keyPEM, err := d.Passphrases.EncodeKey(key)
	if err != nil {
		return "", err
	}

	if err = durable.MkdirAll(d.Path, 0o700); err == nil {
		err = writeCA(d.Path, caRequestFile, request, keyPEM)
	}
	if err != nil {
		return "", fmt.Errorf("--dir %s: %w", d.Path, err)
	}
	return filepath.Join(d.Path, caRequestFile), nil
}

// PendingRequest returns the path of the request that Request has created, if it is for cn and the directory's key.
func (d CADir) PendingRequest(cn string) (path string, err error) {
	path = d.requestPath()
	key, err := d.key()
	if err != nil {
		return "", fmt.Errorf("--dir %s: %w", d.Path, err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	request, err := ParseRequest(text)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}

	switch {
	case request.Subject.CommonName != cn:
		return "", fmt.Errorf("%s is for the CA %q, not %q", path, request.Subject.CommonName, cn)
	case !Matches(&x509.Certificate{PublicKey: request.PublicKey, RawSubjectPublicKeyInfo: request.RawSubjectPublicKeyInfo}, key):
		return "", fmt.Errorf("%s is not for the key in %s", path, caKeyFile)
	}
	return path, nil
}

// caKeyUsage requests keyCertSign and cRLSign (RFC 5280, section 4.2.1.3), for issuers that copy the
// extensions of a CSR. The value is a DER BIT STRING with bits 5 and 6 set.
var caKeyUsage = pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 15}, Critical: true, Value: []byte{3, 2, 1, 6}}

// Import installs the certificate that another CA has issued for the key in the directory, with
// those above it up to the root. They may be in several files and in any order. An existing
// certificate is replaced only by one of the same name. After an error nothing has changed.
func (d CADir) Import(files []string, now time.Time) (*Authority, error) {
	key, err := d.key()
	if err != nil {
		return nil, fmt.Errorf("--dir %s: %w", d.Path, err)
	}
	certs, err := readCertificates(files)
	if err != nil {
		return nil, err
	}

	// Choose the newest certificate for the directory's key.
	var cert *x509.Certificate
	for _, c := range certs {
		if Matches(c, key) && (cert == nil || c.NotBefore.After(cert.NotBefore)) {
			cert = c
		}
	}
	fileList := wording.List(files, len(files))
	if cert == nil {
		return nil, fmt.Errorf("%s: the certificate for %q does not match the key in --dir %s: submit %s to the parent CA", fileList, certs[0].Subject.CommonName, d.Path, d.requestPath())
	}

	issuers, err := CheckCA(cert, certs, now, d.requestPath())
	if err == nil {
		err = d.checkName(cert)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", fileList, err)
	}
	a, err := JoinAuthority(cert, key, "", issuers...)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", fileList, err)
	}

	if err := durable.WriteFiles(
		durable.File{Path: filepath.Join(d.Path, caChainFile), Data: EncodeCertificates(issuers...), Perm: 0o644},
		durable.File{Path: filepath.Join(d.Path, caCertFile), Data: EncodeCertificates(cert), Perm: 0o644},
	); err != nil {
		return nil, fmt.Errorf("--dir %s: %w", d.Path, err)
	}
	return a, nil
}

func (d CADir) requestPath() string { return filepath.Join(d.Path, caRequestFile) }

func readCertificates(files []string) (certs []*x509.Certificate, err error) {
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		parsed, err := ParseCertificates(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		certs = append(certs, parsed...)
	}
	return certs, nil
}

// CheckCA returns an error if a certificate is not valid as a CA at present. Otherwise it returns the
// issuers. request is the file that the issuing CA has to sign.
func CheckCA(cert *x509.Certificate, certs []*x509.Certificate, now time.Time, request string) ([]*x509.Certificate, error) {
	name := cert.Subject.CommonName
	switch {
	case !cert.IsCA || !cert.BasicConstraintsValid || cert.KeyUsage&x509.KeyUsageCertSign == 0:
		return nil, fmt.Errorf("the certificate of %q is not that of a CA: have %s signed as one, with basicConstraints CA:TRUE and keyUsage keyCertSign", name, request)
	case IsRoot(cert):
		return nil, fmt.Errorf("%q is signed by its own key: have another CA sign %s, or make a root with `conclave cert ca init`", name, request)
	}

	issuers, err := issuersOf(cert, certs)
	if err != nil {
		return nil, err
	}

	for _, c := range append([]*x509.Certificate{cert}, issuers...) {
		if now.Before(c.NotBefore) {
			return nil, wording.Refuse(ErrClock, "CA %q is valid from %s, and it is %s here: import it then, or set the clock", c.Subject.CommonName, wording.Time(c.NotBefore), wording.Time(now))
		}
		if now.After(c.NotAfter) {
			return nil, wording.Refuse(ErrClock, "CA %q expired at %s, and it is %s here: have it certified again, or set the clock", c.Subject.CommonName, wording.Time(c.NotAfter), wording.Time(now))
		}
	}

	for i, c := range issuers {
		// Go does not count the last certificate of a chain. Here that one is a CA, too.
		if c.MaxPathLen >= 0 && i+1 > c.MaxPathLen {
			return nil, fmt.Errorf("CA %q may have %d CAs below it (pathlen), and %q is one more: have %s signed by a CA above it", c.Subject.CommonName, c.MaxPathLen, name, request)
		}
	}

	last := len(issuers) - 1
	if err := verifyChain(append([]*x509.Certificate{cert}, issuers[:last]...), issuers[last], x509.ExtKeyUsageAny, now); err != nil {
		return nil, fmt.Errorf("the CAs above %q do not allow it to be one (%w)", name, err)
	}
	return issuers, nil
}

// checkName returns an error if the CA already has another name. Under a new name, nobody would
// accept the certificates that it has issued.
func (d CADir) checkName(cert *x509.Certificate) error {
	text, err := os.ReadFile(filepath.Join(d.Path, caCertFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if old, err := FirstCertificate(text); err == nil && !bytes.Equal(old.RawSubject, cert.RawSubject) {
		return wording.Refuse(fs.ErrExist, "the subject of the CA is %q, but in --dir %s it is %q, and changing it would invalidate the issued certificates; request a certificate with the old subject", cert.Subject, d.Path, old.Subject)
	}
	return nil
}
