package adoption

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

type oldCertificate struct {
	cert  *x509.Certificate
	key   *ecdsa.PrivateKey
	chain []byte // PEM; empty for the root
}

// issueOldCertificates fills the directory old with a root, an intermediate CA, and the certificates of that CA.
// The server certificate covers localhost and the given addresses.
func (c *cluster) issueOldCertificates(serverIPs ...net.IP) {
	ca := x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	issuer := c.issueOld("intermediate", ca, c.issueOld("ca", ca, nil))
	c.issueOld("server", x509.Certificate{DNSNames: []string{"localhost"}, IPAddresses: serverIPs}, issuer)
	c.issueOld("peer", x509.Certificate{DNSNames: []string{"localhost"}, IPAddresses: []net.IP{{127, 0, 0, 1}}}, issuer)
	c.issueOld("root", x509.Certificate{}, issuer)
	c.issueOld("app", x509.Certificate{}, issuer)
}

// issueOld writes NAME.crt and NAME.key. Without an issuer, the certificate is self-signed.
func (c *cluster) issueOld(name string, template x509.Certificate, issuer *oldCertificate) *oldCertificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Must(c.t, err)

	template.Subject = pkix.Name{CommonName: name}
	template.NotBefore = time.Now().Add(-time.Hour)
	template.NotAfter = time.Now().AddDate(1, 0, 0)
	issued := &oldCertificate{cert: &template, key: key}
	if issuer == nil {
		issuer = issued
	}

	der, err := x509.CreateCertificate(rand.Reader, &template, issuer.cert, key.Public(), issuer.key)
	testkit.Must(c.t, err)
	issued.cert, err = x509.ParseCertificate(der)
	testkit.Must(c.t, err)

	chain := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), issuer.chain...)
	if issuer != issued {
		issued.chain = chain
	}

	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	testkit.Must(c.t, err)
	c.write(c.path("old/"+name+".crt"), chain)
	c.write(c.path("old/"+name+".key"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
	return issued
}

// pemBlocks returns the decoded blocks of a file.
func (c *cluster) pemBlocks(path string) (blocks [][]byte) {
	for block, rest := pem.Decode(c.read(path)); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, block.Bytes)
	}
	if len(blocks) == 0 {
		c.t.Fatalf("%s has no PEM block", path)
	}
	return blocks
}
