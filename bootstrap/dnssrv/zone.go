package dnssrv

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

const (
	// zoneTTL is the life of a record in caches, in seconds: short, since the
	// zones served here are about machines that come and go.
	zoneTTL = 5
	// maxRecords bounds the records of a zone, and so the largest answer.
	maxRecords = 1024
)

// Record has the DNS records that a Server publishes about Host. Addr adds an address record.
// Service adds an SRV record: Host offers the service at Port. A Record may have both.
type Record struct {
	// Host is a whole name, such as infra0.example.com. If it is outside the zone, the record
	// can have a Service, but no Addr.
	Host string
	// Addr is an address of Host, or the zero Addr for none.
	Addr netip.Addr
	// Service is the first two labels of an SRV record's name, as in
	// _etcd-server-ssl._tcp, or empty for none.
	Service string
	Port    uint16 // with Service: 1 to 65535
	// Unknown: there may be more records at Host and below it than this server knows. Queries
	// for those fail instead of saying that the name does not exist, so that the resolver asks
	// another server.
	Unknown bool
}

// zone is one version of a Server's content; it is never changed.
type zone struct {
	origin string // lower case, with trailing dot
	soa    dns.RR
	// names holds every name of the zone, lower case, with its records; a name
	// that only has others below it holds none.
	names map[string][]dns.RR
	// unknown are the names of records that are Unknown.
	unknown map[string]bool
}

// newZone builds the zone from the records. serial orders its versions, for servers that
// compare them. ns is the address of the server itself, or the zero Addr if it has none.
func newZone(origin string, serial uint32, ns netip.Addr, records []Record) (*zone, error) {
	if len(records) > maxRecords {
		return nil, fmt.Errorf("zone %s: %d records exceed the limit of %d", normalizeName(origin), len(records), maxRecords)
	}
	if _, err := hostName(origin); err != nil {
		return nil, fmt.Errorf("zone %q: %w", origin, err)
	}

	z := &zone{origin: dns.Fqdn(normalizeName(origin)), names: make(map[string][]dns.RR), unknown: make(map[string]bool)}
	server := "ns." + z.origin
	z.soa = &dns.SOA{Hdr: header(z.origin, dns.TypeSOA), Ns: server, Mbox: "hostmaster." + z.origin,
		Serial: serial, Refresh: 60, Retry: 10, Expire: 3600, Minttl: 1}
	z.add(z.soa)
	z.add(&dns.NS{Hdr: header(z.origin, dns.TypeNS), Ns: server})
	if ns.IsValid() && !ns.IsUnspecified() {
		z.add(addressRR(server, ns))
	} else {
		z.ensureName(server)
	}

	for _, record := range records {
		if err := z.publish(record); err != nil {
			return nil, fmt.Errorf("zone %s: %w", normalizeName(origin), err)
		}
	}
	return z, nil
}

// publish adds the DNS records for one Record.
func (z *zone) publish(record Record) error {
	host, err := hostName(record.Host)
	if err != nil {
		return fmt.Errorf("record of %q: %w", record.Host, err)
	}

	name := dns.Fqdn(host)
	if record.Addr.IsValid() {
		if !dns.IsSubDomain(z.origin, name) {
			return fmt.Errorf("%s is outside the zone and cannot have an address in it", host)
		}
		z.add(addressRR(name, record.Addr))
	}
	if record.Unknown {
		z.unknown[name] = true
	}

	if record.Service == "" {
		return nil
	}
	owner := strings.ToLower(record.Service) + "." + z.origin
	if _, ok := dns.IsDomainName(owner); !ok || record.Port == 0 {
		return fmt.Errorf("service %q of %s at port %d cannot be published", record.Service, host, record.Port)
	}
	z.add(&dns.SRV{Hdr: header(owner, dns.TypeSRV), Port: record.Port, Target: name})
	return nil
}

func header(name string, rrtype uint16) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: rrtype, Class: dns.ClassINET, Ttl: zoneTTL}
}

func addressRR(name string, addr netip.Addr) dns.RR {
	if addr = addr.Unmap().WithZone(""); addr.Is4() {
		return &dns.A{Hdr: header(name, dns.TypeA), A: addr.AsSlice()}
	}
	return &dns.AAAA{Hdr: header(name, dns.TypeAAAA), AAAA: addr.AsSlice()}
}

// add adds a record, unless it is a duplicate, and creates its parent names.
func (z *zone) add(rr dns.RR) {
	name := strings.ToLower(rr.Header().Name)
	z.ensureName(name)
	if !slices.ContainsFunc(z.names[name], func(other dns.RR) bool { return dns.IsDuplicate(other, rr) }) {
		z.names[name] = append(z.names[name], rr)
	}
}

// ensureName makes name and all names between it and the origin exist: a name with
// something below it is not NXDOMAIN (RFC 8020).
func (z *zone) ensureName(name string) {
	for _, known := z.names[name]; !known; _, known = z.names[name] {
		z.names[name] = nil
		if name != z.origin {
			_, name, _ = strings.Cut(name, ".")
		}
	}
}

// find gives the records of one type at a name, and whether the name exists.
func (z *zone) find(name string, rrtype uint16) (found []dns.RR, exists bool) {
	all, exists := z.names[strings.ToLower(name)]
	for _, rr := range all {
		if rr.Header().Rrtype == rrtype {
			found = append(found, rr)
		}
	}
	return found, exists
}

// mayHave reports whether name or one of its parents is marked Unknown, and so may have records that the zone lacks.
func (z *zone) mayHave(name string) bool {
	for name = strings.ToLower(name); len(z.unknown) > 0 && dns.IsSubDomain(z.origin, name); _, name, _ = strings.Cut(name, ".") {
		if z.unknown[name] {
			return true
		}
	}
	return false
}

// reply returns the answer to one query, or nil to send nothing.
func (z *zone) reply(query *dns.Msg) *dns.Msg {
	if query.Response {
		return nil
	}

	reply := new(dns.Msg)
	if query.Opcode != dns.OpcodeQuery {
		reply.SetRcode(query, dns.RcodeNotImplemented)
		reply.Opcode = query.Opcode
		return reply
	}
	if len(query.Question) != 1 {
		return reply.SetRcodeFormatError(query)
	}

	reply.SetReply(query)
	if opt := query.IsEdns0(); opt != nil {
		reply.SetEdns0(udpSize, false)
		if opt.Version() != 0 {
			reply.Rcode = dns.RcodeBadVers
			return reply
		}
	}

	q := query.Question[0]
	switch {
	case q.Qclass != dns.ClassINET, !dns.IsSubDomain(z.origin, q.Name), q.Qtype == dns.TypeAXFR, q.Qtype == dns.TypeIXFR:
		reply.Rcode = dns.RcodeRefused
	case q.Qtype == dns.TypeANY:
		z.replyANY(reply, q)
	default:
		z.replyRecords(reply, q)
	}
	return reply
}

// replyANY gives the minimal answer of RFC 8482 instead of all records.
func (z *zone) replyANY(reply *dns.Msg, q dns.Question) {
	if _, exists := z.find(q.Name, q.Qtype); !exists {
		z.replyRecords(reply, q)
		return
	}
	reply.Authoritative = true
	reply.Answer = []dns.RR{&dns.HINFO{Hdr: header(q.Name, dns.TypeHINFO), Cpu: "RFC8482"}}
}

// replyRecords adds the requested records and the addresses of SRV targets. If there are none,
// it adds the SOA, which says how long their absence may be cached.
func (z *zone) replyRecords(reply *dns.Msg, q dns.Question) {
	found, exists := z.find(q.Name, q.Qtype)
	if len(found) == 0 && z.mayHave(q.Name) {
		reply.Rcode = dns.RcodeServerFailure
		return
	}

	reply.Authoritative = true
	if !exists {
		reply.Rcode = dns.RcodeNameError
	}
	if len(found) == 0 {
		reply.Ns = []dns.RR{z.soa}
		return
	}
	reply.Answer = found

	seen := make(map[string]bool)
	var extra []dns.RR
	for _, rr := range found {
		var target string
		switch rr := rr.(type) {
		case *dns.SRV:
			target = rr.Target
		case *dns.NS:
			target = rr.Ns
		}
		if target == "" || seen[target] {
			continue
		}

		seen[target] = true
		a, _ := z.find(target, dns.TypeA)
		aaaa, _ := z.find(target, dns.TypeAAAA)
		extra = append(append(extra, a...), aaaa...)
	}
	reply.Extra = append(extra, reply.Extra...)
}

// maxUDPSize returns the size of the largest reply that a client accepts over UDP.
func maxUDPSize(query *dns.Msg) int {
	if opt := query.IsEdns0(); opt != nil {
		return min(max(int(opt.UDPSize()), dns.MinMsgSize), udpSize)
	}
	return dns.MinMsgSize
}

// truncateReply makes a reply fit into size bytes. The additional addresses are dropped first, silently; only a
// truncated answer is marked, so that the client retries over TCP.
func truncateReply(reply *dns.Msg, size int) {
	reply.Compress = true
	if reply.Len() <= size {
		return
	}

	opt := reply.IsEdns0()
	reply.Extra = nil
	if opt != nil {
		reply.Extra = []dns.RR{opt}
	}

	if size >= dns.MinMsgSize {
		reply.Truncate(size)
		return
	}
	if reply.Len() > size { // Truncate does not go below MinMsgSize
		reply.Answer = nil
		reply.Ns = nil
		reply.Truncated = true
		reply.Rcode = dns.RcodeSuccess
	}
}
