package certificate

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// The reasons why a certificate is rejected. The errors that wrap them include the remedy.
var (
	// ErrForeign: the certificate belongs to another trust domain, or to none.
	ErrForeign = errors.New("certificate of another trust domain")
	// ErrNotMember: the certificate is valid, but its holder is not a member.
	ErrNotMember = errors.New("not a member of this cluster")
	// ErrCertified: a member shows an admission certificate although it already has one of the
	// running CA. It lost its data directory.
	ErrCertified = errors.New("member is already certified")
	// ErrWrongHolder: the certificate is valid, but for another holder or purpose.
	ErrWrongHolder = errors.New("certificate of another holder")
	// ErrOtherMember is an ErrWrongHolder: another member answered than the one dialled.
	ErrOtherMember = fmt.Errorf("%w: another member", ErrWrongHolder)
	// ErrRevoked is an ErrWrongHolder: the cluster has revoked the certificate.
	ErrRevoked = fmt.Errorf("%w: it was revoked", ErrWrongHolder)
	// ErrNoCertificate: the remote side presented no certificate.
	ErrNoCertificate = errors.New("no certificate presented")
)

// clockError returns an ErrClock about cert. subject names the certificate in the message.
func clockError(cert *x509.Certificate, subject string, now time.Time) error {
	if now.Before(cert.NotBefore) {
		return wording.Refuse(ErrClock, "%s is valid from %s and it is %s here: the clock of this host or of the peer is off by about %s",
			subject, wording.Time(cert.NotBefore), wording.Time(now), wording.Off(cert.NotBefore.Add(Backdate).Sub(now)))
	}
	return wording.Refuse(ErrClock, "%s expired at %s and it is %s here: it was not renewed, or the clock of this host or of the peer is off by about %s",
		subject, wording.Time(cert.NotAfter), wording.Time(now), wording.Off(now.Sub(cert.NotAfter)))
}

// Explain turns an error of a TLS handshake into one in the terms of conclave: trust domains,
// clocks and flags. trustDomain is the caller's own, "" if it has none. now is the caller's time.
// Explain returns errors that it does not know unchanged.
func Explain(err error, trustDomain string, now time.Time) error {
	var (
		verification *tls.CertificateVerificationError
		invalid      x509.CertificateInvalidError
		unknown      x509.UnknownAuthorityError
		host         x509.HostnameError
		alert        *net.OpError
	)

	var presented *x509.Certificate
	if errors.As(err, &verification) && len(verification.UnverifiedCertificates) > 0 {
		presented = verification.UnverifiedCertificates[0]
	}

	switch {
	case err == nil || IsExplained(err):
		return err
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired && invalid.Cert != nil:
		return clockError(invalid.Cert, "certificate of "+Holder(invalid.Cert), now)
	case errors.As(err, &unknown) && (presented != nil || unknown.Cert != nil):
		if presented == nil {
			presented = unknown.Cert
		}
		return ForeignError(presented, trustDomain)
	case errors.As(err, &host) && host.Certificate != nil:
		return wording.Refuse(ErrWrongHolder, "certificate of %s is not valid for %s: connect to one of its names or addresses (%s)",
			Holder(host.Certificate), host.Host, HostsIn(host.Certificate))
	case errors.As(err, &alert) && alert.Op == "remote error":
		return fmt.Errorf("the remote side rejected the connection (%w): see its log for the reason", err)
	}
	return err
}

// IsExplained reports whether an error already includes its remedy.
func IsExplained(err error) bool {
	known := []error{ErrForeign, ErrNotMember, ErrCertified, ErrWrongHolder, ErrNoCertificate, ErrClock}
	return slices.ContainsFunc(known, func(kind error) bool { return errors.Is(err, kind) })
}

// ForeignError returns an ErrForeign: no CA of trustDomain issued cert.
func ForeignError(cert *x509.Certificate, trustDomain string) error {
	n, err := NameOf(cert)
	switch {
	case err != nil && trustDomain == "":
		return wording.Refuse(ErrForeign, "certificate of %s is from a CA that is not trusted here (issuer %q): --trusted-ca-file, --cacert",
			Holder(cert), cert.Issuer.CommonName)
	case err != nil:
		return wording.Refuse(ErrForeign, "certificate of %s is of no trust domain (issuer %q), this cluster is %s: --cluster-secret-file must be the same file on every member",
			Holder(cert), cert.Issuer.CommonName, trustDomain)
	case trustDomain == "":
		return wording.Refuse(ErrForeign, "certificate of trust domain %s (%s) is from a CA that is not trusted here: --trusted-ca-file, --cacert",
			n.TrustDomain, n)
	case n.TrustDomain == trustDomain:
		return wording.Refuse(ErrForeign, "certificate of %s is from another CA of trust domain %s: either its data directory belongs to another cluster with the same secret, or this --cluster-secret-file is stale; use the current file or, after an eviction, a join token",
			n, trustDomain)
	}
	return wording.Refuse(ErrForeign, "certificate of trust domain %s (%s), this cluster is %s: --cluster-secret-file must be the same file on every member",
		n.TrustDomain, n, trustDomain)
}

// Holder names the holder of a certificate, as far as the certificate says.
func Holder(cert *x509.Certificate) string {
	if n, err := NameOf(cert); err == nil {
		return n.String()
	}
	return fmt.Sprintf("%q", cert.Subject.CommonName)
}

// HostsIn lists the names and addresses of a certificate.
func HostsIn(cert *x509.Certificate) string { return wording.List(Hosts(cert), 8) }

// IsUnknownAuthority reports whether a certificate was refused because no trusted CA signed it.
func IsUnknownAuthority(err error) bool {
	var unknown x509.UnknownAuthorityError
	return errors.As(err, &unknown)
}

var ErrNotPresented = wording.Refuse(ErrNoCertificate, "the remote side presented no certificate: the peer port is for members of the cluster only")
