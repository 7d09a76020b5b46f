package listener

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// fakeOldClients gives each TLS connection a verified chain.
type fakeOldClients struct {
	cert tls.Certificate
	open atomic.Int32
}

func (f *fakeOldClients) UpgradeTLS() *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{f.cert}}
}

func (f *fakeOldClients) Identify(cs *tls.ConnectionState) error {
	cs.VerifiedChains = [][]*x509.Certificate{{f.cert.Leaf}}
	return nil
}

func (f *fakeOldClients) Track(net.Addr, *tls.ConnectionState) func() {
	f.open.Add(1)
	return sync.OnceFunc(func() { f.open.Add(-1) })
}

func TestOldClients_shareAPlaintextSocketWithTLS(t *testing.T) {
	ca := pkitest.NewCA(t, certificate.AuthorityOptions{})
	old := &fakeOldClients{cert: pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: "m1"})}
	ls, err := Listen(Config{ClientURLs: parseURLs(t, "http://127.0.0.1:0")})
	must(t, err)
	m, err := New(Options{
		Listeners: ls, Old: old, Registry: prometheus.NewRegistry(), Log: zerolog.Nop(),
		HandshakeTimeout: time.Minute, MaxHandshakes: 8,
	})
	must(t, err)

	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && len(r.TLS.VerifiedChains) == 0 {
			t.Error("the request lacks the result of Identify")
		}
	})}
	ConfigureHTTP(server)
	go func() { _ = server.Serve(m.HTTP(RoleClient)) }()
	m.Start()
	defer m.Close()
	defer server.Close()
	defer m.StopAccepting()

	client := http.Client{Transport: &http.Transport{TLSClientConfig: pkitest.Outsider(), MaxConnsPerHost: 1}}
	for _, step := range []struct {
		scheme, path string
		tracked      int32
	}{{"http", "/readyz", 0}, {"http", "/version", 1}, {"http", "/version", 1}, {"https", "/version", 2}} {
		resp, err := client.Get(step.scheme + "://" + ls.ClientURLs()[0].Host + step.path)
		must(t, err)
		must(t, resp.Body.Close())
		if got := old.open.Load(); got != step.tracked {
			t.Errorf("%v: %d connections are tracked", step, got)
		}
	}

	client.CloseIdleConnections()
	testkit.Until(t, "the connections to be reported as closed", func() bool { return old.open.Load() == 0 })
}
