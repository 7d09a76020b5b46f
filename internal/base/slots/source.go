package slots

import (
	"net"
	"net/netip"
)

// customerPrefix is the length of the IPv6 prefix that a provider's customer usually gets, in bits.
const customerPrefix = 64

// SourceOf returns the source of a client: an IPv4 address, the network of an IPv6 address, or "" for a
// local socket.
func SourceOf(remote net.Addr) string {
	if remote == nil {
		return ""
	}
	from, err := netip.ParseAddrPort(remote.String())
	if err != nil {
		return ""
	}
	addr := from.Addr().Unmap().WithZone("")
	if addr.Is6() {
		return netip.PrefixFrom(addr, customerPrefix).Masked().String()
	}
	return addr.String()
}
