package dnssrv

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"

	"github.com/miekg/dns"
)

// ParseListen reads a value of --listen-dns, host:port. An empty host means all addresses of
// this host.
func ParseListen(text string) (netip.AddrPort, error) {
	host, port, err := net.SplitHostPort(text)
	number, portErr := strconv.ParseUint(port, 10, 16)
	switch {
	case err != nil || portErr != nil:
	case host == "":
		return netip.AddrPortFrom(netip.IPv4Unspecified(), uint16(number)), nil
	case host == "localhost":
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(number)), nil
	default:
		if addr, err := netip.ParseAddr(host); err == nil {
			return netip.AddrPortFrom(addr, uint16(number)), nil
		}
	}
	return netip.AddrPort{}, fmt.Errorf("--listen-dns %q is not a local address and port: use the form 10.0.0.1:53, or :53 for all addresses", text)
}

// CheckZone returns why a value of --dns-domain cannot be a zone, or nil.
func CheckZone(domain string) error {
	// The domain must leave space for a label of the maximum length, 63 bytes.
	_, ok := dns.IsDomainName(strings.Repeat("x", 63) + "." + normalizeName(domain))
	if _, err := hostName(domain); err != nil || !ok || strings.Contains(normalizeName(domain), "_") {
		return fmt.Errorf("--dns-domain %q is not a domain name: specify the domain of the records, as in etcd.example.com", domain)
	}
	if _, err := netip.ParseAddr(normalizeName(domain)); err == nil {
		return fmt.Errorf("--dns-domain %q is an address: specify a domain, as in etcd.example.com", domain)
	}
	return nil
}

// Listen is Start for a value of --listen-dns. Its errors say what to do.
func (s *Server) Listen(text string) error {
	addr, err := ParseListen(text)
	if err != nil {
		return err
	}
	err = s.Start(addr.String())
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("--listen-dns %s: the port is already in use, perhaps by the system's resolver; specify a single address of this host, or another port", text)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("--listen-dns %s: not an address of this host; specify a local address, or :%d for all addresses", text, addr.Port())
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("--listen-dns %s: permission denied; use a port above 1023, or grant the capability CAP_NET_BIND_SERVICE", text)
	case err != nil:
		return fmt.Errorf("--listen-dns %s: %w", text, err)
	}
	return nil
}
