package notice

import (
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"testing"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestRecords_acceptsLoadBalancer(t *testing.T) {
	served := &tls.Config{Certificates: []tls.Certificate{{Leaf: &x509.Certificate{DNSNames: []string{"lb.example.com"}}}}}
	port := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return served, nil }}
	records := NewRecords(nil, NewNames(nil, port, true))

	got := records.noticesFor([]url.URL{{Scheme: "https", Host: "lb.example.com:443"}, {Scheme: "https", Host: "stray.example.com:2379"}})
	if len(got) != 1 || got[0].GetFault() {
		t.Fatalf("notices: %v", got)
	}
	testhealth.Provoked(t, "client-record-unmatched", health.FromNotice(got[0]))
}
