package api

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"flag"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/net/http2"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestMain(m *testing.M) { testkit.RunParallel(m) }

// testPKI is one CA with a server and a client certificate.
type testPKI struct {
	dir    string // ca.pem, cert.pem, key.pem (the client's)
	server *tls.Config
	client *tls.Config
	issue  func(t testing.TB, cn string, notAfter time.Time) tls.Certificate
}

func newTestPKI(t testing.TB) *testPKI {
	t.Helper()
	caKey := newKey(t)
	ca := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test ca"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	caDER, err := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	must(t, err)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(pemOf("CERTIFICATE", caDER))

	var issued atomic.Int64 // concurrent handshakes issue certificates
	p := &testPKI{dir: t.TempDir()}
	p.issue = func(t testing.TB, cn string, notAfter time.Time) tls.Certificate {
		t.Helper()
		serial := 1 + issued.Add(1)
		key := newKey(t)
		tmpl := &x509.Certificate{
			SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: cn},
			NotBefore: time.Now().Add(-time.Hour), NotAfter: notAfter,
			KeyUsage:    x509.KeyUsageDigitalSignature,
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
			IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"localhost"},
		}
		der, err := x509.CreateCertificate(rand.Reader, tmpl, ca, key.Public(), caKey)
		must(t, err)
		return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	}

	expiry := time.Now().Add(time.Hour)
	p.server = &tls.Config{Certificates: []tls.Certificate{p.issue(t, "server", expiry)}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}
	clientCert := p.issue(t, "alice", expiry)
	p.client = &tls.Config{Certificates: []tls.Certificate{clientCert}, RootCAs: pool}

	keyDER, err := x509.MarshalPKCS8PrivateKey(clientCert.PrivateKey)
	must(t, err)
	for name, data := range map[string][]byte{
		"ca.pem": pemOf("CERTIFICATE", caDER), "cert.pem": pemOf("CERTIFICATE", clientCert.Certificate[0]), "key.pem": pemOf("PRIVATE KEY", keyDER),
	} {
		must(t, os.WriteFile(filepath.Join(p.dir, name), data, 0o600))
	}
	return p
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	return k
}

func pemOf(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

var must = testkit.Must

// fixture is a running server with its own ports.
type fixture struct {
	*Server
	backend *fakeBackend
	pki     *testPKI // nil without https
	log     *testkit.Buffer
	urls    []url.URL // client URLs as bound
	metrics []url.URL
}

// Connection prefaces and ALPN protocols that clients send.
const (
	preface             = http2.ClientPreface
	debugPreface        = "DEBUG * CONCLAVE/1.0\r\n\r\n"
	debugProtocol       = "conclave-debug/1"
	protoH2, protoHTTP1 = "h2", "http/1.1"
)

var grpcGo = flag.Bool("grpc-go", false, "serve clients with grpc-go's server, as --client-server grpc does")

// start runs a server with one client socket for the schemes (all on one
// port) and one metrics socket; it is closed and checked for leaked
// goroutines at the end of the test.
func start(t testing.TB, schemes string, change func(*Options)) *fixture {
	t.Helper()
	awaitGoroutines := trackGoroutines(t)
	f := &fixture{backend: newFakeBackend(), log: &testkit.Buffer{}}

	cfg := listener.Config{MetricsURLs: parseURLs(t, "http://127.0.0.1:0")}
	addr := testkit.Addr(t) // tests bind it again after Close
	for _, s := range strings.Fields(schemes) {
		cfg.ClientURLs = append(cfg.ClientURLs, parseURLs(t, s+"://"+addr)...)
	}
	ls, err := listener.Listen(cfg)
	must(t, err)

	o := Options{
		Backend: f.backend, Listeners: ls, Registry: prometheus.NewRegistry(),
		Log: zerolog.New(f.log).Level(zerolog.DebugLevel), StopTimeout: 2 * time.Second, GRPCServer: *grpcGo,
	}
	if strings.Contains(schemes, "https") {
		f.pki = newTestPKI(t)
		o.TLS = f.pki.server
	}
	if change != nil {
		change(&o)
	}

	f.Server, err = New(o)
	must(t, err)
	f.urls = ls.ClientURLs()
	f.metrics = ls.MetricsURLs()

	served := make(chan error, 1)
	go func() { served <- f.Serve() }()
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
		awaitGoroutines()
	})
	return f
}

// parseURLs parses URLs that are known to be valid.
func parseURLs(t testing.TB, raw ...string) []url.URL {
	t.Helper()
	var out []url.URL
	for _, r := range raw {
		u, err := url.Parse(r)
		must(t, err)
		out = append(out, *u)
	}
	return out
}

// addr returns the host:port of the client socket.
func (f *fixture) addr() string { return f.urls[0].Host }

// etcd returns etcd's own client. It is closed at the end of the test.
func (f *fixture) etcd(t testing.TB, u url.URL) *clientv3.Client {
	t.Helper()
	cfg := clientv3.Config{Endpoints: []string{u.String()}, Logger: zap.NewNop(), DialTimeout: time.Minute}
	if u.Scheme == "https" {
		cfg.TLS = f.pki.client.Clone()
	}
	c, err := clientv3.New(cfg)
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// trackGoroutines returns a function that waits for all goroutines that the caller starts from now
// on, directly or indirectly. They inherit a label, which distinguishes them from those of parallel
// tests.
func trackGoroutines(t testing.TB) (await func()) {
	label := rand.Text()
	pprof.SetGoroutineLabels(pprof.WithLabels(t.Context(), pprof.Labels("fixture", label)))
	return func() {
		pprof.SetGoroutineLabels(t.Context())
		testkit.UntilNoError(t, time.Minute, "the fixture's goroutines exit", func() error {
			var stacks strings.Builder
			must(t, pprof.Lookup("goroutine").WriteTo(&stacks, 1))
			for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
				if strings.Contains(stack, label) {
					return errors.New(stack)
				}
			}
			return nil
		})
	}
}
