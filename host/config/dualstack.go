package config

import (
	"net"
	"net/netip"
	"slices"
)

// maxOtherAddrs bounds the addresses of the other family in a certificate.
const maxOtherAddrs = 8

// ExtraServerHosts returns the hosts of a server certificate that no URL names: --server-cert-hosts,
// and the addresses at which a client of --discovery-dns may reach a dual-stack member that listens
// on all interfaces. It does not query DNS, so the certificate stays the same while DNS is down.
func ExtraServerHosts(c Config, advertised []string) []string {
	hosts := slices.Clone(c.ServerCertHosts)
	if c.DiscoveryDNS == "" || !c.ListenClientURLs.hasWildcard() {
		return hosts
	}
	interfaces, _ := net.Interfaces() // on an error, the advertised addresses still work
	for _, ifc := range interfaces {
		addrs, _ := ifc.Addrs()
		hosts = append(hosts, otherFamily(addrs, advertised)...)
	}
	return hosts
}

// otherFamily returns the IPv6 addresses of an interface whose IPv4 address is advertised, or the reverse.
func otherFamily(ofInterface []net.Addr, advertised []string) (hosts []string) {
	var addrs []netip.Addr
	for _, a := range ofInterface {
		if addr, ok := addrOf(a); ok && addr.IsGlobalUnicast() {
			addrs = append(addrs, addr)
		}
	}
	own := slices.IndexFunc(addrs, func(a netip.Addr) bool { return slices.Contains(advertised, a.String()) })
	for _, addr := range addrs {
		if own >= 0 && addr.Is4() != addrs[own].Is4() && len(hosts) < maxOtherAddrs {
			hosts = append(hosts, addr.String())
		}
	}
	return hosts
}
