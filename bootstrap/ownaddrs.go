package bootstrap

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Interfaces lists the addresses of this host. nil means net.InterfaceAddrs.
type Interfaces func() ([]net.Addr, error)

// OwnAddrs returns the addresses that identify this host, in order. Every host has the loopback addresses, so these
// identify none.
func (list Interfaces) OwnAddrs() (Addrs, error) {
	if list == nil {
		list = net.InterfaceAddrs
	}
	all, err := list()
	if err != nil {
		return nil, fmt.Errorf("list the addresses of this host: %w", err)
	}

	var own Addrs
	for _, a := range all {
		text, _, _ := strings.Cut(a.String(), "/")
		addr, err := netip.ParseAddr(text)
		if err != nil || addr.IsLoopback() || addr.IsUnspecified() {
			continue
		}
		own = append(own, addr.Unmap().WithZone(""))
	}
	slices.SortFunc(own, netip.Addr.Compare)
	return slices.Compact(own), nil
}

// Addrs are the addresses of one host.
type Addrs []netip.Addr

// Overlap reports whether both lists have an address of the same host.
func (a Addrs) Overlap(b Addrs) bool {
	return slices.ContainsFunc(a, func(addr netip.Addr) bool {
		return !addr.IsUnspecified() && slices.Contains(b, addr)
	})
}

// Match returns the indexes of the entries of a list that resolve to one of these addresses.
func (a Addrs) Match(entries []Addrs) (matched []int) {
	for i, entry := range entries {
		if a.Overlap(entry) {
			matched = append(matched, i)
		}
	}
	return matched
}

// String returns the addresses for a message.
func (a Addrs) String() string {
	parts := make([]string, 0, len(a))
	for _, addr := range a {
		parts = append(parts, addr.String())
	}
	return cmp.Or(strings.Join(parts, " "), "no address")
}
