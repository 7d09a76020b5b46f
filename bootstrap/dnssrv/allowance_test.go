package dnssrv

import (
	"net/netip"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/rs/zerolog"
)

var discard = zerolog.Nop()

// A query with a forged source address never makes the server send much more than it received,
// and soon nothing more at all. Clients in other networks are not affected.
func TestResponseLimiter_noAmplifier(t *testing.T) {
	t.Parallel()
	var records []Record
	for i, host := range []string{"a", "b", "c", "d", "e", "f", "g"} {
		records = append(records, Record{Host: host + ".example.com", Addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), Service: tlsService, Port: 2380})
	}
	server, err := NewServer("example.com", records, discard)
	if err != nil {
		t.Fatal(err)
	}

	now := time.Unix(1000, 0)
	allowed := newResponseLimiter()
	allowed.now = func() time.Time { return now }

	exchange := func(from, name string, qtype uint16, edns bool) (amplification float64, reply dns.Msg) {
		question := new(dns.Msg).SetQuestion(name, qtype)
		if edns {
			question.SetEdns0(4096, true)
		}
		packet, err := question.Pack()
		if err != nil {
			t.Fatal(err)
		}

		answer := server.answer(packet, allowed.allowedSize(netip.MustParseAddr(from), len(packet)))
		if err := reply.Unpack(answer); err != nil {
			t.Fatal(err)
		}
		return float64(len(answer)) / float64(len(packet)), reply
	}

	for _, edns := range []bool{true, false} {
		if amplification, reply := exchange("198.51.100.1", "_etcd-server-ssl._tcp.example.com.", dns.TypeSRV, edns); !reply.Truncated || len(reply.Answer) != 0 || amplification > 1 {
			t.Errorf("seven members: %.1f times as large, %s", amplification, &reply)
		}
		for name, qtype := range map[string]uint16{"a.example.com.": dns.TypeA, "x.example.com.": dns.TypeA, "example.com.": dns.TypeNS} {
			if amplification, reply := exchange("198.51.100.1", name, qtype, edns); reply.Truncated || amplification > maxAmplification {
				t.Errorf("%s: %.1f times as large, %s", name, amplification, &reply)
			}
		}
	}

	for i := range 2 * maxAmplifiedPerSecond {
		from := netip.AddrFrom4([4]byte{203, 0, 113, byte(i)}).String() // all of one network
		amplification, reply := exchange(from, "a.example.com.", dns.TypeA, true)
		if throttled := i >= maxAmplifiedPerSecond; reply.Truncated != throttled || (throttled && amplification > 1) {
			t.Fatalf("answer %d: %.1f times as large, truncated %v", i+1, amplification, reply.Truncated)
		}
	}

	if _, reply := exchange("2001:db8::1", "a.example.com.", dns.TypeA, true); reply.Truncated {
		t.Error("another network is throttled too")
	}

	now = now.Add(time.Second)
	if _, reply := exchange("203.0.113.1", "a.example.com.", dns.TypeA, true); reply.Truncated {
		t.Error("still throttled in the next second")
	}
}
