package pemfile

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
)

var (
	errPKCS12 = errors.New("a PKCS#12 archive (.p12, .pfx): convert it to PEM with `openssl pkcs12 -in FILE -nodes -out NEW` and use the new file")
	errPKCS7  = errors.New("a PKCS#7 archive (.p7b) without a readable certificate: export it again with its certificates")
)

// oidSignedData is the content type of PKCS#7 archives (RFC 2315, section 14).
var oidSignedData = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 2}

// kinds lists the objects that a DER file may hold, with the names of their PEM blocks.
var kinds = []struct {
	block string
	is    func(der []byte) bool
}{
	{"CERTIFICATE", func(der []byte) bool { _, err := x509.ParseCertificate(der); return err == nil }},
	{"X509 CRL", isRevocationList},
	{"PRIVATE KEY", func(der []byte) bool { _, err := x509.ParsePKCS8PrivateKey(der); return err == nil }},
	{"RSA PRIVATE KEY", func(der []byte) bool { _, err := x509.ParsePKCS1PrivateKey(der); return err == nil }},
	{"EC PRIVATE KEY", func(der []byte) bool { _, err := x509.ParseECPrivateKey(der); return err == nil }},
	{"PUBLIC KEY", func(der []byte) bool { _, err := x509.ParsePKIXPublicKey(der); return err == nil }},
	{"CERTIFICATE REQUEST", func(der []byte) bool { _, err := x509.ParseCertificateRequest(der); return err == nil }},
	{"ENCRYPTED PRIVATE KEY", isEncryptedKey},
}

// fromDER converts a DER file to PEM blocks. It returns nil and no error if the content is not DER of a
// known kind: a short text can be a valid sequence by chance.
func fromDER(b []byte) ([]*pem.Block, error) {
	var outer asn1.RawValue
	rest, err := asn1.Unmarshal(b, &outer)
	isSequence := err == nil && outer.Tag == asn1.TagSequence && outer.IsCompound
	if !isSequence || len(rest) > 0 {
		return nil, nil
	}

	for _, k := range kinds {
		if k.is(b) {
			return []*pem.Block{{Type: k.block, Bytes: b}}, nil
		}
	}
	if isArchive(b) {
		return fromArchive(b)
	}

	var version int // 3 in PKCS#12 (RFC 7292, section 4)
	if _, err := asn1.Unmarshal(outer.Bytes, &version); err == nil && version == 3 {
		return nil, errPKCS12
	}
	return nil, nil
}

// contentInfo is the outer structure of a PKCS#7 archive (RFC 2315, section 7).
type contentInfo struct {
	Type    asn1.ObjectIdentifier
	Content asn1.RawValue `asn1:"optional"`
}

func isArchive(der []byte) bool {
	var info contentInfo
	_, err := asn1.Unmarshal(der, &info)
	return err == nil && info.Type.Equal(oidSignedData)
}

// fromArchive returns the certificates of a PKCS#7 archive, without verifying signatures. It does not use cfssl's
// parser, which also requires revocation lists.
func fromArchive(der []byte) (blocks []*pem.Block, err error) {
	var info contentInfo
	var signed struct { // section 9.1; what follows the certificates is left out
		Version      int
		Digests      asn1.RawValue
		Content      asn1.RawValue
		Certificates asn1.RawValue `asn1:"optional,tag:0"`
	}

	if _, err = asn1.Unmarshal(der, &info); err == nil {
		_, err = asn1.Unmarshal(info.Content.Bytes, &signed)
	}
	certs, parseErr := x509.ParseCertificates(signed.Certificates.Bytes)
	if err != nil || parseErr != nil || len(certs) == 0 {
		return nil, errPKCS7
	}

	for _, cert := range certs {
		blocks = append(blocks, &pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
	}
	return blocks, nil
}

// isRevocationList also accepts version 1, which x509.ParseRevocationList refuses.
func isRevocationList(der []byte) bool {
	_, err := x509.ParseDERCRL(der) //nolint:staticcheck // the only parser of both versions
	return err == nil
}

// isEncryptedKey recognizes EncryptedPrivateKeyInfo (RFC 5958, section 3).
func isEncryptedKey(der []byte) bool {
	var info struct {
		Algorithm struct {
			Algorithm  asn1.ObjectIdentifier
			Parameters asn1.RawValue `asn1:"optional"`
		}
		Data []byte
	}
	rest, err := asn1.Unmarshal(der, &info)
	return err == nil && len(rest) == 0
}
