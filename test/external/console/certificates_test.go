package console_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// authority is a CA of the tests, with its files in dir.
type authority struct {
	t    testing.TB
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t testing.TB) *authority {
	t.Helper()
	a := &authority{t: t, dir: t.TempDir()}
	a.cert, a.key = a.issue("ca", &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
	return a
}

// issue writes NAME.pem and NAME-key.pem.
func (a *authority) issue(name string, template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}

	template.Subject = pkix.Name{CommonName: name}
	template.SerialNumber = big.NewInt(time.Now().UnixNano())
	template.NotBefore = time.Now().Add(-time.Hour)
	template.NotAfter = time.Now().Add(24 * time.Hour)
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = template, key
	}

	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	if err != nil {
		a.t.Fatal(err)
	}

	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		a.t.Fatal(err)
	}
	for file, block := range map[string]*pem.Block{name + ".pem": {Type: "CERTIFICATE", Bytes: der}, name + "-key.pem": {Type: "PRIVATE KEY", Bytes: private}} {
		if err := os.WriteFile(a.file(file), pem.EncodeToMemory(block), 0o600); err != nil {
			a.t.Fatal(err)
		}
	}

	cert, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return cert, key
}

func (a *authority) file(name string) string { return filepath.Join(a.dir, name) }

// launchMember starts a member that requires client certificates and authentication. Root's password is
// "secret-of-root". The second result is the console's address for browsers without a certificate.
func (a *authority) launchMember() (*member, string) {
	a.t.Helper()
	a.issue("server", &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}})
	a.issue("root", &x509.Certificate{KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})

	console := "https://" + testkit.Addr(a.t)
	m := launchMembers(a.t, 1, "https", func(int) []string {
		return []string{"--cert-file", a.file("server.pem"), "--key-file", a.file("server-key.pem"), "--trusted-ca-file", a.file("ca.pem"),
			"--client-cert-auth", "--listen-console-urls", console}
	})[0]
	m.clientFlags = append(m.clientFlags, "--cacert", a.file("ca.pem"), "--cert", a.file("root.pem"), "--key", a.file("root-key.pem"))
	m.api = a.client("root")
	m.awaitReady()

	m.run("user", "add", "root:secret-of-root")
	m.run("user", "grant-role", "root", "root")
	m.run("auth", "enable")
	return m, console
}

// client returns a client that authenticates as a user.
func (a *authority) client(user string) *http.Client {
	a.t.Helper()
	pair, err := tls.LoadX509KeyPair(a.file(user+".pem"), a.file(user+"-key.pem"))
	if err != nil {
		a.t.Fatal(err)
	}

	ca, err := os.ReadFile(a.file("ca.pem"))
	if err != nil {
		a.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}, MaxIdleConnsPerHost: 16}}
}

// browserSetup prepares a browser that trusts the CA and has the users' certificates. It presents the first
// one to the members at urls without a prompt.
func (a *authority) browserSetup(urls []string, users ...string) func(home string) {
	return func(home string) {
		a.t.Helper()
		store := filepath.Join(home, ".pki", "nssdb")
		if err := os.MkdirAll(store, 0o700); err != nil {
			a.t.Fatal(err)
		}

		a.tool("certutil", "-N", "-d", "sql:"+store, "--empty-password")
		a.tool("certutil", "-A", "-d", "sql:"+store, "-n", "ca", "-t", "C,,", "-i", a.file("ca.pem"))
		for _, user := range users {
			a.tool("openssl", "pkcs12", "-export", "-in", a.file(user+".pem"), "-inkey", a.file(user+"-key.pem"), "-name", user, "-out", a.file(user+".p12"), "-passout", "pass:")
			a.tool("pk12util", "-i", a.file(user+".p12"), "-d", "sql:"+store, "-W", "")
		}
		if len(users) > 0 {
			a.autoSelectCertificate(home, urls)
		}
	}
}

// autoSelectCertificate writes the per-profile equivalent of the machine-wide policy AutoSelectCertificateForUrls.
func (a *authority) autoSelectCertificate(home string, urls []string) {
	a.t.Helper()
	sites := map[string]any{}
	for _, u := range urls {
		sites[u+",*"] = map[string]any{"setting": map[string]any{"filters": []any{map[string]any{}}}}
	}
	text, err := json.Marshal(map[string]any{"profile": map[string]any{"content_settings": map[string]any{"exceptions": map[string]any{"auto_select_certificate": sites}}}})
	if err != nil {
		a.t.Fatal(err)
	}

	dir := filepath.Join(home, "profile", "Default")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		a.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "Preferences"), text, 0o600); err != nil {
		a.t.Fatal(err)
	}
}

func (a *authority) tool(name string, args ...string) {
	a.t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		a.t.Fatalf("%s %v: %v\n%s(Debian's packages libnss3-tools and openssl have the programs)", name, args, err, out)
	}
}
