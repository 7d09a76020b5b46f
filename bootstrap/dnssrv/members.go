package dnssrv

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/miekg/dns"
)

// Member is a member of a cluster, for the records of a zone.
type Member struct {
	ID   uint64 // distinguishes members with the same name or none; 0 if names are enough
	Name string // empty until it has started
	// PeerURLs and ClientURLs are http or https, with a port.
	PeerURLs, ClientURLs []string
}

// HostLookup returns the addresses of a host in the zone that a member's URL names, or none if
// they are unknown.
type HostLookup func(m Member, host string) []netip.Addr

// The records of each scheme.
var (
	peerServices   = map[string]string{"https": "_etcd-server-ssl._tcp", "http": "_etcd-server._tcp"}
	clientServices = map[string]string{"https": "_etcd-client-ssl._tcp", "http": "_etcd-client._tcp"}
)

// Layout returns the records of a zone through which members and clients find a cluster. The
// target of a record is the host of the member's URL if that is a name; an address gets the
// name MEMBER.domain.
//
// Either all members have a peer record, or none has: a host that found only some of them would
// form a smaller cluster. If there are none, reason says why.
func Layout(domain string, members []Member, find HostLookup) (records []Record, reason string) {
	l := layout{domain: normalizeName(domain), find: find, addrs: make(map[string][]netip.Addr)}
	labels := labelsOf(members)
	scheme, reason := commonScheme(members)

	for i, m := range members {
		if scheme != "" {
			l.add(m, labels[i], urlsOf(m.PeerURLs, scheme)[0], peerServices)
		}
	}

	for i, m := range members {
		hasRemoteURL := slices.ContainsFunc(urlsOf(slices.Concat(m.PeerURLs, m.ClientURLs), ""), func(u *url.URL) bool { return !l.isLocal(u) })
		for _, u := range urlsOf(m.ClientURLs, "") {
			if hasRemoteURL && l.isLocal(u) {
				continue // a loopback URL is useless to other hosts
			}
			l.add(m, labels[i], u, clientServices)
		}
	}
	return l.records, reason
}

// Named returns the records of Layout for members and clients that are started with
// --discovery-srv-name. An empty name changes nothing.
func Named(records []Record, name string) []Record {
	records = slices.Clone(records)
	for i, r := range records {
		if service, ok := strings.CutSuffix(r.Service, "._tcp"); ok {
			records[i].Service = serviceFor(service, false, name) + "._tcp"
		}
	}
	return records
}

// CheckName returns why a value of --discovery-srv-name cannot be published in a zone, or nil.
func CheckName(zone, name string) error {
	if name == "" {
		return nil
	}
	return checkDomain(zone, name)
}

// HostNames are the names in a zone that Layout may give to a member, for its
// certificates.
func HostNames(domain string, m Member) []string {
	var names []string
	for _, label := range []string{labelOf(m, false), labelOf(m, true)} {
		names = append(names, label+"."+normalizeName(domain), label+clientHostSuffix+"."+normalizeName(domain))
	}
	return names
}

// clientHostSuffix is the suffix of a member's label for its client address, if that differs from its
// peer address.
const clientHostSuffix = "-client"

type layout struct {
	domain  string
	find    HostLookup
	records []Record
	addrs   map[string][]netip.Addr // of the names that MEMBER.domain stands for
}

// add publishes the SRV record for a URL, and the addresses of its target if that is in the zone.
func (l *layout) add(m Member, label string, u *url.URL, services map[string]string) {
	port, _ := strconv.ParseUint(u.Port(), 10, 16)
	host := normalizeName(u.Hostname())
	if addr, ok := parseIPLiteral(host); ok {
		host = label + "." + l.domain
		if known := l.addrs[host]; len(known) > 0 && !slices.Contains(known, addr) {
			host = label + clientHostSuffix + "." + l.domain
		}
		if !slices.Contains(l.addrs[host], addr) {
			l.addrs[host] = append(l.addrs[host], addr)
			l.records = append(l.records, Record{Host: host, Addr: addr})
		}
	} else if dns.IsSubDomain(l.domain, host) {
		l.addAddresses(m, host)
	}
	l.records = append(l.records, Record{Host: host, Service: services[u.Scheme], Port: uint16(port)})
}

// addAddresses publishes the addresses of a name in the zone, once.
func (l *layout) addAddresses(m Member, host string) {
	if _, done := l.addrs[host]; done {
		return
	}
	l.addrs[host] = l.find(m, host)
	for _, addr := range l.addrs[host] {
		l.records = append(l.records, Record{Host: host, Addr: addr})
	}
	if len(l.addrs[host]) == 0 {
		l.records = append(l.records, Record{Host: host, Unknown: true})
	}
}

// parseIPLiteral reads a host that is an address; localhost is one too.
func parseIPLiteral(host string) (netip.Addr, bool) {
	if host == "localhost" {
		return netip.AddrFrom4([4]byte{127, 0, 0, 1}), true
	}
	addr, err := netip.ParseAddr(host)
	return addr.Unmap().WithZone(""), err == nil
}

// isLocal reports whether only its own host reaches a URL.
func (l *layout) isLocal(u *url.URL) bool {
	host := normalizeName(u.Hostname())
	if addr, ok := parseIPLiteral(host); ok {
		return addr.IsLoopback()
	}
	return len(l.addrs[host]) > 0 && allLoopback(l.addrs[host])
}

// urlsOf reads the URLs of a scheme that DNS can publish, which leaves out socket
// files; an empty scheme stands for both.
func urlsOf(texts []string, scheme string) []*url.URL {
	var urls []*url.URL
	for _, text := range texts {
		u, err := url.Parse(text)
		if err != nil || peerServices[u.Scheme] == "" || (scheme != "" && u.Scheme != scheme) {
			continue
		}
		_, isAddr := parseIPLiteral(normalizeName(u.Hostname()))
		_, nameErr := hostName(u.Hostname())
		if port, err := strconv.ParseUint(u.Port(), 10, 16); err == nil && port > 0 && (isAddr || nameErr == nil) {
			urls = append(urls, u)
		}
	}
	return urls
}

// commonScheme returns a scheme for which every member has a peer URL, preferably https, or why there is none.
func commonScheme(members []Member) (scheme, reason string) {
	for _, scheme := range []string{"https", "http"} {
		if !slices.ContainsFunc(members, func(m Member) bool { return len(urlsOf(m.PeerURLs, scheme)) == 0 }) {
			return scheme, ""
		}
	}
	var texts []string
	for _, m := range members {
		texts = append(texts, fmt.Sprintf("%s (%s)", labelOf(m, false), strings.Join(m.PeerURLs, ",")))
	}
	return "", "the members' peer URLs have no common scheme that can be published in DNS: " + strings.Join(texts, ", ")
}

// labelsOf gives each member a label of its own.
func labelsOf(members []Member) []string {
	count := map[string]int{"ns": 1} // the name server
	for _, m := range members {
		count[labelOf(m, false)]++
	}
	labels := make([]string, 0, len(members))
	for _, m := range members {
		label := labelOf(m, false)
		labels = append(labels, labelOf(m, count[label] > 1))
	}
	return labels
}

// labelOf makes a label from a member's name. It adds the id if the name is not unique.
func labelOf(m Member, withID bool) string {
	// A DNS label has at most 63 bytes, including both possible suffixes.
	const longest = 63 - len("-0123456789abcdef") - len(clientHostSuffix)
	id := fmt.Sprintf("%x", m.ID)
	label := strings.Map(func(r rune) rune {
		if r == '_' || notHostRune(r) || r == '.' {
			return '-'
		}
		return r
	}, strings.ToLower(m.Name))
	label = strings.Trim(label[:min(len(label), longest)], "-")
	switch {
	case label == "":
		return id
	case withID:
		return label + "-" + id
	}
	return label
}
