package fair

import (
	"net"
	"net/netip"
	"strconv"
)

// A Client is the unit of fairness. It is comparable. The zero Client is the member itself.
type Client struct {
	Name string     // the user, or the name in the client's certificate
	Addr netip.Addr // of a client without a name; see At
}

// ipv6PrefixBits is the part of an IPv6 address that one host or customer usually has, in bits.
const ipv6PrefixBits = 64

// localAddr stands for clients without an address, at a Unix socket.
var localAddr = netip.IPv6Unspecified()

// At returns the client for clients without a name at an address. Those in one IPv6 network are one
// client, because each of them can choose its address there.
func At(addr netip.Addr) Client {
	addr = addr.Unmap().WithZone("")
	switch {
	case !addr.IsValid():
		addr = localAddr
	case addr.Is6() && !addr.IsLoopback():
		prefix, _ := addr.Prefix(ipv6PrefixBits) // cannot fail for an IPv6 address
		addr = prefix.Addr()
	}
	return Client{Addr: addr}
}

// Remote is At for the remote address of a connection, which may be nil.
func Remote(remote net.Addr) Client {
	if remote == nil {
		return Client{Addr: localAddr}
	}
	if tcp, ok := remote.(*net.TCPAddr); ok {
		return At(tcp.AddrPort().Addr())
	}

	parsed, _ := netip.ParseAddrPort(remote.String()) // invalid for a Unix socket
	return At(parsed.Addr())
}

// IsMember reports whether the client is the member itself.
func (c Client) IsMember() bool { return c == Client{} }

// Address returns the address or network of a client without a name, "" for others.
func (c Client) Address() string {
	switch {
	case c.Name != "" || c.IsMember():
		return ""
	case c.Addr == localAddr:
		return "local socket"
	case c.Addr.Is6() && !c.Addr.IsLoopback():
		return netip.PrefixFrom(c.Addr, ipv6PrefixBits).String()
	}
	return c.Addr.String()
}

// String returns the client as reports show it, such as: user "alice". Names come from outside, so
// they are quoted.
func (c Client) String() string {
	switch {
	case c.Name != "":
		return "user " + strconv.Quote(c.Name)
	case c.IsMember():
		return "member"
	}
	return "address " + c.Address()
}
