package embed_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/embed"
)

// Both ports use mutual TLS. One self-signed certificate identifies the member and the client.
func Example_tls() {
	dir, err := os.MkdirTemp("", "certificates-")
	check(err)
	defer os.RemoveAll(dir)
	certFile := filepath.Join(dir, "cert.pem")
	keyFile := filepath.Join(dir, "key.pem")
	writeCertificate(certFile, keyFile)

	ctx := context.Background()
	cluster, err := embed.Start(ctx, embed.Config{
		Configure: func(_ int, member *daemon.Config) {
			// With TrustedCAFile, the other side must present a certificate.
			files := daemon.TLSFiles{CertFile: certFile, KeyFile: keyFile, TrustedCAFile: certFile}
			member.ClientTLS = files
			member.PeerTLS = files
			member.ListenClientURLs = daemon.MustParseURLs("https://127.0.0.1:0")
			member.ListenPeerURLs = daemon.MustParseURLs("https://127.0.0.1:0")
		},
	})
	check(err)
	defer cluster.Close()

	// cluster.Client has no TLS settings, so create another client.
	cert, err := tls.LoadX509KeyPair(certFile, keyFile)
	check(err)
	roots := x509.NewCertPool()
	roots.AddCert(cert.Leaf)
	client, err := clientv3.New(clientv3.Config{
		Endpoints: cluster.Endpoints(),
		TLS:       &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: roots},
	})
	check(err)
	defer client.Close()

	_, err = client.Put(ctx, "greeting", "hello")
	check(err)
	resp, err := client.Get(ctx, "greeting")
	check(err)
	fmt.Printf("%s\n", resp.Kvs[0].Value)
	// Output: hello
}

// writeCertificate generates a key and a self-signed certificate for 127.0.0.1.
func writeCertificate(certFile, keyFile string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	check(err)

	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "example"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore:   time.Now(),
		NotAfter:    time.Now().Add(time.Hour),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(err)

	check(os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600))
	check(os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}), 0o600))
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
