package certificate

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// Renewal returns the request for a certificate like the given one: with the same holder and names, and
// the lifetime that was requested for it. The caller has to add CSR and Now.
func Renewal(cert *x509.Certificate) (Request, error) {
	r := Request{CN: cert.Subject.CommonName, Lifetime: requestedLifetime(cert)}
	server := slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	client := slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	switch {
	case cert.IsCA:
		return r, wording.Refuse(ErrRequest, "%q is a CA certificate", cert.Subject.CommonName)
	case IsLogin(cert):
		return r, wording.Refuse(ErrRequest, "this certificate was issued for an OIDC token and cannot be renewed: log in again with conclave cert request")
	case server && client:
		r.Profile = ProfilePeer
	case server:
		r.Profile = ProfileServer
	case client:
		r.Profile = ProfileClient
	default:
		return r, wording.Refuse(ErrRequest, "the certificate of %s is for neither servers nor clients", Holder(cert))
	}

	if n, err := NameOf(cert); err == nil {
		r.Member = n.Member
	}
	r.Hosts = Hosts(cert)
	if r.Lifetime <= 0 {
		return r, fmt.Errorf("%w: its validity period is empty", ErrRequest)
	}
	return r, nil
}

// HasKey reports whether a file with a certificate also contains a private key.
func HasKey(text []byte) bool {
	blocks, _ := pemfile.Blocks(text) // a damaged block is not a key
	return slices.ContainsFunc(blocks, func(b *pem.Block) bool { return strings.HasSuffix(b.Type, pemfile.Key) })
}

// RenewAt returns when to renew a certificate: after two thirds of its life, up to a twentieth
// earlier, so that members started together do not renew together. The deviation
// follows from the serial number, so that it is the same after a restart. It is never later,
// because a timer needs time to run before the cluster warns, when 30% of the life is left.
func RenewAt(cert *x509.Certificate) time.Time {
	life := lifetimeOf(cert)

	// The last 16 bits of the serial number select the fraction of the maximum jitter.
	serial := cert.SerialNumber.Bytes()
	var serialBits int64
	for _, b := range serial[max(0, len(serial)-2):] {
		serialBits = serialBits<<8 | int64(b)
	}
	jitter := time.Duration(float64(life) / 20 * float64(serialBits) / (1 << 16))
	return cert.NotAfter.Add(-jitter - life/3)
}

// lifetimeOf returns the lifetime of a certificate, from issuance to expiry.
func lifetimeOf(cert *x509.Certificate) time.Duration {
	begin := cert.NotBefore.Add(Backdate)
	if !begin.Before(cert.NotAfter) {
		begin = cert.NotBefore // of another CA, which does not backdate
	}
	return cert.NotAfter.Sub(begin)
}

// ExpiresSoon reports whether a certificate is overdue for renewal: a third of its life or less is
// left, and the time has passed at which a member would have renewed it.
func ExpiresSoon(cert *x509.Certificate, now time.Time) bool {
	life := lifetimeOf(cert)
	// A grace period of 1% of the lifetime lets a scheduled renewal finish first.
	return cert.NotAfter.Sub(now) <= life/3 && now.After(RenewAt(cert).Add(life/100))
}
