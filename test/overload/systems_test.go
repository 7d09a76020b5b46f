package overload_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/test/overload"
	"github.com/conclave-kv/conclave/test/testproc"
)

// systems start the members, which run until ctx is done.
var systems = map[string]func(context.Context, *testing.T, []*member) overload.Target{
	"conclave": startConclave,
	"etcd":     startEtcd,
}

func launch(ctx context.Context, members []*member, command ...string) (urls []testproc.URLs) {
	initial := testproc.InitialCluster(members, (*member).Peer)
	for _, m := range members {
		m.setCommand(slices.Concat(command, []string{"--initial-cluster", initial, "--enable-pprof"}))
		m.start(ctx)
		urls = append(urls, m.URLs)
	}
	return urls
}

func startConclave(ctx context.Context, t *testing.T, members []*member) overload.Target {
	conclave := testproc.Binary(t)
	dir := t.TempDir()
	secret := filepath.Join(dir, "cluster.secret")
	testproc.Run(t, dir, conclave, "cluster-secret", "new", "--out", secret)
	urls := launch(ctx, members, conclave, "--cluster-secret-file", secret,
		"--backup-to", "file://"+t.TempDir()+"?shared=true", "--backup-continuous",
		"--audit-log", "audit.log", "--audit-rotation-config-json", `{"maxsize": 100, "maxbackups": 2}`)

	var root *clientv3.SecureConfig
	issue := func(user string) *tls.Config {
		out := t.TempDir()
		testproc.Retry(t, dir, "", conclave, "cert", "issue", "--profile", "client", "--cn", user,
			"--cluster-secret-file", secret, "--data-dir", members[0].DataDir, "--out", out)
		files := &clientv3.SecureConfig{
			Cacert: filepath.Join(out, "ca.pem"), Cert: filepath.Join(out, user+".pem"), Key: filepath.Join(out, user+"-key.pem"),
		}
		if user == "root" {
			root = files
		}
		return loadTLS(t, files)
	}

	asRoot := func(args []string) []string {
		connect := []string{"--endpoints", urls[0].ClientURL, "--cacert", root.Cacert, "--cert", root.Cert, "--key", root.Key}
		return slices.Concat([]string{conclave}, connect, args)
	}
	return overload.Target{
		Members: urls, TLS: issue,
		Command: func(args ...string) { testproc.Retry(t, dir, "", asRoot(args)...) },
		Try:     func(args ...string) (string, error) { return testproc.Try(dir, "", asRoot(args)...) },
	}
}

func loadTLS(t *testing.T, files *clientv3.SecureConfig) *tls.Config {
	cert, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	testkit.Must(t, err)
	ca, err := os.ReadFile(files.Cacert)
	testkit.Must(t, err)
	return clientTLS(ca, cert)
}

func clientTLS(caPEM []byte, cert tls.Certificate) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(caPEM)
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cert}}
}

// startEtcd tunes etcd for the limit, as an operator would. By default, its garbage collector does not know the
// limit, and it keeps thousands of log entries in memory, however large they are.
func startEtcd(ctx context.Context, t *testing.T, members []*member) overload.Target {
	ca := pkitest.NewCA(t, certificate.AuthorityOptions{Now: time.Now()})
	caPEM := certificate.EncodeCertificates(ca.Certificate())
	server := issueForEtcd(t, ca, "")
	keyPEM, err := certificate.EncodeKey(server.PrivateKey.(crypto.Signer))
	testkit.Must(t, err)
	caFile := pkitest.WriteFile(t, "ca.pem", caPEM)
	certFile := pkitest.WriteFile(t, "etcd.pem", certificate.EncodeCertificates(server.Leaf))
	keyFile := pkitest.WriteFile(t, "etcd-key.pem", keyPEM)

	goLimit := fmt.Sprintf("GOMEMLIMIT=%.0fMiB", 0.8*float64(members[0].limits.memory>>20))
	urls := launch(ctx, members, "env", goLimit, testproc.Tool(t, "etcd"),
		"--snapshot-count", "50", "--snapshot-catchup-entries", "50", "--log-level", "error",
		"--client-cert-auth", "--trusted-ca-file", caFile, "--cert-file", certFile, "--key-file", keyFile,
		"--peer-client-cert-auth", "--peer-trusted-ca-file", caFile, "--peer-cert-file", certFile, "--peer-key-file", keyFile)
	return overload.Target{Members: urls, Etcd: true, TLS: func(user string) *tls.Config {
		return clientTLS(caPEM, issueForEtcd(t, ca, user))
	}}
}

// issueForEtcd issues a certificate for both servers and clients, whose name may be empty.
func issueForEtcd(t *testing.T, ca *certificate.Authority, name string) tls.Certificate {
	key := pkitest.NewKey(t)
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore:   ca.Certificate().NotBefore,
		NotAfter:    ca.Certificate().NotAfter,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.Certificate(), key.Public(), pkitest.KeyOf(t, ca))
	testkit.Must(t, err)
	leaf, err := x509.ParseCertificate(der)
	testkit.Must(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}
