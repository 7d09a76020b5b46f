package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// certs has one CA and one certificate for all members and the client, for flags that etcd and
// conclave share. A nil *certs means plaintext.
type certs struct {
	ca, cert, key string // files
	tls           *tls.Config
}

// newCerts creates a CA and certificates for rootUser and plainUser in dir. It returns the latter.
func newCerts(dir string) (*certs, error) {
	now := time.Now()
	root := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "bench CA"},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	rootKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	if err := writeCert(filepath.Join(dir, "ca.pem"), root, root, rootKey, rootKey); err != nil {
		return nil, err
	}

	for _, user := range []string{rootUser, plainUser} {
		if err := writeLeaf(dir, user, root, rootKey); err != nil {
			return nil, err
		}
	}
	return certsOf(dir, plainUser)
}

// writeLeaf writes a user's key and certificate, which members can use too.
func writeLeaf(dir, user string, ca *x509.Certificate, signer *ecdsa.PrivateKey) error {
	leaf := &x509.Certificate{
		Subject:   pkix.Name{CommonName: user},
		NotBefore: ca.NotBefore, NotAfter: ca.NotAfter, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		DNSNames:    []string{"localhost", "*." + srvDomain}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	if err := writeCert(filepath.Join(dir, user+".pem"), leaf, ca, key, signer); err != nil {
		return err
	}

	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return writePEM(filepath.Join(dir, user+"-key.pem"), "PRIVATE KEY", der)
}

// certsOf reads a user's files, which are named as by conclave cert issue.
func certsOf(dir, user string) (*certs, error) {
	return loadCerts(filepath.Join(dir, "ca.pem"), filepath.Join(dir, user+".pem"), filepath.Join(dir, user+"-key.pem"))
}

func writeCert(name string, cert, parent *x509.Certificate, key, signer *ecdsa.PrivateKey) error {
	der, err := x509.CreateCertificate(rand.Reader, cert, parent, &key.PublicKey, signer)
	if err != nil {
		return fmt.Errorf("sign %s: %w", name, err)
	}
	return writePEM(name, "CERTIFICATE", der)
}

func writePEM(name, kind string, der []byte) error {
	return os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
}

// loadCerts reads the files. Without any names it returns nil, which means plaintext.
func loadCerts(ca, cert, key string) (*certs, error) {
	if ca == "" {
		return nil, nil
	}

	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		return nil, err
	}

	text, err := os.ReadFile(ca)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s holds no certificate", ca)
	}

	return &certs{ca: ca, cert: cert, key: key, tls: &tls.Config{
		Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool,
		ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS12,
	}}, nil
}

func (c *certs) scheme() string {
	if c == nil {
		return "http://"
	}
	return "https://"
}

// memberFlags returns the flags for mutual TLS on both ports of etcd or conclave.
func (c *certs) memberFlags() []string {
	if c == nil {
		return nil
	}
	return []string{
		"--cert-file", c.cert, "--key-file", c.key, "--trusted-ca-file", c.ca, "--client-cert-auth",
		"--peer-cert-file", c.cert, "--peer-key-file", c.key, "--peer-trusted-ca-file", c.ca, "--peer-client-cert-auth",
	}
}

func (c *certs) emptyServerFlags() []string {
	if c == nil {
		return nil
	}
	return []string{"-ca", c.ca, "-cert", c.cert, "-key", c.key}
}

func (c *certs) dialOption() grpc.DialOption {
	if c == nil {
		return grpc.WithTransportCredentials(insecure.NewCredentials())
	}
	return grpc.WithTransportCredentials(credentials.NewTLS(c.tls))
}
