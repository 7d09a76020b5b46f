package certificate

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"slices"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// Revocations are the certificates that the revocation lists of a file revoke.
type Revocations struct {
	// byIssuer holds the serial numbers each issuer has revoked, by the issuer's name.
	byIssuer map[string]map[string]bool
	// all holds the serial numbers of all lists. They apply to certificates of an issuer that has no list in
	// the file, as in etcd, which ignores issuers.
	all map[string]bool
	// indirect says that a list revokes certificates of other issuers. Then every list counts for
	// every issuer.
	indirect bool
}

// errNoCRL means that a file contains no revocation list.
var errNoCRL = errors.New("not a certificate revocation list in DER or PEM form")

// oidCertificateIssuer marks entries of an indirect list, which revoke certificates
// of other issuers (RFC 5280, section 5.3.3).
var oidCertificateIssuer = asn1.ObjectIdentifier{2, 5, 29, 29}

// ParseRevocations reads all lists of a file. One that cannot be read is an error:
// without it revoked certificates would be accepted.
func ParseRevocations(content []byte) (*Revocations, error) {
	blocks, err := pemfile.Blocks(content)
	if err != nil {
		return nil, err
	}
	r := &Revocations{byIssuer: map[string]map[string]bool{}, all: map[string]bool{}}
	for i, block := range blocks {
		if block.Type == pemfile.Certificate { // of the CA, which some tools put beside its list
			continue
		}
		if !r.add(block.Bytes) {
			return nil, fmt.Errorf("block %d of %d (%.40q) is %w", i+1, len(blocks), block.Type, errNoCRL)
		}
	}
	if len(r.byIssuer) == 0 {
		return nil, errNoCRL
	}
	return r, nil
}

// add adds the certificates that one list revokes. It returns false if der is not a CRL.
func (r *Revocations) add(der []byte) bool {
	if list, err := x509.ParseRevocationList(der); err == nil {
		r.addIssuer(list.Issuer)
		for _, e := range list.RevokedCertificateEntries {
			r.revoke(list.Issuer, e.SerialNumber, e.Extensions)
		}
		return true
	}

	// The newer parser refuses lists of version 1, which openssl writes by default.
	old, err := x509.ParseDERCRL(der) //nolint:staticcheck // see above
	if err != nil {
		return false
	}

	var issuer pkix.Name
	issuer.FillFromRDNSequence(&old.TBSCertList.Issuer)
	r.addIssuer(issuer)
	for _, e := range old.TBSCertList.RevokedCertificates {
		r.revoke(issuer, e.SerialNumber, e.Extensions)
	}
	return true
}

// addIssuer notes that an issuer has a list, which may be empty.
func (r *Revocations) addIssuer(name pkix.Name) {
	if r.byIssuer[name.String()] == nil {
		r.byIssuer[name.String()] = map[string]bool{}
	}
}

func (r *Revocations) revoke(issuer pkix.Name, serial *big.Int, extensions []pkix.Extension) {
	number := string(serial.Bytes())
	r.all[number] = true
	r.byIssuer[issuer.String()][number] = true
	r.indirect = r.indirect || slices.ContainsFunc(extensions, func(e pkix.Extension) bool { return e.Id.Equal(oidCertificateIssuer) })
}

// Has reports whether a certificate is revoked.
func (r *Revocations) Has(cert *x509.Certificate) bool {
	serials, listed := r.byIssuer[cert.Issuer.String()]
	if !listed || r.indirect {
		serials = r.all
	}
	return serials[string(cert.SerialNumber.Bytes())]
}

// Refuse returns an error if one of the certificates is revoked. file is the name of the file
// with the lists.
func (r *Revocations) Refuse(presented []*x509.Certificate, file string) error {
	for _, cert := range presented {
		if r.Has(cert) {
			return wording.Refuse(ErrRevoked, "certificate of %s with serial %x is revoked by %s", Holder(cert), cert.SerialNumber, file)
		}
	}
	return nil
}
