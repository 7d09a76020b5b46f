package pki

import (
	"crypto/x509"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/renewals"
)

// CheckRenewable returns an error if renewing cert with the CA in a data directory could bring back access that
// was removed. Call CatchUp first. Errors: certificate.ErrRevoked, certificate.ErrForeign.
func CheckRenewable(dataDir string, cert *x509.Certificate) error {
	_, known, err := loadGenerations(dataDir)
	if err != nil {
		return err
	}
	signer := (&keyring{known: known}).signerOf(cert)
	if signer == nil {
		return certificate.ErrForeign
	}
	list, err := renewals.Load(mirrorPath(dataDir, mirrorRenewals))
	if list != nil && !list.Allows(cert, signer.distrusted) {
		return certificate.ErrRevoked
	}
	return err
}

// KnowsRevocations reports whether a data directory has the revocations, which members before 0.4.0 do not write.
// Without them, CheckRenewable checks only the CA.
func KnowsRevocations(dataDir string) bool {
	list, _ := renewals.Load(mirrorPath(dataDir, mirrorRenewals)) // an unreadable file counts as none
	return list != nil
}

// RetiredCAs returns the peer and client CAs in a data directory that are retired, with the CAs above them.
func RetiredCAs(dataDir string) (retired []*x509.Certificate, err error) {
	_, known, err := loadGenerations(dataDir)
	for _, g := range known {
		if g.retired {
			retired = append(retired, g.peer, g.clientCA)
			retired = append(retired, g.issuers...)
		}
	}
	return retired, err
}
