package shares

import (
	"net/netip"
	"strconv"
)

// A Caller identifies a client for fair queuing. It is comparable. The zero Caller is the member itself.
type Caller struct {
	Name string     // the user, or the name in the client's certificate
	Addr netip.Addr // of a client without a name; see At
}

// network is the part of an IPv6 address that one host or customer usually has, in bits.
const network = 64

// local stands for clients without an address, at a Unix socket.
var local = netip.IPv6Unspecified()

// At returns the caller for clients without a name at an address. Those in one IPv6 network are one
// caller, because each of them can choose its address there.
func At(addr netip.Addr) Caller {
	addr = addr.Unmap().WithZone("")
	switch {
	case !addr.IsValid():
		addr = local
	case addr.Is6() && !addr.IsLoopback():
		prefix, _ := addr.Prefix(network) // 64 bits are there
		addr = prefix.Addr()
	}
	return Caller{Addr: addr}
}

// IsMember reports whether the caller is the member itself.
func (c Caller) IsMember() bool { return c == Caller{} }

// Address returns the address or network of a client without a name, "" for others.
func (c Caller) Address() string {
	switch {
	case c.Name != "" || c.IsMember():
		return ""
	case c.Addr == local:
		return "local socket"
	case c.Addr.Is6() && !c.Addr.IsLoopback():
		return netip.PrefixFrom(c.Addr, network).String()
	}
	return c.Addr.String()
}

// String returns the caller as reports show it, such as: user "alice". Names come from outside, so
// they are quoted.
func (c Caller) String() string {
	switch {
	case c.Name != "":
		return "user " + strconv.Quote(c.Name)
	case c.IsMember():
		return "member"
	}
	return "address " + c.Address()
}
