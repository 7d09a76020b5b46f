package certificate

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
)

var (
	oidCommonName       = asn1.ObjectIdentifier{2, 5, 4, 3}
	oidBasicConstraints = asn1.ObjectIdentifier{2, 5, 29, 19}
)

// MaxCSR bounds a certificate request, in bytes.
const MaxCSR = 32 << 10

// checkCSR verifies a certificate request. The certificate gets only its key. It rejects a request for other names,
// or to be a CA, because the holder could assume that the certificate has them. It ignores what tools add by default:
// other extensions, and the subject's attributes besides the common name.
func (p *plan) checkCSR(b []byte) (der []byte, err error) {
	if block, _ := pem.Decode(b); block != nil {
		b = block.Bytes
	}
	if len(b) > MaxCSR {
		return nil, fmt.Errorf("CSR: %d bytes are more than a PKCS#10 request needs, at most %d", len(b), MaxCSR)
	}
	r, err := x509.ParseCertificateRequest(b)
	if err != nil {
		return nil, errors.New("CSR: not a PKCS#10 certificate request in DER or PEM form")
	}

	// The key first: a signature with an RSA key of 100,000 bits takes long to verify.
	if err := CheckPublicKey(r.PublicKey); err != nil {
		return nil, fmt.Errorf("CSR: %w", err)
	}
	if err := r.CheckSignature(); err != nil {
		return nil, errors.New("CSR: its signature is not by its own key")
	}

	if i := slices.IndexFunc(r.Extensions, asksToBeCA); i >= 0 {
		return nil, fmt.Errorf("CSR asks to be a CA (extension %v): leave out CA:TRUE and keyCertSign", r.Extensions[i].Id)
	}
	return r.Raw, p.checkNames(r)
}

// asksToBeCA reports whether a requested extension would allow signing certificates, or is malformed and might.
func asksToBeCA(ext pkix.Extension) bool {
	switch {
	case ext.Id.Equal(oidBasicConstraints):
		var constraints struct {
			IsCA       bool `asn1:"optional"`
			MaxPathLen int  `asn1:"optional"`
		}
		_, err := asn1.Unmarshal(ext.Value, &constraints)
		return err != nil || constraints.IsCA

	case ext.Id.Equal(caKeyUsage.Id):
		const keyCertSign = 5 // RFC 5280, section 4.2.1.3
		var usage asn1.BitString
		_, err := asn1.Unmarshal(ext.Value, &usage)
		return err != nil || usage.At(keyCertSign) == 1
	}
	return false
}

// checkNames rejects a request for a name that the certificate will not have.
func (p *plan) checkNames(r *x509.CertificateRequest) error {
	for _, attr := range r.Subject.Names {
		if attr.Type.Equal(oidCommonName) && attr.Value != p.cn {
			return fmt.Errorf("CSR asks for the subject %q: leave it out or make it CN=%s (--cn)", r.Subject, p.cn)
		}
	}

	// step and openssl's email:copy repeat the subject among the alternative names.
	for _, address := range r.EmailAddresses {
		inSubject := slices.ContainsFunc(r.Subject.Names, func(attr pkix.AttributeTypeAndValue) bool { return attr.Value == address })
		if !inSubject {
			return fmt.Errorf("CSR asks for the e-mail address %q: leave it out", address)
		}
	}

	requested := slices.Clone(r.DNSNames)
	for _, ip := range r.IPAddresses {
		requested = append(requested, ip.String())
	}
	for _, u := range r.URIs {
		requested = append(requested, u.String())
	}

	isClient := len(p.hosts) == 0
	for _, name := range requested {
		switch {
		case name == "": // cfssl's "hosts": [""]
		case name == p.uri, slices.Contains(p.hosts, strings.ToLower(name)):
		case isClient && strings.EqualFold(name, p.cn):
		case isClient:
			return fmt.Errorf("CSR asks for the name %q, but a client certificate names only its user: leave it out, or use --profile server", name)
		default:
			return fmt.Errorf("CSR asks for the name %q: leave it out or add it to --hosts", name)
		}
	}
	return nil
}

// CheckPublicKey rejects keys that are too weak or that TLS does not use.
func CheckPublicKey(pub any) error {
	switch k := pub.(type) {
	case *ecdsa.PublicKey:
		if k.Curve.Params().BitSize >= 256 {
			return nil
		}
		return fmt.Errorf("ECDSA key on %s is too weak, use P-256", k.Curve.Params().Name)
	case ed25519.PublicKey:
		return nil
	case *rsa.PublicKey:
		if n := k.N.BitLen(); n < 2048 || n > 8192 {
			return fmt.Errorf("RSA key of %d bits, use 2048 to 8192, or ECDSA P-256", n)
		}
		return nil
	}
	return fmt.Errorf("key of type %T, use ECDSA P-256", pub)
}

// ParseRequest parses a PKCS#10 request, DER or PEM. It does not check the signature.
func ParseRequest(request []byte) (*x509.CertificateRequest, error) {
	if block, _ := pem.Decode(request); block != nil {
		request = block.Bytes
	}
	return x509.ParseCertificateRequest(request)
}
