package host

import (
	"net"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/start"
)

func TestAsk_namesSilentDNSServer(t *testing.T) {
	t.Parallel()
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()

	server := silent.LocalAddr().String()
	resolver, err := dnssrv.NewResolver(dnssrv.ResolverOptions{Server: server})
	if err != nil {
		t.Fatal(err)
	}
	client := (&Host{Resolver: resolver}).ClientWith(nil)
	defer client.Close()

	p := client.Query(t.Context(), "http://b.test:2380", Request{})
	if p.Reach != start.Unresolved || !p.DNSFails || !strings.Contains(p.Failure, "b.test: DNS server "+server) {
		t.Errorf("got %+v", p)
	}
}
