package config

import (
	"bufio"
	"cmp"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
)

// If only one is set of the URLs to listen on and to advertise, the other follows from it.

// The ports at which etcd listens by default.
const (
	defaultClientPort = "2379"
	defaultPeerPort   = "2380"
)

// Network has the facts about this host's network that the defaults need.
type Network struct {
	// DefaultAddr is the address at which other hosts reach this one: that of the default route.
	// Empty: there is none.
	DefaultAddr string
	Addrs       []netip.Addr
}

// LocalNetwork inspects the network of this host.
func LocalNetwork() Network {
	var h Network
	addrs, _ := net.InterfaceAddrs() // on an error, listen on all interfaces
	for _, a := range addrs {
		if addr, ok := addrOf(a); ok {
			h.Addrs = append(h.Addrs, addr)
		}
	}
	for _, table := range []string{"/proc/net/route", "/proc/net/ipv6_route"} {
		if h.DefaultAddr == "" {
			h.DefaultAddr = defaultRouteAddr(table)
		}
	}
	return h
}

// defaultRouteAddr returns the address of the interface with the default route, from a routing
// table of Linux. As in etcd, IPv4 comes before IPv6.
func defaultRouteAddr(table string) string {
	file, err := os.Open(table)
	if err != nil {
		return "" // another system, or no IPv6
	}
	defer file.Close() //nolint:errcheck // only read

	name, v4 := defaultInterface(file)
	ifc, err := net.InterfaceByName(name)
	if err != nil {
		return ""
	}

	addrs, _ := ifc.Addrs()
	for _, a := range addrs {
		if addr, ok := addrOf(a); ok && addr.Is4() == v4 && addr.IsGlobalUnicast() {
			return addr.String()
		}
	}
	return ""
}

// Flags of a route that is up, and of a route that rejects packets.
const (
	routeUp     = 0x1
	routeReject = 0x200
)

// defaultInterface finds the default route in the text of /proc/net/route or ipv6_route. If
// there are several, it takes the one with the lowest metric, as the kernel does.
func defaultInterface(table io.Reader) (name string, v4 bool) {
	var best uint64
	for lines := bufio.NewScanner(table); lines.Scan(); {
		f := strings.Fields(lines.Text())
		var ifc, dest, mask, flags, metric string
		base := 16
		switch len(f) {
		case 11: // /proc/net/route, whose metric is decimal
			ifc, dest, flags, metric, mask, base = f[0], f[1], f[3], f[6], f[7], 10
		case 10: // /proc/net/ipv6_route
			dest, mask, metric, flags, ifc = f[0], f[1], f[5], f[8], f[9]
		default:
			continue
		}

		bits, err := strconv.ParseUint(flags, 16, 64)
		cost, err2 := strconv.ParseUint(metric, base, 64)
		activeDefault := strings.Trim(dest+mask, "0") == "" && bits&routeUp != 0 && bits&routeReject == 0
		if err != nil || err2 != nil || !activeDefault {
			continue
		}

		if name == "" || cost < best {
			name = ifc
			v4 = len(f) == 11
			best = cost
		}
	}
	return name, v4
}

func addrOf(a net.Addr) (netip.Addr, bool) {
	text, _, _ := strings.Cut(a.String(), "/")
	addr, err := netip.ParseAddr(text)
	return addr.Unmap(), err == nil
}

// AdvertiseURLs returns the URLs to advertise if only those to listen on are set. They are the
// same, but the address of the default route replaces a wildcard address, which nobody can dial.
func AdvertiseURLs(u URLs, h Network) URLs {
	out := make(URLs, len(u))
	for i, v := range u {
		if IsWildcard(v.Hostname()) && !IsSocket(v) {
			v.Host = net.JoinHostPort(cmp.Or(h.DefaultAddr, "localhost"), v.Port())
		}
		out[i] = v
	}
	return slices.Compact(out)
}

// PeerListenURLs returns where a member without --listen-peer-urls listens for its peers.
func PeerListenURLs(c Config, advertised URLs, h Network) URLs {
	return listenURLs(c.keepPlaintextLocal(advertised, defaultPeerPort), h)
}

// ClientListenURLs returns where a member without --listen-client-urls listens for clients. Unlike the peer port, that
// is never a single address of the network, so that commands on the host reach it at localhost.
func ClientListenURLs(c Config, advertised URLs) URLs {
	return listenURLs(c.keepPlaintextLocal(advertised, defaultClientPort), Network{})
}

// keepPlaintextLocal replaces the http URLs with etcd's default, if the member runs as etcd and one of them is
// beyond loopback. etcd opens only what a listen flag names, so that URL may be a proxy that checks the clients.
func (c Config) keepPlaintextLocal(advertised URLs, port string) URLs {
	if !c.asEtcd || !slices.ContainsFunc(advertised, IsExposed) {
		return advertised
	}
	others := slices.DeleteFunc(slices.Clone(advertised), func(v url.URL) bool { return v.Scheme == "http" })
	return append(others, localhostURLs("http", port)...)
}

// listenURLs returns the URLs to listen on if only those to advertise are set. An advertised
// address of this host stays. Any other becomes a wildcard address, with the same port.
func listenURLs(u URLs, h Network) URLs {
	wildcardPorts := map[string]bool{} // by port
	out := slices.Clone(u)
	for i, v := range out {
		addr, err := netip.ParseAddr(v.Hostname())
		isOwnAddr := err == nil && slices.Contains(h.Addrs, addr.Unmap())
		if IsLocal(v) || isOwnAddr {
			continue
		}
		out[i].Host = ":" + v.Port()
		wildcardPorts[v.Port()] = true
	}

	seen := map[string]bool{}
	return slices.DeleteFunc(out, func(v url.URL) bool {
		coveredByWildcard := wildcardPorts[v.Port()] && v.Hostname() != ""
		redundant := seen[v.Host] || coveredByWildcard
		seen[v.Host] = true
		return redundant && !IsSocket(v)
	})
}

// hasWildcard reports whether the list contains a wildcard address.
func (u URLs) hasWildcard() bool {
	return slices.ContainsFunc(u, func(v url.URL) bool { return !IsSocket(v) && IsWildcard(v.Hostname()) })
}

// IsWildcard reports whether a host stands for all interfaces.
func IsWildcard(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || (err == nil && ip.IsUnspecified())
}
