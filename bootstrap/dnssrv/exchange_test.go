package dnssrv

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/miekg/dns"
)

// An answer that is too large for UDP is fetched in full over TCP.
func TestResolver_truncated(t *testing.T) {
	t.Parallel()
	var records []Record
	for i := range 60 {
		host := fmt.Sprintf("a-rather-long-host-name-%02d.example.com", i)
		records = append(records, Record{Host: host, Addr: netip.MustParseAddr("192.0.2.1"), Service: tlsService, Port: 2380})
	}
	server := serve(t, records...)
	got, err := resolverFor(t, server.Addr()).LookupSRV(t.Context(), "etcd-server-ssl", "example.com")
	if err != nil || len(got) != len(records) {
		t.Errorf("%d records of %d, %v", len(got), len(records), err)
	}
}

// A server may truncate its answer at any byte.
func TestResolver_truncatedInsideRecord(t *testing.T) {
	t.Parallel()
	records := parseRecords(t, "_etcd-server-ssl._tcp.example.com. 60 IN SRV 0 0 2380 infra0.example.com.")
	server := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		reply.Answer = records
		reply.Truncated = w.RemoteAddr().Network() == "udp"
		packet, _ := reply.Pack()
		if reply.Truncated {
			packet = packet[:len(packet)-3]
		}
		_, _ = w.Write(packet)
	})
	if got, err := resolverFor(t, server.addr).LookupSRV(t.Context(), "etcd-server-ssl", "example.com"); err != nil || len(got) != 1 {
		t.Errorf("got %v, %v", got, err)
	}
}

// A server that truncates its answer and does not answer on TCP is skipped.
func TestResolver_truncatedAndNoTCP(t *testing.T) {
	t.Parallel()
	var addr string
	truncating := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
		if _, tcp := w.RemoteAddr().(*net.TCPAddr); tcp {
			_ = w.Close()
			return
		}
		reply := new(dns.Msg).SetReply(query)
		reply.Truncated = true
		_ = w.WriteMsg(reply)
	})
	addr = truncating.addr

	good := serve(t, Record{Host: "infra0.example.com", Addr: netip.MustParseAddr("192.0.2.1")})
	got, err := newSystemResolver(t, "", manyAttempts, addr, good.Addr()).LookupHost(t.Context(), "infra0.example.com")
	if err != nil || !slices.Equal(got, addrs("192.0.2.1")) {
		t.Errorf("got %v, %v", got, err)
	}
	if truncating.tcp.Load() == 0 {
		t.Error("TCP was not tried")
	}

	_, err = resolverFor(t, addr).LookupHost(t.Context(), "infra0.example.com")
	wantErrorContains(t, err, "DNS server "+addr, "over TCP", "closed the connection")
}
