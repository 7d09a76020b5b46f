package certificate

import (
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// Description describes a certificate for people. It contains only printable characters, since
// the names in a certificate may contain line breaks, or commands for a terminal.
type Description struct {
	Subject, Issuer string
	// TrustDomain, Member and User come from the conclave URI of the certificate. They are zero
	// if it has none.
	TrustDomain         string
	Member              uint64
	User                string
	Hosts               []string // DNS names, then addresses
	URIs                []string
	CA                  bool
	Usage               []string
	Key                 string // "ECDSA P-256"
	Serial              string // lower-case hex
	NotBefore, NotAfter time.Time
	// DaysLeft is rounded down, and negative after expiry.
	DaysLeft    int
	Fingerprint string // SHA-256 of the certificate, hex with colons
	// Overdue is ExpiresSoon.
	Overdue bool `json:"-"`
}

// FirstCertificate reads the first certificate of a file, PEM or DER.
func FirstCertificate(text []byte) (*x509.Certificate, error) {
	blocks, err := pemfile.Blocks(text)
	if err != nil && !errors.Is(err, pemfile.ErrNoPEM) {
		return nil, err
	}
	for _, block := range blocks {
		if block.Type == pemfile.Certificate {
			return x509.ParseCertificate(block.Bytes)
		}
	}
	return x509.ParseCertificate(text)
}

// Describe describes the certificates of a file, PEM or DER, in order. It skips keys.
func Describe(text []byte, now time.Time) ([]Description, error) {
	blocks, err := pemfile.Blocks(text)
	if err != nil && !errors.Is(err, pemfile.ErrNoPEM) {
		return nil, err
	}

	var out []Description
	for _, block := range blocks {
		if block.Type != pemfile.Certificate {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d in the file is damaged: %w", len(out)+1, err)
		}
		out = append(out, describe(cert, now))
	}

	if len(out) == 0 {
		return nil, errors.New("the file contains no PEM certificate")
	}
	return out, nil
}

func describe(cert *x509.Certificate, now time.Time) Description {
	d := Description{
		Subject: wording.Printable(cert.Subject.String()), Issuer: wording.Printable(cert.Issuer.String()),
		Hosts: []string{}, CA: cert.IsCA, Usage: usages(cert), Key: keyKind(cert),
		Serial: cert.SerialNumber.Text(16), NotBefore: cert.NotBefore.UTC(), NotAfter: cert.NotAfter.UTC(),
		DaysLeft:    int(math.Floor(cert.NotAfter.Sub(now).Hours() / 24)),
		Fingerprint: strings.ReplaceAll(fmt.Sprintf("% X", sha256.Sum256(cert.Raw)), " ", ":"), Overdue: ExpiresSoon(cert, now),
	}

	for _, host := range Hosts(cert) {
		d.Hosts = append(d.Hosts, wording.Printable(host))
	}
	for _, u := range cert.URIs {
		d.URIs = append(d.URIs, wording.Printable(u.String()))
	}

	if n, err := NameOf(cert); err == nil {
		d.TrustDomain = n.TrustDomain
		d.Member = n.Member
		d.User = n.User
	}
	return d
}

func usages(cert *x509.Certificate) []string {
	var out []string
	for _, u := range []struct {
		bit  x509.KeyUsage
		name string
	}{
		{x509.KeyUsageDigitalSignature, "digital signature"}, {x509.KeyUsageKeyEncipherment, "key encipherment"},
		{x509.KeyUsageCertSign, "certificate signing"}, {x509.KeyUsageCRLSign, "CRL signing"},
	} {
		if cert.KeyUsage&u.bit != 0 {
			out = append(out, u.name)
		}
	}

	for _, u := range cert.ExtKeyUsage {
		switch u {
		case x509.ExtKeyUsageServerAuth:
			out = append(out, "server authentication")
		case x509.ExtKeyUsageClientAuth:
			out = append(out, "client authentication")
		default:
			out = append(out, u.String())
		}
	}
	return out
}

func keyKind(cert *x509.Certificate) string {
	switch k := cert.PublicKey.(type) {
	case *ecdsa.PublicKey:
		return "ECDSA " + k.Curve.Params().Name
	case *rsa.PublicKey:
		return fmt.Sprintf("RSA %d", k.N.BitLen())
	}
	return cert.PublicKeyAlgorithm.String()
}

// SerialText is a serial number as commands print it.
func SerialText(serial []byte) string { return new(big.Int).SetBytes(serial).Text(16) }
